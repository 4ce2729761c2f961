// Package keymatch matches keys against the patterns of watches and callbacks.
//
// A pattern is a regular expression, but most patterns are just a literal key or key prefix. The package
// recognizes those cases, so that the event loop can dispatch a change without running any regular expression.
package keymatch

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode/utf8"
)

// form selects how a Pattern is matched. Only the expression form runs a regular expression.
type form uint8

const (
	expression form = iota // the key must begin with Pattern.text and match Pattern.expr
	exact                  // the key must equal Pattern.text
	prefixed               // the key must begin with Pattern.text
	suffixed               // the key must end with Pattern.text
	containing             // the key must contain Pattern.text
)

// A Pattern matches keys with the same result as regexp.MatchString. It is immutable and safe for concurrent use.
type Pattern struct {
	form form
	text string
	expr *regexp.Regexp // nil unless form is expression

	// starts lists prefixes, one of which a key needs in order to match expr. Testing them first saves running an
	// expression such as "^(node|suspect):" on unrelated keys.
	starts []string

	part string // the longest literal text that every match of expr contains; may be empty
}

// Exact returns the pattern that matches only key.
func Exact(key string) Pattern { return Pattern{form: exact, text: key} }

// Prefix returns the pattern that matches the keys that begin with prefix.
func Prefix(prefix string) Pattern { return Pattern{form: prefixed, text: prefix} }

// Parse compiles a regular expression into the cheapest Pattern that matches the same keys.
func Parse(expr string) (Pattern, error) {
	tree, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return Pattern{}, err
	}
	if p, ok := literal(tree); ok {
		return p, nil
	}
	re, err := regexp.Compile(expr)
	if err != nil {
		return Pattern{}, err
	}
	p := Pattern{form: expression, expr: re, starts: []string{""}}
	parts := flatten(tree, nil)
	for _, part := range parts {
		if text := string(part.Rune); isText(part) && len(text) > len(p.part) {
			p.part = text
		}
	}
	if len(parts) > 1 && parts[0].Op == syntax.OpBeginText {
		if p.starts = startsOf(parts[1]); len(p.starts) == 1 {
			p.text = p.starts[0]
		}
	}
	return p, nil
}

// startsOf returns strings such that every match of re begins with one of them. They may be empty.
func startsOf(re *syntax.Regexp) []string {
	switch {
	case isText(re):
		return []string{string(re.Rune)}
	case re.Op == syntax.OpConcat, re.Op == syntax.OpCapture:
		return startsOf(re.Sub[0])
	case re.Op == syntax.OpAlternate:
		var starts []string
		for _, sub := range re.Sub {
			starts = append(starts, startsOf(sub)...)
		}
		return starts
	}
	return []string{""}
}

// isText reports whether re is a literal that matches only its own bytes. U+FFFD also matches invalid UTF-8.
func isText(re *syntax.Regexp) bool {
	return re.Op == syntax.OpLiteral && re.Flags&syntax.FoldCase == 0 && !slices.Contains(re.Rune, utf8.RuneError)
}

// LiteralPrefix returns a prefix that all matching keys share. The result complete is true if the prefix itself is
// the only key that matches.
func (p *Pattern) LiteralPrefix() (prefix string, complete bool) {
	if p.form == suffixed || p.form == containing {
		return "", false
	}
	return p.text, p.form == exact
}

// Match reports whether key matches p.
func (p *Pattern) Match(key string) bool {
	switch p.form {
	case exact:
		return key == p.text
	case prefixed:
		return strings.HasPrefix(key, p.text)
	case suffixed:
		return strings.HasSuffix(key, p.text)
	case containing:
		return strings.Contains(key, p.text)
	}
	for _, start := range p.starts {
		if strings.HasPrefix(key, start) {
			return p.expr.MatchString(key)
		}
	}
	return false
}

// literal converts a regular expression to a Pattern if it is just a literal string, optionally anchored at either
// end. It returns false for any other expression.
//
// An end without an anchor is called open, because MatchString allows any text there. An anchor is also open if a
// wildcard next to it matches any text, as in "abc(?s:.*)$". A ".*" at an open end is ignored, because it can match
// the empty string.
func literal(tree *syntax.Regexp) (Pattern, bool) {
	parts := flatten(tree, nil)
	begin := len(parts) > 0 && parts[0].Op == syntax.OpBeginText
	if begin {
		parts = parts[1:]
	}
	end := len(parts) > 0 && parts[len(parts)-1].Op == syntax.OpEndText
	if end {
		parts = parts[:len(parts)-1]
	}
	for len(parts) > 0 && matchesAnything(parts[0], !begin) {
		parts, begin = parts[1:], false
	}
	for len(parts) > 0 && matchesAnything(parts[len(parts)-1], !end) {
		parts, end = parts[:len(parts)-1], false
	}
	var text strings.Builder
	for _, p := range parts {
		if !isText(p) {
			return Pattern{}, false
		}
		text.WriteString(string(p.Rune))
	}
	p := Pattern{form: containing, text: text.String()}
	switch {
	case begin && end:
		p.form = exact
	case begin, p.text == "": // an empty, unanchored literal matches every key
		p.form = prefixed
	case end:
		p.form = suffixed
	}
	return p, true
}

// flatten appends the consecutive terms of re to parts, ignoring capture groups and empty matches.
func flatten(re *syntax.Regexp, parts []*syntax.Regexp) []*syntax.Regexp {
	switch re.Op {
	case syntax.OpEmptyMatch:
		return parts
	case syntax.OpConcat, syntax.OpCapture:
		for _, sub := range re.Sub {
			parts = flatten(sub, parts)
		}
		return parts
	}
	return append(parts, re)
}

// matchesAnything reports whether re is a wildcard that matches any text. At an unanchored (open) end of the
// expression, a wildcard that stops at newlines also qualifies.
func matchesAnything(re *syntax.Regexp, open bool) bool {
	if re.Op != syntax.OpStar {
		return false
	}
	op := re.Sub[0].Op
	return op == syntax.OpAnyChar || open && op == syntax.OpAnyCharNotNL
}

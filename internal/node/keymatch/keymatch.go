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
)

// form says how a pattern is matched. Most patterns need no regular expression.
type form uint8

const (
	expression form = iota // the key begins with text, and expr matches it
	exact                  // the key is text
	prefixed               // the key begins with text
	suffixed               // the key ends with text
	containing             // the key contains text
)

// Pattern matches the keys that a regular expression matches, as regexp.MatchString does.
type Pattern struct {
	form form
	text string
	expr *regexp.Regexp // nil unless form is expression
}

// Exact returns the pattern that matches only key.
func Exact(key string) Pattern { return Pattern{form: exact, text: key} }

// Prefix returns the pattern that matches the keys that begin with prefix.
func Prefix(prefix string) Pattern { return Pattern{form: prefixed, text: prefix} }

// Parse returns the pattern for a regular expression, in the cheapest form that matches the same keys.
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
	p := Pattern{form: expression, expr: re}
	if parts := flatten(tree, nil); len(parts) > 1 && parts[0].Op == syntax.OpBeginText &&
		parts[1].Op == syntax.OpLiteral && parts[1].Flags&syntax.FoldCase == 0 {
		p.text = string(parts[1].Rune)
	}
	return p, nil
}

// LiteralPrefix returns a string that begins every matching key, and whether it is the only matching key.
func (p *Pattern) LiteralPrefix() (prefix string, complete bool) {
	if p.form == suffixed || p.form == containing {
		return "", false
	}
	return p.text, p.form == exact
}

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
	return p.expr.MatchString(key)
}

// literal returns the pattern for an expression that is a literal text. Each end of the text is
// anchored or open.
//
// MatchString looks for a match anywhere, so an end without an anchor is open. An end is also open
// if the expression matches any text there, such as "(?s:.*)" before an anchor. At an open end,
// ".*" changes nothing, since it can match "".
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
		if p.Op != syntax.OpLiteral || p.Flags&syntax.FoldCase != 0 {
			return Pattern{}, false
		}
		text.WriteString(string(p.Rune))
	}
	p := Pattern{form: containing, text: text.String()}
	switch {
	case begin && end:
		p.form = exact
	case begin, p.text == "": // every key begins and ends with ""
		p.form = prefixed
	case end:
		p.form = suffixed
	}
	return p, true
}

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

// matchesAnything reports whether re matches every text. At an open end, it need not match line breaks.
func matchesAnything(re *syntax.Regexp, open bool) bool {
	if re.Op != syntax.OpStar {
		return false
	}
	op := re.Sub[0].Op
	return op == syntax.OpAnyChar || open && op == syntax.OpAnyCharNotNL
}

// Index finds the values whose pattern matches a key, without testing each.
type Index[T comparable] struct {
	exact    map[string][]T
	prefixed map[string][]T
	lengths  []int          // of the texts in prefixed, each once
	others   []patternOf[T] // in the order of add
}

type patternOf[T any] struct {
	pattern *Pattern
	value   T
}

// Match appends the values whose pattern matches key to found.
func (x *Index[T]) Match(key string, found []T) []T {
	found = append(found, x.exact[key]...)
	for _, n := range x.lengths {
		if n <= len(key) {
			found = append(found, x.prefixed[key[:n]]...)
		}
	}
	for _, o := range x.others {
		if o.pattern.Match(key) {
			found = append(found, o.value)
		}
	}
	return found
}

func (x *Index[T]) Each(f func(T)) {
	for _, byText := range []map[string][]T{x.exact, x.prefixed} {
		for _, values := range byText {
			for _, v := range values {
				f(v)
			}
		}
	}
	for _, o := range x.others {
		f(o.value)
	}
}

func (x *Index[T]) Add(p *Pattern, v T) {
	if x.exact == nil {
		x.exact, x.prefixed = make(map[string][]T), make(map[string][]T)
	}
	switch p.form {
	case exact:
		x.exact[p.text] = append(x.exact[p.text], v)
	case prefixed:
		x.prefixed[p.text] = append(x.prefixed[p.text], v)
		if !slices.Contains(x.lengths, len(p.text)) {
			x.lengths = append(x.lengths, len(p.text))
		}
	default:
		x.others = append(x.others, patternOf[T]{p, v})
	}
}

func (x *Index[T]) Remove(p *Pattern, v T) {
	from := x.exact
	switch p.form {
	case exact:
	case prefixed:
		from = x.prefixed
	default:
		x.others = slices.DeleteFunc(x.others, func(o patternOf[T]) bool { return o.value == v })
		return
	}
	if values := slices.DeleteFunc(from[p.text], func(other T) bool { return other == v }); len(values) > 0 {
		from[p.text] = values
		return
	}
	delete(from, p.text)
	if len(x.prefixed) == 0 { // until then, lengths may have some that no text has
		x.lengths = nil
	}
}

// Package redact removes the secrets that a URL may contain from the text of errors, logs and status: the user name, which
// may be a token, the password, the query and the fragment.
//
// It does not use package net/url, because a URL is most likely to be quoted when it does not parse, and because an unescaped
// character in a password makes a parser take the parts of that password for a host, a port or a path.
package redact

import (
	"regexp"
	"strings"
)

// hidden replaces a secret, as in url.URL.Redacted.
const hidden = "xxxxx"

var (
	// lead matches the start of a seed that is no secret: the kind of resolver, and the scheme.
	lead = regexp.MustCompile(`^(?:(?:dns|file|http-lb|lb|srv|tcp|unix)=|unix:)?(?:(?:[A-Za-z][A-Za-z0-9+.-]*:)?//)?`)

	// hosts matches an authority that consists of hosts with optional numeric ports.
	hosts = regexp.MustCompile(`^(?:(?:\[[^\]]*\]|[^:,]*)(?::[0-9]*)?(?:,|$))*$`)

	// quotation matches, in this order, an error of url.Parse, a quoted string, and a word that may be a URL.
	quotation = regexp.MustCompile(`parse "(?:\\.|[^"\\])*": .*|"(?:\\.|[^"\\\n])*"|(?:[A-Za-z][A-Za-z0-9+.-]*:)?//\S*[^\s:,;)]`)
)

// URL returns s without its secrets. The argument is a URL, a seed or the address of a node, and need not be valid. An address
// such as "10.0.0.1:7946" or a path is returned unchanged.
func URL(s string) string {
	if !strings.ContainsAny(s, "@?#/=") {
		return s
	}
	start := lead.FindString(s)
	rest := s[len(start):]
	isURL := strings.HasSuffix(start, "//") || start == "http-lb="
	at, query := strings.LastIndex(rest, "@"), strings.IndexAny(rest, "?#")
	if !isURL && (strings.HasPrefix(rest, "/") || at == 0) { // a path, or an abstract socket
		at = -1
	}
	if query >= 0 {
		if query < at { // either the password contains a '?', or the query contains an '@'
			return start + hidden
		}
		rest = rest[:query+1] + hidden
	}
	if at >= 0 {
		return start + hidden + rest[at:]
	}
	if end := strings.IndexAny(rest+"/", "/?#"); isURL && !hosts.MatchString(rest[:end]) {
		return start + hidden // as in "redis://user:password", whose host is missing
	}
	return start + rest
}

// Error returns err if its text quotes no secret, and otherwise an error that wraps err and has a text without the secrets.
// It recognizes URLs by their form, which fails for one that contains a space, so pass any URLs that are known. It returns
// nil if err is nil.
func Error(err error, known ...string) error {
	if err == nil {
		return nil
	}
	original := err.Error()
	text := original
	for _, s := range known {
		text = strings.ReplaceAll(text, s, URL(s))
	}
	if text = quotation.ReplaceAllStringFunc(text, redactQuotation); text == original {
		return err
	}
	return redacted{err, text}
}

// redactQuotation returns a match of [quotation] without its secrets.
func redactQuotation(match string) string {
	if rest, ok := strings.CutPrefix(match, `parse "`); ok {
		// The reason may quote a part of the password as a port or an escape sequence.
		if s := rest[:strings.LastIndex(rest, `": `)]; URL(s) != s {
			return `parse "` + URL(s) + `": invalid URL`
		}
		return match
	}
	s, isQuoted := strings.CutPrefix(match, `"`)
	if !isQuoted {
		return URL(match)
	}
	if s = strings.TrimSuffix(s, `"`); strings.Contains(s, "/") {
		return `"` + URL(s) + `"`
	}
	return match
}

type redacted struct {
	err  error
	text string
}

func (e redacted) Error() string { return e.text }
func (e redacted) Unwrap() error { return e.err }

// Package printable makes text from a peer safe to print, so that it cannot forge log lines or control a terminal.
package printable

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// String returns s with Go escape sequences, such as \n and \x1b, in place of invalid UTF-8 and of the characters that
// are not graphic. It leaves backslashes and quotes alone, so it may be applied to its own result.
func String(s string) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsGraphic(r) }) {
		return s
	}
	var b strings.Builder
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		text := s[:size]
		if !strconv.IsGraphic(r) || r == utf8.RuneError && size == 1 {
			quoted := strconv.QuoteToGraphic(text)
			text = quoted[1 : len(quoted)-1]
		}
		b.WriteString(text)
		s = s[size:]
	}
	return b.String()
}

// Error returns err if its text is safe to print, and otherwise an error that wraps err and has the text that [String]
// returns. err must not be nil.
func Error(err error) error {
	if text := err.Error(); String(text) == text {
		return err
	}
	return escaped{err}
}

type escaped struct{ err error }

func (e escaped) Error() string { return String(e.err.Error()) }
func (e escaped) Unwrap() error { return e.err }

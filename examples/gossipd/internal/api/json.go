package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Marshal is like [json.Marshal], but escapes every control character; see [EscapeControls].
func Marshal(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	return EscapeControls(text), err
}

// EscapeControls returns JSON text with the control characters escaped that package json leaves in its strings. Among them
// are U+009B, which begins an escape sequence in some terminals, and those that reverse the direction of text. The result
// may share memory with text.
func EscapeControls(text []byte) []byte {
	return escape(text, func(r rune) bool { return r >= 0x7f && (r <= 0x9f || unicode.Is(unicode.Bidi_Control, r)) })
}

// escape replaces the characters of JSON text for which needsEscape is true with escape sequences.
func escape(text []byte, needsEscape func(rune) bool) []byte {
	first := bytes.IndexFunc(text, needsEscape)
	if first < 0 {
		return text
	}
	escaped := append(make([]byte, 0, len(text)+len(`\u0000`)), text[:first]...)
	for _, r := range string(text[first:]) {
		if !needsEscape(r) {
			escaped = utf8.AppendRune(escaped, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
	}
	return escaped
}

// WriteLine writes v as one line of JSON. It escapes all non-ASCII characters, so that the output survives editors
// and shells that use another encoding.
func WriteLine(w io.Writer, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = ASCIIWriter{w}.Write(append(text, '\n'))
	return err
}

// An ASCIIWriter passes JSON text on to W, with DEL and all non-ASCII characters escaped.
type ASCIIWriter struct{ W io.Writer }

// Write writes text, which must consist of whole UTF-8 characters.
func (a ASCIIWriter) Write(text []byte) (int, error) {
	if _, err := a.W.Write(escape(text, func(r rune) bool { return r >= 0x7f })); err != nil {
		return 0, err
	}
	return len(text), nil
}

// A ControlEscaper passes JSON text through [EscapeControls] on to W.
type ControlEscaper struct{ W io.Writer }

// Write writes text, which must consist of whole UTF-8 characters.
func (c ControlEscaper) Write(text []byte) (int, error) {
	if _, err := c.W.Write(EscapeControls(text)); err != nil {
		return 0, err
	}
	return len(text), nil
}

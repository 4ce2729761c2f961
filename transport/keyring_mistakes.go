package transport

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"regexp"
	"unicode"
	"unicode/utf8"
)

// placeholders lists what shells, manifests and templates leave in a value that they have not expanded. The forms without
// brackets must make up the whole key, because a random text often contains them.
var placeholders = []struct {
	form    string
	pattern *regexp.Regexp
}{
	{"$(...)", regexp.MustCompile(`(?s)\$\(.*\)`)},
	{"${...}", regexp.MustCompile(`(?s)\$\{.*\}`)},
	{"{{...}}", regexp.MustCompile(`(?s)\{\{.*\}\}`)},
	{"$NAME", regexp.MustCompile(`^["']?\$[A-Z_][A-Z0-9_]*["']?\s*$`)},
	{"%NAME%", regexp.MustCompile(`^["']?%[A-Z_][A-Z0-9_]*%["']?\s*$`)},
	{"`...`", regexp.MustCompile("^[\"']?`.* .*`[\"']?\\s*$")},
}

// checkExpanded returns an error if key is a text with a placeholder, which everyone who has seen the template knows. Random
// bytes are exempt, because they contain any short sequence now and then. The error does not quote the key, which may be partly secret.
func checkExpanded(key []byte) error {
	isBinary := func(r rune) bool { return !unicode.IsPrint(r) && !unicode.IsSpace(r) }
	if !utf8.Valid(key) || bytes.ContainsFunc(key, isBinary) {
		return nil
	}
	for _, p := range placeholders {
		if p.pattern.Match(key) {
			return fmt.Errorf("it has an unexpanded placeholder of the form %s, which is no secret; pass the value in its place", p.form)
		}
	}
	return nil
}

// A lookalike is a key that a peer gets if it has the same secret as this node, but reads it differently. It only explains a refusal
// in this node's own error: it is never accepted, and the peer receives the same alert as for any other key.
type lookalike struct {
	public ed25519.PublicKey
	why    string // the difference and its remedy; it contains no part of a key
}

// lookalikesOf returns the lookalikes of key, which is at position n of the keyring, counting from 1.
func lookalikesOf(key []byte, n int) (all []lookalike) {
	add := func(other []byte, format string) {
		if private, err := deriveKey(other); err == nil && !bytes.Equal(other, key) {
			all = append(all, lookalike{private.Public().(ed25519.PublicKey), fmt.Sprintf(format, n)})
		}
	}
	const (
		trim   = "; give both nodes the same bytes, for example by trimming the key where it is read"
		decode = "; decode it with base64.StdEncoding.DecodeString"
	)
	text := bytes.TrimRight(key, " \t\r\n")
	add(text, "this node's key %d has a final newline or other whitespace that the peer's key does not have"+trim)
	endings := []string{"\n", "\r\n", "\r", " "}
	for _, end := range endings {
		add([]byte(string(text)+end), "the peer's key has a final newline or other whitespace in which it differs from this node's key %d"+trim)
	}
	if decoded, err := base64.StdEncoding.DecodeString(string(text)); err == nil {
		add(decoded, "this node uses its key %d as text, but the peer has decoded that text from base64, as gossipd does"+decode+" on this node")
	}
	for _, end := range append(endings, "") {
		add([]byte(base64.StdEncoding.EncodeToString(key)+end),
			"this node has decoded its key %d from base64, as gossipd does, but the peer uses the text"+decode+" in the peer's program")
	}
	return all
}

package events

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
)

// This file maps the name of a topic to the form that it has in keys and positions. The rest of the package uses that form.
//
// Releases 4 to 7 recognize the key of an event only if its topic is a plain name. They would take any other key for the
// application's, and so list it, include it in backups, and delete it with the application's keys. A name that is not plain
// is therefore replaced by an alias that is. The alias ends with a hash, because every plain name is already a topic, so no
// encoding could be reversible.

const (
	maxPlainName = 64 // bytes
	aliasHash    = 15 // bytes of the name's SHA-256 hash, which take 20 characters
	aliasStart   = 43 // bytes of the name, which let an operator recognize the topic
)

func isPlainChar(c rune) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '.' || c == '_' || c == '-' || c == '/'
}

// isPlain reports whether name can appear in a key.
func isPlain(name string) bool {
	return name != "" && len(name) <= maxPlainName && !strings.ContainsFunc(name, func(c rune) bool { return !isPlainChar(c) })
}

// keyTopic validates the name of a topic, and returns it if it is plain. Otherwise it returns the alias: the start of
// the name with '_' for each character that is not plain, a slash, and the hash in the URL alphabet of base64. url.QueryEscape
// returns no slash, so a user cannot reach another topic by choosing its alias as a name.
func keyTopic(name string) (string, error) {
	switch {
	case isPlain(name):
		return name, nil
	case name == "" || len(name) > MaxTopicName:
		return "", fmt.Errorf("%w: %d bytes, want 1 to MaxTopicName (%d)", ErrBadTopic, len(name), MaxTopicName)
	}
	alias := make([]byte, 0, maxPlainName)
	for i, c := range name {
		if c == '%' || c == '+' || c == '~' {
			c = '_'
		} else if !isPlainChar(c) {
			return "", fmt.Errorf("%w: %q is not allowed; pass names from outside through url.QueryEscape", ErrBadTopic, c)
		}
		if i < aliasStart {
			alias = append(alias, byte(c))
		}
	}
	sum := sha256.Sum256([]byte(name))
	return string(base64.RawURLEncoding.AppendEncode(append(alias, '/'), sum[:aliasHash])), nil
}

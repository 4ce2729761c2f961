package syskeys

import (
	"strconv"
	"strings"
)

// EventPrefix starts the keys that carry events. Package events defines their format.
const EventPrefix = "~event:"

// MaxTopic is the maximum length of a topic in a key, in bytes.
const MaxTopic = 64

// IsEvent reports whether key has one of the forms that package events writes.
func IsEvent(key string) bool {
	rest, ok := strings.CutPrefix(key, EventPrefix)
	if !ok {
		return false
	}
	topic, rest, _ := strings.Cut(rest, ":")
	node, last, _ := strings.Cut(strings.TrimPrefix(rest, "@"), ":")
	_, isNode := ParseHex(node)
	_, isLast := ParseHex(last)
	return IsTopic(topic) && isNode && isLast
}

// IsTopic reports whether name can appear as the topic in the key of an event.
func IsTopic(name string) bool {
	return name != "" && len(name) <= MaxTopic && !strings.ContainsFunc(name, func(c rune) bool { return !IsTopicChar(c) })
}

// IsTopicChar reports whether c can appear in the topic in the key of an event.
func IsTopicChar(c rune) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '.' || c == '_' || c == '-' || c == '/'
}

// ParseHex parses a number in the key of an event. It accepts only the canonical form.
func ParseHex(s string) (n uint64, ok bool) {
	var buf [16]byte
	n, err := strconv.ParseUint(s, 16, 64)
	return n, err == nil && string(strconv.AppendUint(buf[:0], n, 16)) == s
}

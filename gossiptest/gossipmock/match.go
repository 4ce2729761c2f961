package gossipmock

import (
	"bytes"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/golang/mock/gomock"
	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip"
)

// Key matches an entry with the given key. The argument being matched may be an event, an entry in a frame, or a
// plain string key.
func Key(key string) gomock.Matcher {
	return fact{"key " + strconv.Quote(key), func(i *info) bool { return i.has(keyPart) && i.key == key }}
}

// KeyMatches matches an entry whose key matches the regular expression, as in gossip.Gossip.RegisterCallback. It
// matches the same kinds of arguments as [Key]. It panics if pattern is not a valid regular expression.
func KeyMatches(pattern string) gomock.Matcher {
	re := regexp.MustCompile(pattern)
	return fact{fmt.Sprintf("a key that matches %q", pattern), func(i *info) bool { return i.has(keyPart) && re.MatchString(i.key) }}
}

// Value matches an entry with the given value, or a plain []byte or string value. It never matches a deleted or
// expired entry.
//
// The argument want must be a []byte, a string, a proto.Message or a gomock.Matcher; otherwise Value panics. A
// proto.Message matches any encoding of an equal message. A gomock.Matcher is called with the value as a []byte.
func Value(want any) gomock.Matcher {
	text, equal := "", (func([]byte) bool)(nil)
	switch want := want.(type) {
	case []byte:
		return Value(string(want))
	case string:
		text, equal = strconv.Quote(want), func(got []byte) bool { return string(got) == want }
	case gomock.Matcher:
		text, equal = "that "+want.String(), func(got []byte) bool { return want.Matches(got) }
	case proto.Message:
		text, equal = fmt.Sprintf("%T{%v}", want, want), func(got []byte) bool {
			m := want.ProtoReflect().New().Interface()
			return proto.Unmarshal(got, m) == nil && proto.Equal(m, want)
		}
	default:
		panic(fmt.Sprintf("gossipmock: Value: unsupported type %T", want))
	}
	return fact{"value " + text, func(i *info) bool { return i.has(valuePart) && i.gone == "" && equal(i.value) }}
}

// TTL matches a live entry that was written with the given TTL. Zero matches an entry that never expires.
func TTL(ttl time.Duration) gomock.Matcher {
	return fact{describeTTL(ttl), func(i *info) bool { return i.has(restPart) && i.gone == "" && i.ttl == ttl }}
}

// Hops matches an entry that has traveled over n links. For an entry in a frame, the count includes the link that
// the frame is being sent on.
func Hops(n int) gomock.Matcher {
	return fact{"hops " + strconv.Itoa(n), func(i *info) bool { return i.has(restPart) && i.hops == n }}
}

// Origin matches an entry written by the node with the given ID.
func Origin(id gossip.NodeID) gomock.Matcher {
	return fact{fmt.Sprintf("node %d", id), func(i *info) bool { return i.has(restPart) && i.origin == id }}
}

// Deleted matches a deletion: either a Deleted event or a tombstone in a frame.
func Deleted() gomock.Matcher {
	return fact{"deleted", func(i *info) bool { return i.has(restPart) && i.gone == deleted }}
}

// Info matches an entry that satisfies all of the given matchers: [Key], [KeyMatches], [Value], [TTL], [Hops],
// [Origin], [Deleted], or combinations built with gomock.Not, gomock.All and similar functions. Each of these also
// works on its own, but Info gives better failure messages when there are several.
//
// The argument being matched may be a gossip.Info, a gossip.Event, a gossip.KeyEvent, or a pointer to one of them.
// A matcher fails if the argument does not have the property; for example, a gossip.Info has no key.
//
// Info passes a private type to its matchers, so one that inspects the argument itself, such as Cond of go.uber.org/mock,
// never matches. Combine that matcher with the others by gomock.All instead.
func Info(facts ...gomock.Matcher) gomock.Matcher { return infoMatcher(facts) }

type infoMatcher []gomock.Matcher

// Matches reports whether x is an entry that satisfies every matcher in m.
func (m infoMatcher) Matches(x any) bool {
	i, ok := infoOf(x)
	return ok && i.matchesAll(m)
}

// String describes the expected entry.
func (m infoMatcher) String() string { return "is an info" + listFacts(m) }

// Got describes the actual argument.
func (m infoMatcher) Got(x any) string { return describeArg(x) }

func listFacts(facts []gomock.Matcher) string {
	var list []string
	for _, f := range facts {
		if own, ok := f.(fact); ok {
			list = append(list, own.text)
		} else {
			list = append(list, "what "+f.String())
		}
	}
	if len(list) == 0 {
		return ""
	}
	return " with " + strings.Join(list, ", ")
}

// A fact is a matcher for one property of an entry.
type fact struct {
	text  string
	holds func(*info) bool
}

// Matches reports whether x is an entry with this property.
func (f fact) Matches(x any) bool {
	i, ok := infoOf(x)
	return ok && f.holds(i)
}

// String describes the expected property.
func (f fact) String() string { return "has " + f.text }

// Got describes the actual argument.
func (f fact) Got(x any) string { return describeArg(x) }

func describeArg(x any) string {
	if i, ok := infoOf(x); ok {
		return fmt.Sprintf("%v (%T)", i, x)
	}
	return fmt.Sprintf("%v (%T)", x, x)
}

// describeTTL formats a TTL for failure messages.
func describeTTL(ttl time.Duration) string {
	if ttl == 0 {
		return "no TTL"
	}
	return "TTL " + ttl.String()
}

// quote formats a value for failure messages. It quotes text, shows binary data in hexadecimal, and truncates long
// values.
func quote(value []byte) string {
	const shown = 40
	more := ""
	if len(value) > shown {
		value, more = value[:shown], fmt.Sprintf("... (%d bytes)", len(value))
	}
	if bytes.ContainsFunc(value, func(r rune) bool { return r < ' ' && r != '\n' && r != '\t' || r == '\uFFFD' }) {
		return fmt.Sprintf("%x", value) + more
	}
	return strconv.Quote(string(value)) + more
}

// info is the normalized form of an argument that the matchers inspect.
type info struct {
	parts  part
	key    string
	value  []byte
	ttl    time.Duration
	hops   int
	origin gossip.NodeID
	gone   string // "deleted" or "expired"; empty for a live entry
}

const deleted = "deleted"

// part is a bit set that records which fields of an info are valid.
type part uint8

const (
	keyPart part = 1 << iota
	valuePart
	restPart
)

func (i *info) has(p part) bool { return i.parts&p != 0 }

// matchesAll reports whether the entry satisfies every matcher in facts.
func (i *info) matchesAll(facts []gomock.Matcher) bool {
	for _, f := range facts {
		if !f.Matches(i) {
			return false
		}
	}
	return true
}

// String formats the entry for failure messages, for example `order/1 = "paid" (node 3, hops 1, no TTL)`.
func (i *info) String() string {
	var text []string
	if i.has(keyPart) {
		text = append(text, i.key)
	}
	if i.has(valuePart) && i.gone == "" && !(i.parts == keyPart|valuePart) {
		if i.has(keyPart) {
			text = append(text, "=")
		}
		text = append(text, quote(i.value))
	}
	if i.has(restPart) {
		end := describeTTL(i.ttl)
		if i.gone != "" {
			end = i.gone
		}
		text = append(text, fmt.Sprintf("(node %d, hops %d, %s)", i.origin, i.hops, end))
	}
	return strings.Join(text, " ")
}

// infoOf converts x to an info. It returns false if x has a type that the matchers do not support.
func infoOf(x any) (*info, bool) {
	switch x := x.(type) {
	case *info:
		return x, true
	case string:
		return &info{parts: keyPart | valuePart, key: x, value: []byte(x)}, true
	case []byte:
		return &info{parts: valuePart, value: x}, true
	case gossip.Info:
		return ofInfo(x), true
	case gossip.Event:
		i := ofInfo(x.Info)
		i.parts |= keyPart
		i.key = x.Key
		if x.Kind == gossip.Deleted || x.Kind == gossip.Expired {
			i.gone = x.Kind.String()
		}
		return i, true
	}
	v := reflect.ValueOf(x)
	if v.Kind() == reflect.Pointer && !v.IsNil() {
		v = v.Elem()
		switch v.Interface().(type) {
		case gossip.Info, gossip.Event:
			return infoOf(v.Interface())
		}
	}
	if v.Kind() == reflect.Struct { // a KeyEvent with any type argument
		if e := v.FieldByName("Event"); e.IsValid() && e.CanInterface() {
			if event, ok := e.Interface().(gossip.Event); ok {
				return infoOf(event)
			}
		}
	}
	return nil, false
}

func ofInfo(x gossip.Info) *info {
	return &info{parts: valuePart | restPart, value: x.Value, ttl: x.TTL, hops: x.Hops, origin: x.NodeID}
}

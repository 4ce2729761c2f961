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

// Key matches an info under this key. It also matches an event, an info in a frame, and a bare key,
// which is a string.
func Key(key string) gomock.Matcher {
	return fact{"key " + strconv.Quote(key), func(i *info) bool { return i.has(keyPart) && i.key == key }}
}

// KeyMatches matches an info whose key matches the regular expression, as in gossip.Gossip.RegisterCallback.
// It accepts the same arguments as [Key]. It panics if pattern is not a valid regular expression.
func KeyMatches(pattern string) gomock.Matcher {
	re := regexp.MustCompile(pattern)
	return fact{fmt.Sprintf("a key that matches %q", pattern), func(i *info) bool { return i.has(keyPart) && re.MatchString(i.key) }}
}

// Value matches an info with this value, and a bare value, which is a []byte or a string. want is a []byte, a
// string, a proto.Message, which matches any encoding of an equal message, or a gomock.Matcher, which
// receives the []byte. Value panics if want has another type. What was deleted or has expired has no value.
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

// TTL matches a live info that was written with this lifetime; 0 means for ever.
func TTL(ttl time.Duration) gomock.Matcher {
	return fact{describeTTL(ttl), func(i *info) bool { return i.has(restPart) && i.gone == "" && i.ttl == ttl }}
}

// Hops matches an info that has crossed this number of links. For an info in a frame, the link that
// it is about to cross is included.
func Hops(n int) gomock.Matcher {
	return fact{"hops " + strconv.Itoa(n), func(i *info) bool { return i.has(restPart) && i.hops == n }}
}

// Origin matches an info written by the node with this ID.
func Origin(id gossip.NodeID) gomock.Matcher {
	return fact{fmt.Sprintf("node %d", id), func(i *info) bool { return i.has(restPart) && i.origin == id }}
}

// Deleted matches a deletion: an event of that kind, or a deletion in a frame.
func Deleted() gomock.Matcher {
	return fact{"deleted", func(i *info) bool { return i.has(restPart) && i.gone == deleted }}
}

// Info matches an info with all the given facts: [Key], [KeyMatches], [Value], [TTL], [Hops],
// [Origin], [Deleted], or combinations of these by gomock.Not, gomock.All and the like. Each fact
// is also a matcher on its own, but Info gives better messages for several.
//
// The facts match a gossip.Info, which has no key, a gossip.Event, a gossip.KeyEvent, and pointers
// to these. A fact never matches an argument that lacks the property.
func Info(facts ...gomock.Matcher) gomock.Matcher { return infoMatcher(facts) }

type infoMatcher []gomock.Matcher

// Matches reports whether x is an info with all facts.
func (m infoMatcher) Matches(x any) bool {
	i, ok := infoOf(x)
	return ok && i.all(m)
}

// String describes the expected info.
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

// fact is a property of an info.
type fact struct {
	text  string
	holds func(*info) bool
}

// Matches reports whether x is an info with this property.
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

// lifetime describes a TTL.
func describeTTL(ttl time.Duration) string {
	if ttl == 0 {
		return "no TTL"
	}
	return "TTL " + ttl.String()
}

// quote returns a value for messages: text is quoted, anything else is shown in hex, and long
// values are shortened.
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

// info is the common form of all arguments that matchers look at.
type info struct {
	parts  part
	key    string
	value  []byte
	ttl    time.Duration
	hops   int
	origin gossip.NodeID
	gone   string // why there is neither a value nor a lifetime: "deleted" or "expired"; "": there are
}

const deleted = "deleted"

// part is the set of fields that an info has.
type part uint8

const (
	keyPart part = 1 << iota
	valuePart
	restPart
)

func (i *info) has(p part) bool { return i.parts&p != 0 }

// all reports whether the info has all facts.
func (i *info) all(facts []gomock.Matcher) bool {
	for _, f := range facts {
		if !f.Matches(i) {
			return false
		}
	}
	return true
}

// String describes the info for messages: `order/1 = "paid" (node 3, hops 1, no TTL)`.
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

// infoOf converts x to an info, and reports whether x has any of its fields.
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

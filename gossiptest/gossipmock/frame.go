package gossipmock

import (
	"fmt"
	"strings"
	"time"

	"github.com/golang/mock/gomock"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Frame matches an encoded gossip frame that carries an entry satisfying all of the given matchers; see [Info].
// With no matchers, it matches any gossip frame. Use it for the argument of transport.Link.Send.
//
// A node does not guarantee how it groups entries into frames or how often it sends each entry. Use Frame with
// AnyTimes, or to pick out one frame from the others.
func Frame(facts ...gomock.Matcher) gomock.Matcher { return frameMatcher{facts: facts} }

// Handshake matches the encoded gossip frame that opens a link. That frame identifies the sender, and either
// requests admission or responds to such a request.
func Handshake() gomock.Matcher { return frameMatcher{hello: true} }

type frameMatcher struct {
	hello bool
	facts []gomock.Matcher
}

// Matches reports whether x is an encoded frame that satisfies m.
func (m frameMatcher) Matches(x any) bool {
	f, ok := decode(x)
	if !ok || m.hello && f.Hello == nil {
		return false
	}
	if len(m.facts) == 0 {
		return true
	}
	for _, i := range infosIn(f) {
		if i.all(m.facts) {
			return true
		}
	}
	return false
}

// String describes the expected frame.
func (m frameMatcher) String() string {
	switch {
	case m.hello:
		return "is a gossip handshake frame"
	case len(m.facts) > 0:
		return "is a gossip frame that carries an info" + listFacts(m.facts)
	}
	return "is a gossip frame"
}

// Got describes the actual argument.
func (m frameMatcher) Got(x any) string {
	f, ok := decode(x)
	if !ok {
		return describeArg(x)
	}
	var parts []string
	for _, i := range infosIn(f) {
		parts = append(parts, i.String())
	}
	parts = append(parts, f.Summary()...)
	if len(parts) == 0 {
		parts = []string{"no infos and no other known content"}
	}
	return fmt.Sprintf("a gossip frame, %d bytes: %s", f.Size, strings.Join(parts, "; "))
}

func decode(x any) (*wire.Frame, bool) {
	raw, ok := x.([]byte)
	if !ok || len(raw) == 0 {
		return nil, false
	}
	f, err := wire.Decode(raw, wire.LimitsOf(raw))
	return f, err == nil
}

// infosIn returns the entries in a frame, except for expired ones.
func infosIn(f *wire.Frame) (infos []*info) {
	for k := range f.Infos {
		i := &f.Infos[k]
		if i.State == wire.Expired {
			continue
		}
		next := &info{
			parts: keyPart | valuePart | restPart, key: i.Key(), value: []byte(i.Value()), ttl: time.Duration(i.TTL),
			hops: int(i.Hops), origin: gossip.NodeID(i.Node),
		}
		if i.State == wire.Tombstone {
			next.gone = deleted
		}
		infos = append(infos, next)
	}
	return infos
}

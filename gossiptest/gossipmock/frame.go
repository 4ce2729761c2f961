package gossipmock

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"sync"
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
//
// If the peer supports it, a node sends a frame of more than 8 KiB as several fragments. Frame with no matchers
// matches each of them. Otherwise it matches only the last one, and only if it has been offered the earlier ones, so
// record its expectation before the one that accepts all other frames.
func Frame(facts ...gomock.Matcher) gomock.Matcher {
	return frameMatcher{facts: facts, fragments: new(fragments)}
}

// Handshake matches the encoded gossip frame that opens a link. That frame identifies the sender, and either
// requests admission or responds to such a request.
func Handshake() gomock.Matcher { return frameMatcher{hello: true} }

type frameMatcher struct {
	hello     bool
	facts     []gomock.Matcher
	fragments *fragments // nil if hello is true
}

// fragments reassembles the fragmented frames that a matcher is offered. It differs from a wire.Assembler because
// gomock may offer a fragment more than once, and does not say to which link it belongs.
type fragments struct {
	mu     sync.Mutex
	bySize map[int][]byte // the bytes so far of the latest frame of each size
}

// add records p. If p is the last fragment of a frame whose other fragments were recorded, add returns that frame.
// Otherwise it returns nil.
func (s *fragments) add(p *wire.Fragment) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	data := s.bySize[p.Size]
	if p.Offset > len(data) {
		return nil
	}
	if !bytes.HasPrefix(data[p.Offset:], p.Data) {
		data = append(data[:p.Offset], p.Data...)
	}
	if s.bySize == nil {
		s.bySize = map[int][]byte{}
	}
	s.bySize[p.Size] = data
	if p.Offset+len(p.Data) < p.Size {
		return nil
	}
	return bytes.Clone(data)
}

// decode decodes x, and reports whether it is a gossip frame. If x completes a fragmented frame and m looks at
// entries, decode returns the whole frame.
func (m frameMatcher) decode(x any) (*wire.Frame, bool) {
	f, ok := decode(x)
	if ok && f.Fragment != nil && len(m.facts) > 0 {
		if whole := m.fragments.add(f.Fragment); whole != nil {
			return decode(whole)
		}
	}
	return f, ok
}

// Matches reports whether x is an encoded frame that satisfies m.
func (m frameMatcher) Matches(x any) bool {
	f, ok := m.decode(x)
	if !ok || m.hello && f.Hello == nil {
		return false
	}
	if len(m.facts) == 0 {
		return true
	}
	for _, i := range infosIn(f) {
		if i.matchesAll(m.facts) {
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
	f, ok := m.decode(x)
	if !ok {
		return describeArg(x)
	}
	if p := f.Fragment; p != nil {
		return fmt.Sprintf("a fragment of a gossip frame: bytes %d to %d of %d", p.Offset, p.Offset+len(p.Data), p.Size)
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
	limits := wire.LimitsOf(raw)
	limits.Frame = math.MaxInt32 // a fragment may belong to a frame of any size
	f, err := wire.Decode(raw, limits)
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

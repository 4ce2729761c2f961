package conformance_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

// withoutRefusal returns a transport whose Dial gets no answer from a closed peer, as over UDP. It gives up after
// the given time.
func withoutRefusal(limit time.Duration) breakTransport {
	return func(n *baseNet, b *baseTransport) transport.Transport {
		return brokenTransport{baseTransport: b, dial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			if far := n.node(to); to.IsZero() || far != nil && !isClosed(far.closed) {
				return b.Dial(ctx, to)
			}
			select {
			case <-ctx.Done():
				return nil, ctx.Err()
			case <-b.closed:
				return nil, transport.ErrClosed
			case <-time.After(limit):
				return nil, errors.New("no answer")
			}
		}}
	}
}

// namedLink is a link whose peer has the given identity and names.
type namedLink struct {
	transport.Link
	identity string
	names    func() []string
}

func (l namedLink) Peer() transport.Peer {
	return transport.Peer{Addr: l.Link.Peer().Addr, Identity: l.identity}
}

func (l namedLink) Names() []string { return l.names() }

// TestUnusualTransportsPass runs transports that keep the contract but do not behave like TCP.
func TestUnusualTransportsPass(t *testing.T) {
	for _, tt := range shortrun.Rows(9, []struct {
		name, how string
		transport breakTransport
	}{
		{"dial-nobody", "gives up after a second", withoutRefusal(time.Second)},
		{"dial-nobody", "gives up after five seconds", withoutRefusal(5 * time.Second)},
		{"dial-nobody", "waits for the context", withoutRefusal(24 * time.Hour)},
		{"many-links", "has a backlog of four", func(_ *baseNet, b *baseTransport) transport.Transport {
			var waiting atomic.Int32
			return brokenTransport{baseTransport: b, dial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
				defer waiting.Add(-1)
				if waiting.Add(1) > 4 {
					return nil, errors.New("refused")
				}
				time.Sleep(time.Millisecond)
				return b.Dial(ctx, to)
			}}
		}},
		{"many-links", "ignores dials beyond its backlog", func(_ *baseNet, b *baseTransport) transport.Transport {
			var waiting atomic.Int32
			return brokenTransport{baseTransport: b, dial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
				isFull := waiting.Add(1) > 45
				time.Sleep(time.Millisecond)
				waiting.Add(-1)
				if isFull {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return b.Dial(ctx, to)
			}}
		}},
		{"frames", "takes minutes, as on an overloaded machine", func(_ *baseNet, b *baseTransport) transport.Transport {
			return brokenTransport{baseTransport: b, link: func(l transport.Link) transport.Link {
				return brokenLink{Link: l, send: func(frame []byte) error {
					time.Sleep(3 * time.Second)
					return l.Send(frame)
				}}
			}}
		}},
	}) {
		t.Run(tt.name+"/"+tt.how, func(t *testing.T) {
			if err := runNamed(t, tt.name, baseHarness(tt.transport)); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestHarnessNames checks that each end of a link must report the names of the other end.
func TestHarnessNames(t *testing.T) {
	for _, tt := range []struct {
		how  string
		name func(l *baseLink) string
		ok   bool
	}{
		{"the peer's name", func(l *baseLink) string { return l.peer.String() }, true},
		{"its own name", func(l *baseLink) string { return l.local.String() }, false},
	} {
		h := broken{link: func(_ *baseNet, l *baseLink) transport.Link {
			return namedLink{l, tt.name(l), func() []string { return []string{tt.name(l), "node"} }}
		}}.harness()
		h.Names = func(i int) []string { return []string{string(rune('0' + i)), "node"} }
		if err := runNamed(t, "names", h); (err == nil) != tt.ok {
			t.Errorf("with a link that reports %s, the case returned %v", tt.how, err)
		}
	}
	if runNamed(t, "names", conformance.TransportHarness{New: baseHarness(nil).New,
		Names: func(int) []string { return []string{"node"} }}) == nil {
		t.Error("a transport that reports no names passes, although the harness expects some")
	}
}

// smallFrames is a transport with the smallest frame limit that the contract allows.
type smallFrames struct{ transport.Transport }

func (smallFrames) MaxFrame() int { return 64 << 10 }

// TestSmallestFrameLimitPasses checks that the cluster of the over-time case writes no entry that exceeds a frame.
func TestSmallestFrameLimitPasses(t *testing.T) {
	h := baseHarness(func(_ *baseNet, b *baseTransport) transport.Transport { return smallFrames{b} })
	h.MaxFrame = 0
	h.Soak = time.Second
	if err := runNamed(t, "over-time", h); err != nil {
		t.Error(err)
	}
}

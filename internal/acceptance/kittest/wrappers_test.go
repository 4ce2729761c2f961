package kittest

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A cutLink closes when it hears from the member whose name is in victim.
type cutLink struct {
	transport.Link
	victim *atomic.Value
}

func (l cutLink) Recv() ([]byte, error) {
	frame, err := l.Link.Recv()
	if err == nil && transport.MemberOf(l.Link).Name == l.victim.Load() {
		l.Close()
		return nil, transport.ErrClosed
	}
	return frame, err
}

// The member dials back and is dialed, so even the first frame of a link must be attributed to it.
func TestWrapperCutsAMemberOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var victim atomic.Value
		cut := func(c *gossip.Config) {
			c.Transport = transport.Wrap(c.Transport, func(l transport.Link) transport.Link { return cutLink{l, &victim} })
		}
		network, quiet := gossiptest.NewNetwork(nil, nil), slog.New(slog.DiscardHandler)
		a := gossiptest.StartNode(t, network, grapevine.Config{Name: "a", Configure: cut, Logger: quiet})
		b := gossiptest.StartNode(t, network, grapevine.Config{Name: "b", Configure: cut, Logger: quiet})
		gossiptest.StartNode(t, network, grapevine.Config{Name: "c", Logger: quiet})
		victim.Store("c")
		time.Sleep(time.Minute)
		if len(a.Members()) != 2 || len(b.Members()) != 2 {
			t.Errorf("the members are %v and %v, want only a and b", a.Members(), b.Members())
		}
	})
}

type watchCounter struct {
	resolver.Resolver
	calls *atomic.Int32
}

func (w watchCounter) Watch(context.Context, func()) error { w.calls.Add(1); return nil }

type unwrappingResolver struct{ resolver.Resolver }

func (r unwrappingResolver) Unwrap() resolver.Resolver { return r.Resolver }

func TestNodeWatchesAWrappedResolver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		wrapped := unwrappingResolver{watchCounter{resolver.Static(), &calls}}
		gossiptest.StartNode(t, nil, grapevine.Config{Configure: func(c *gossip.Config) { c.Resolvers = append(c.Resolvers, wrapped) }})
		synctest.Wait()
		if calls.Load() != 1 {
			t.Errorf("Watch was called %d times, want once", calls.Load())
		}
	})
}

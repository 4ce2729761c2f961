package calls_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/transport"
)

// A partition that ends gossip links, but is too short for a member to fail, must not leave a caller with a connection
// that the member or a relay has closed in the meantime.
func TestIdleConnectionsOutliveShortPartition(t *testing.T) {
	const size, hubs = 11, 9 // enough members that some pairs have no gossip link
	for _, cut := range [][]int{{0}, {2, 5}, {1, hubs + 1}} {
		t.Run(fmt.Sprint(cut), func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, size, func(host int, cfg *gossip.Config) { cfg.Interval, cfg.DialOnly = 0, host >= hubs })
				callAll := func(when string) {
					for from := range size {
						ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
						if err := echo.Query(ctx, c.App(from), "", nil).Wait(); err != nil {
							s.Errorf("%s, the query of host %d: %v", when, from, err)
						}
						cancel()
					}
				}
				s.RunFor(10 * time.Second)
				callAll("at first")
				for _, d := range []time.Duration{3200 * time.Millisecond, 6 * time.Second} {
					s.RunFor(time.Second)
					s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: d, Nodes: cut})
					s.RunFor(d + 10*time.Second)
					callAll(fmt.Sprint("after a partition of ", d))
				}
			})
		})
		if testing.Short() {
			break
		}
	}
}

// A relay that is cut off together with another hub still has a working link, so it takes only the path to the callee for
// dead. Its close would not reach the callers either, and those without a gossip link to it notice nothing.
func TestIdleConnectionsOutliveCutRelay(t *testing.T) {
	const hubs = 9
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, hubs+1, func(host int, cfg *gossip.Config) { cfg.Interval, cfg.DialOnly = 0, host == hubs })
		callee := c.App(hubs).Gossip.GetNodeID()
		callAll := func(when string) {
			for from := range hubs {
				ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
				if _, err := echo.Call(ctx, c.App(from), callee, ""); err != nil {
					s.Errorf("%s, the call of host %d: %v", when, from, err)
				}
				cancel()
			}
		}
		s.RunFor(10 * time.Second)
		callAll("at first")
		for relay := range hubs {
			cut := []int{relay, (relay + 1) % hubs, (relay + 2) % hubs}
			s.RunFor(time.Second)
			s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: 3200 * time.Millisecond, Nodes: cut})
			s.RunFor(13 * time.Second)
			callAll(fmt.Sprint("after a partition of ", cut))
			if testing.Short() {
				break
			}
		}
	})
}

// A relay that loses power closes no connection. If it is back at once, no gossip link times out either.
func TestIdleConnectionsOutliveRestartOfRelay(t *testing.T) {
	const hubs = 3
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, hubs+2, func(host int, cfg *gossip.Config) { cfg.Interval, cfg.DialOnly = 0, host >= hubs })
		for relay := range hubs + 1 {
			s.RunFor(10 * time.Second)
			ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
			if _, err := echo.Call(ctx, c.App(hubs), c.App(hubs+1).Gossip.GetNodeID(), ""); err != nil {
				s.Errorf("after %d restarts: %v", relay, err)
			}
			cancel()
			s.Faults(fault.Fault{Kind: fault.Silence, At: s.Now(), For: 10 * time.Millisecond, Nodes: []int{relay % hubs}})
		}
	})
}

// A caller can connect through a relay before gossip tells it of the relay's restart. That connection works, and closing it
// would fail a call that has begun after a pause.
func TestConnectionOutlivesLateNewsOfRestart(t *testing.T) {
	const hubs, caller, callee = 5, 5, 6
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, hubs+2, func(host int, cfg *gossip.Config) { cfg.Interval, cfg.DialOnly = 0, host >= hubs })
		s.RunFor(10 * time.Second)
		hubsOf := func(host int) (hosts []int) {
			for _, id := range c.App(host).Outgoing() {
				hosts = append(hosts, int(id)-1)
			}
			return hosts
		}
		own := hubsOf(caller)
		relays := slices.DeleteFunc(hubsOf(callee), func(host int) bool { return slices.Contains(own, host) })
		if len(relays) == 0 {
			s.Fatalf("the caller and the callee have the same hubs, %v", own)
		}
		s.Faults(fault.Fault{Kind: fault.Restart, At: s.Now(), Nodes: relays},
			fault.Fault{Kind: fault.OneWay, At: s.Now(), For: 1900 * time.Millisecond, Nodes: own, To: []int{caller}})
		for _, pause := range []time.Duration{1200 * time.Millisecond, 4 * time.Second} {
			s.RunFor(pause)
			_, err := echo.Call(s.Context(), c.App(caller), c.App(callee).Gossip.GetNodeID(), "")
			must(s, err)
		}
		if got := c.App(caller).Stats().Dials; got != 1 {
			s.Errorf("the caller has opened %d connections, want 1", got)
		}
	})
}

// The silence of a quiet gossip link is no sign of a dead path, so its loss must not end the calls to its peer.
func TestCallOutlivesQuietLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		var dialed [6]recordingTransport
		var caller *gossiptest.Node
		for i := range dialed {
			caller = gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network, Configure: func(c *gossip.Config) {
				dialed[i].Transport, c.Transport = c.Transport, &dialed[i]
			}})
			must(t, echo.Handle(calls.For(caller.Gossip), func(_ context.Context, _ calls.Caller, req string) (string, error) {
				time.Sleep(100 * time.Millisecond)
				return req, nil
			}))
		}
		time.Sleep(50 * time.Second)
		var links []transport.Link
		for i := range dialed {
			links = append(links, dialed[i].list()...)
		}
		must(t, echo.Query(t.Context(), calls.For(caller.Gossip), "", nil).Wait())
		time.Sleep(3500 * time.Millisecond) // between two heartbeats of the call connections
		time.AfterFunc(10*time.Millisecond, func() {
			for _, l := range links {
				l.Close()
			}
		})
		must(t, echo.Query(t.Context(), calls.For(caller.Gossip), "", nil).Wait())
	})
}

// A recordingTransport remembers the links that it has dialed.
type recordingTransport struct {
	transport.Transport
	mu    sync.Mutex // guards links
	links []transport.Link
}

func (r *recordingTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	l, err := r.Transport.Dial(ctx, to)
	if err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.links = append(r.links, l)
	}
	return l, err
}

func (r *recordingTransport) list() []transport.Link {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.links)
}

// A caller that is paused during a partition neither receives the close of an idle connection, nor sees its gossip links go
// silent. It must not send its next request into that connection.
func TestIdleConnectionsOfPausedCaller(t *testing.T) {
	for _, after := range []time.Duration{time.Millisecond, 5 * time.Second} {
		simulate(t, func(s *gossiptest.Sim) {
			c := newCluster(s, 2, nil)
			_, err := echo.Call(s.Context(), c.App(0), 2, "")
			must(s, err)
			s.Faults(fault.Fault{Kind: fault.Pause, At: s.Now(), For: 100 * time.Second, Nodes: []int{0}},
				fault.Fault{Kind: fault.Partition, At: s.Now() + time.Second, For: 90 * time.Second, Nodes: []int{0}})
			s.RunFor(100*time.Second + after)
			ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
			defer cancel()
			if _, err := echo.Call(ctx, c.App(0), 2, ""); err != nil {
				s.Errorf("%v after the pause: %v", after, err)
			}
		})
	}
}

package linktest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestGossipExchangesNewInfos checks that the first response returns all entries immediately, that later responses
// wait for new entries, and that the caller's writes reach all nodes.
func TestGossipExchangesNewInfos(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		mustAdd(t, a, "a", "1")
		pass(time.Second)
		c := nodetest.NewCaller(50, 1)
		begin := time.Now()
		c.Call(t, a, c.Request())
		if c.Infos["a"] != "1" || c.Infos["node:1"] == "" ||
			c.Infos["node:2"] == "" || time.Since(begin) != 0 {
			t.Errorf("first contact brings %q after %v", c.Infos, time.Since(begin))
		}
		if got := a.Incoming(); !slices.Equal(got, []gossip.NodeID{2, 50}) {
			t.Errorf("Incoming = %v, want the link and the caller", got)
		}

		if n := c.Call(t, a, c.Request()); n != 0 || time.Since(begin) < 150*time.Millisecond ||
			time.Since(begin) > 250*time.Millisecond {
			t.Errorf("without new entries, the response has %d entries after %v", n, time.Since(begin))
		}
		begin = time.Now()
		time.AfterFunc(50*time.Millisecond, func() { mustAdd(t, b, "b", "2") })
		if n := c.Call(t, a, c.Request()); n != 1 || c.Infos["b"] != "2" ||
			time.Since(begin) > 60*time.Millisecond {
			t.Errorf("after a write, the response has %d entries after %v; the caller has %q", n,
				time.Since(begin), c.Infos)
		}

		c.Call(t, a, c.Write("c", "3", time.Now()))
		pass(100 * time.Millisecond)
		for i, g := range []*gossip.Gossip{a, b} {
			wantInfo(t, g, "c", "3")
			for key, info := range g.Infos("c") {
				if key == "c" && (info.NodeID != 50 || info.Hops != i+1) {
					t.Errorf("c is an entry of node %d over %d hops, want 50 and %d", info.NodeID,
						info.Hops, i+1)
				}
			}
		}
		if _, ok := c.Infos["c"]; ok {
			t.Error("the response has the caller's own entry")
		}

		pass(2 * time.Second)
		if got := a.Incoming(); !slices.Equal(got, []gossip.NodeID{2}) {
			t.Errorf("Incoming = %v after ten intervals without a request", got)
		}
	})
}

// TestGossipOmitsTTLStampAfter2262 writes an entry whose expiry time overflows the ttl_stamp field. Responses must
// omit the field rather than send a negative value.
func TestGossipOmitsTTLStampAfter2262(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		writer, reader := nodetest.NewCaller(50, 1), nodetest.NewCaller(51, 1)
		writer.Call(t, g, writer.Request())
		r := writer.Write("k", "v", time.Now())
		r.Delta["k"].Ttl = int64(290 * 365 * 24 * time.Hour)
		writer.Call(t, g, r)
		reader.Call(t, g, reader.Request())
		if k := reader.Last.GetDelta()["k"]; k.GetTtl() != r.Delta["k"].Ttl ||
			k.GetTtlStamp() != 0 {
			t.Errorf("ttl %d, ttl_stamp %d, want %d and none", k.GetTtl(), k.GetTtlStamp(),
				r.Delta["k"].Ttl)
		}
		if text, err := g.GetInfosAsJSON(); err != nil ||
			strings.Contains(string(text), `"ttl_stamp": -`) {
			t.Errorf("GetInfosAsJSON = %s, %v, want no negative ttl_stamp", text, err)
		}
	})
}

// TestGossipReturnsAllInfosAfterRestart restarts a node without a Store between two requests. The caller's cursor
// is then stale, and the node must send all entries again.
func TestGossipReturnsAllInfosAfterRestart(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		start(t, config(net, 1))
		g, stop := startStop(t, config(net, 2))
		mustAdd(t, g, "old", "1")
		pass(time.Second)
		c := nodetest.NewCaller(50, 1)
		c.Call(t, g, c.Request())
		for i := range 50 { // advance the sequence numbers of the first incarnation
			mustAdd(t, g, "often", fmt.Sprint(i))
			pass(10 * time.Millisecond)
		}
		c.Call(t, g, c.Write("mine", "1", time.Now()))
		before := c.Last.GetMaxSeq()
		pass(100 * time.Millisecond)
		mustStop(t, stop)
		pass(time.Second)
		g = start(t, config(net, 2))
		mustAdd(t, g, "new", "2")
		pass(time.Second)
		clear(c.Infos) // the node sends all entries again
		c.Call(t, g, c.Write("mine", "2", time.Now()))
		if c.Infos["new"] != "2" ||
			c.Infos["old"] != "1" || c.Last.GetMaxSeq() <= before {
			t.Errorf("after the restart, the caller gets %q, up to %d after %d", c.Infos,
				c.Last.GetMaxSeq(), before)
		}
		wantInfo(t, g, "mine", "2")
	})
}

// TestGossipCallerRepeatsLostInfos stops a node before it has forwarded a caller's write. The caller must be able
// to detect the gap from another node's Range and fill it.
func TestGossipCallerRepeatsLostInfos(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		cfg := config(net, 3)
		dies, stop := startStop(t, cfg)
		pass(time.Second)
		c := nodetest.NewCaller(50, 1)
		net.Silence(cfg.Transport.Addr())
		c.Call(t, dies, c.Write("lost", "1", time.Now()))
		if c.Covered != 1 {
			t.Errorf("node 3 has the caller's writes up to %d, want 1", c.Covered)
		}
		nodetest.StopUnconfirmed(t, stop)
		c.Call(t, a, c.Write("k", "2", time.Now()))
		if c.Covered != 0 {
			t.Errorf("node 1 has the caller's writes up to %d, want 0 because the first is missing", c.Covered)
		}
		c.Call(t, a, c.Repeat(c.Write("l", "3", time.Now())))
		if c.Covered != 3 {
			t.Errorf("node 1 has the caller's writes up to %d, want 3", c.Covered)
		}
		pass(100 * time.Millisecond)
		for _, g := range []*gossip.Gossip{a, b} {
			wantInfo(t, g, "lost", "1")
			wantInfo(t, g, "k", "2")
			wantInfo(t, g, "l", "3")
		}
	})
}

// TestGossipHoldsInfosBehindLostRequest checks that after a lost request, a node does not forward the caller's
// later writes until the gap is filled, and that repeating a request has no effect.
func TestGossipHoldsInfosBehindLostRequest(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		pass(time.Second)
		c := nodetest.NewCaller(50, 1)
		lost := c.Write("lost", "1", time.Now())
		c.Call(t, a, c.Write("next", "2", time.Now()))
		pass(100 * time.Millisecond)
		wantInfo(t, a, "next", "2")
		if _, err := b.GetInfo("next"); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetInfo at the other node of an entry behind a gap = %v, want ErrNotFound",
				err)
		}

		again := c.Request()
		again.Delta, again.Ranges = lost.GetDelta(),
			[]*gossippb.Range{{NodeId: c.ID, Incarnation: c.Incarnation, To: c.Seq}}
		var taken uint64
		for range 2 {
			taken = b.Stats().InfosTaken
			c.Call(t, a, again)
			pass(100 * time.Millisecond)
			for _, g := range []*gossip.Gossip{a, b} {
				wantInfo(t, g, "lost", "1")
				wantInfo(t, g, "next", "2")
			}
		}
		if got := b.Stats().InfosTaken; got != taken {
			t.Errorf("the same request again adds %d entries, want none", got-taken)
		}
	})
}

// TestGossipErrors checks the error for each kind of invalid or refused request.
func TestGossipErrors(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.MaxPeers = 1
		g := start(t, cfg)
		pass(time.Second)
		for _, tt := range []struct {
			name   string
			change func(*gossippb.Request)
			want   error
		}{
			{"other cluster", func(r *gossippb.Request) {
				r.ClusterId = "other"
			}, gossip.ErrOtherCluster},
			{"the node's ID", func(r *gossippb.Request) {
				r.NodeId = 1
			}, gossip.ErrDuplicateNodeID},
			{"no incarnation", func(r *gossippb.Request) {
				r.Delta["k"].Incarnation = 0
			}, gossip.ErrMisbehaved},
			{"no seq", func(r *gossippb.Request) { r.Delta["k"].Seq = 0 }, gossip.ErrCorrupt},
			{"wrong checksum", func(r *gossippb.Request) {
				r.Delta["k"].Value.RawBytes = []byte("w")
			}, gossip.ErrCorrupt},
			{"not UTF-8", func(r *gossippb.Request) {
				r.Delta["\xff"] = proto.Clone(r.Delta["k"]).(*gossippb.Info)
				r.Delta["\xff"].Value.Checksum = new(gossippb.Checksum("\xff",
					[]byte("v")))
			}, gossip.ErrCorrupt},
			{"nil info", func(r *gossippb.Request) { r.Delta["l"] = nil }, gossip.ErrCorrupt},
			{"a Hello", func(r *gossippb.Request) {
				r.Hello = new(gossippb.Hello)
			}, gossip.ErrMisbehaved},
			{"large value", func(r *gossippb.Request) {
				r.Delta["k"].Value.RawBytes = make([]byte, 2<<20)
			}, gossip.ErrMisbehaved},
			{"long cluster ID", func(r *gossippb.Request) {
				r.ClusterId = string(make([]byte, 2000))
			}, gossip.ErrMisbehaved},
		} {
			r := nodetest.NewCaller(50, 1).Write("k", "v", time.Now())
			tt.change(r)
			if resp, err := g.Gossip(t.Context(), r); resp != nil || !errors.Is(err, tt.want) {
				t.Errorf("%s: Gossip = %v, %v, want %v", tt.name, resp, err, tt.want)
			}
		}
		wantInfo(t, g, "k", "")

		// Extreme numbers are allowed.
		r := nodetest.NewCaller(math.MaxUint64, 1).Request()
		r.MaxSeq, r.Cursor = math.MinInt64,
			&gossippb.Cursor{NodeId: 1, Incarnation: math.MaxUint64, Claimed: math.MaxUint64}
		if resp, err := g.Gossip(t.Context(), r); err != nil || len(resp.GetDelta()) == 0 {
			t.Errorf("Gossip with numbers of all sizes = %v, %v", resp, err)
		}
		// The only connection slot is taken, and the node knows no redirect target.
		_, err := g.Gossip(t.Context(), nodetest.NewCaller(50, 1).Request())
		if !errors.Is(err, gossip.ErrLimit) {
			t.Errorf("without a connection slot, Gossip = %v, want ErrLimit", err)
		}
		if _, err := g.Gossip(t.Context(), nil); !errors.Is(err, gossip.ErrLimit) {
			t.Errorf("Gossip(nil) = %v, want ErrLimit", err)
		}
	})
}

// TestGossipEndsWithContextOrRun checks that a waiting call returns when its context is canceled or the node stops.
func TestGossipEndsWithContextOrRun(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cause := errors.New("enough")
		cfg := config(net, 1)
		cfg.Interval = time.Hour
		g := nodetest.New(t, cfg)
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second, func() { cancel(cause) })
		if _, err := g.Gossip(ctx, nodetest.NewCaller(50, 1).Request()); !errors.Is(err, cause) {
			t.Errorf("before Run: %v, want the cause", err)
		}
		if _, err := g.Gossip(ctx, nodetest.NewCaller(50, 1).Request()); !errors.Is(err, cause) {
			t.Errorf("with a context that has ended: %v, want the cause", err)
		}
		stop := g.Start(t.Context())
		nodetest.Must(t, g.SetDraining(true)) // the end of Run would otherwise answer the last request with that change
		pass(time.Second)
		c := nodetest.NewCaller(50, 1)
		c.Call(t, g, c.Request())
		ctx, cancel = context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second, func() { cancel(cause) })
		if _, err := g.Gossip(ctx, c.Request()); !errors.Is(err, cause) {
			t.Errorf("while it waits: %v, want the cause", err)
		}
		ended := make(chan error, 1)
		go func() {
			_, err := g.Gossip(t.Context(), c.Request())
			ended <- err
		}()
		synctest.Wait()
		mustStop(t, stop)
		if err := <-ended; !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("when Run ends: %v, want ErrStopped", err)
		}
		for i := range 100 { // more than the limit on waiting requests
			if _, err := g.Gossip(t.Context(), c.Request()); !errors.Is(err, gossip.ErrStopped) {
				t.Fatalf("request %d after Run: %v, want ErrStopped", i, err)
			}
		}
	})
}

// TestGossipLimitsWaitingRequests checks that the number of waiting requests is limited, and that every request
// gets a response. The requests are made before Run, so that none can finish early and free a slot.
func TestGossipLimitsWaitingRequests(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.MaxPeers = 1 // allows 20 open links or waiting requests
		g := nodetest.New(t, cfg)
		c := nodetest.NewCaller(50, 1)
		results := make(chan error, 100)
		for range cap(results) {
			go func() {
				_, err := g.Gossip(t.Context(), c.Request())
				results <- err
			}()
		}
		synctest.Wait()
		if got := len(results); got != 80 {
			t.Errorf("%d of 100 requests have an answer before the node runs, want 80", got)
		}
		for range len(results) {
			if err := <-results; !errors.Is(err, gossip.ErrLimit) {
				t.Errorf("Gossip = %v, want ErrLimit", err)
			}
		}
		stop := g.Start(t.Context())
		for range 20 {
			if err := <-results; err != nil {
				t.Errorf("Gossip = %v when the node runs", err)
			}
		}
		c.Call(t, g, c.Request())
		mustStop(t, stop)
	})
}

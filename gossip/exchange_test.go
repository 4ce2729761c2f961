package gossip_test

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
)

// caller is a client that has no link and talks to nodes only through the request/response method Gossip.
type caller struct {
	id, incarnation, seq uint64
	last                 *gossippb.Response
	infos                map[string]string
	wrote                map[string]*gossippb.Info // the caller's latest write to each key
	covered              uint64                    // the node that answered last has all of the caller's writes up to this sequence number
}

func newCaller(id, incarnation uint64) *caller {
	return &caller{id: id, incarnation: incarnation, last: &gossippb.Response{MaxSeq: -1},
		infos: map[string]string{}, wrote: map[string]*gossippb.Info{}}
}

// request returns a request for the entries since the last response.
func (c *caller) request() *gossippb.Request {
	return &gossippb.Request{
		NodeId: c.id, Incarnation: c.incarnation, ClusterId: "test", MaxSeq: c.last.GetMaxSeq(),
		Cursor: c.last.GetCursor(),
	}
}

// write returns a request that carries one new write by the caller.
func (c *caller) write(key, value string, at time.Time) *gossippb.Request {
	c.seq++
	r := c.request()
	c.wrote[key] = &gossippb.Info{
		NodeId: c.id, Incarnation: c.incarnation, Seq: c.seq,
		Value: &gossippb.Value{
			RawBytes:  []byte(value),
			Checksum:  proto.Uint32(gossippb.Checksum(key, []byte(value))),
			Timestamp: &gossippb.Timestamp{WallTime: at.UnixNano()},
		},
	}
	r.Delta = map[string]*gossippb.Info{key: c.wrote[key]}
	r.Ranges = []*gossippb.Range{{NodeId: c.id, Incarnation: c.incarnation, From: c.seq - 1,
		To: c.seq}}
	return r
}

// repeat adds to r the caller's writes that the most recent responder is missing.
func (c *caller) repeat(r *gossippb.Request) *gossippb.Request {
	for key, in := range c.wrote {
		if in.GetSeq() > c.covered {
			r.Delta[key] = in
		}
	}
	r.Ranges[0].From = c.covered
	return r
}

// note records a response, and returns how many entries it had.
func (c *caller) note(r *gossippb.Response) int {
	if was, is := c.last.GetCursor(), r.GetCursor(); was.GetNodeId() != is.GetNodeId() ||
		was.GetIncarnation() != is.GetIncarnation() {
		c.covered = 0
	}
	for _, in := range r.GetRanges() {
		if in.GetNodeId() == c.id && in.GetIncarnation() == c.incarnation {
			c.covered = in.GetTo()
		}
	}
	c.last = r
	for key, in := range r.GetDelta() {
		c.infos[key] = string(in.GetValue().GetRawBytes())
		if in.GetState() != gossippb.State_LIVE {
			delete(c.infos, key)
		}
	}
	return len(r.GetDelta())
}

// call sends a request to g, and fails the test unless g answers it.
func (c *caller) call(t *testing.T, g *gossip.Gossip, r *gossippb.Request) int {
	t.Helper()
	resp, err := g.Gossip(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Wait() // g responds before its Status lists the caller
	return c.note(resp)
}

// TestGossipExchangesNewInfos checks that the first response returns all entries immediately, that later responses
// wait for new entries, and that the caller's writes reach all nodes.
func TestGossipExchangesNewInfos(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		mustAdd(t, a, "a", "1")
		pass(time.Second)
		c := newCaller(50, 1)
		begin := time.Now()
		if c.call(t, a, c.request()); c.infos["a"] != "1" || c.infos["node:1"] == "" ||
			c.infos["node:2"] == "" || time.Since(begin) != 0 {
			t.Errorf("first contact brings %q after %v", c.infos, time.Since(begin))
		}
		if got := a.Incoming(); !slices.Equal(got, []gossip.NodeID{2, 50}) {
			t.Errorf("Incoming = %v, want the link and the caller", got)
		}

		if n := c.call(t, a, c.request()); n != 0 || time.Since(begin) < 150*time.Millisecond ||
			time.Since(begin) > 250*time.Millisecond {
			t.Errorf("without new entries, the response has %d entries after %v", n, time.Since(begin))
		}
		begin = time.Now()
		time.AfterFunc(50*time.Millisecond, func() { mustAdd(t, b, "b", "2") })
		if n := c.call(t, a, c.request()); n != 1 || c.infos["b"] != "2" ||
			time.Since(begin) > 60*time.Millisecond {
			t.Errorf("after a write, the response has %d entries after %v; the caller has %q", n,
				time.Since(begin), c.infos)
		}

		c.call(t, a, c.write("c", "3", time.Now()))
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
		if _, ok := c.infos["c"]; ok {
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
		writer, reader := newCaller(50, 1), newCaller(51, 1)
		writer.call(t, g, writer.request())
		r := writer.write("k", "v", time.Now())
		r.Delta["k"].Ttl = int64(290 * 365 * 24 * time.Hour)
		writer.call(t, g, r)
		reader.call(t, g, reader.request())
		if k := reader.last.GetDelta()["k"]; k.GetTtl() != r.Delta["k"].Ttl ||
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
		c := newCaller(50, 1)
		c.call(t, g, c.request())
		for i := range 50 { // advance the sequence numbers of the first incarnation
			mustAdd(t, g, "often", fmt.Sprint(i))
			pass(10 * time.Millisecond)
		}
		c.call(t, g, c.write("mine", "1", time.Now()))
		before := c.last.GetMaxSeq()
		pass(100 * time.Millisecond)
		mustStop(t, stop)
		pass(time.Second)
		g = start(t, config(net, 2))
		mustAdd(t, g, "new", "2")
		pass(time.Second)
		clear(c.infos) // the node sends all entries again
		if c.call(t, g, c.write("mine", "2", time.Now())); c.infos["new"] != "2" ||
			c.infos["old"] != "1" || c.last.GetMaxSeq() <= before {
			t.Errorf("after the restart, the caller gets %q, up to %d after %d", c.infos,
				c.last.GetMaxSeq(), before)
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
		c := newCaller(50, 1)
		net.Silence(cfg.Transport.Addr())
		if c.call(t, dies, c.write("lost", "1", time.Now())); c.covered != 1 {
			t.Errorf("node 3 has the caller's writes up to %d, want 1", c.covered)
		}
		mustStop(t, stop)
		if c.call(t, a, c.write("k", "2", time.Now())); c.covered != 0 {
			t.Errorf("node 1 has the caller's writes up to %d, want 0 because the first is missing", c.covered)
		}
		if c.call(t, a, c.repeat(c.write("l", "3", time.Now()))); c.covered != 3 {
			t.Errorf("node 1 has the caller's writes up to %d, want 3", c.covered)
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
		c := newCaller(50, 1)
		lost := c.write("lost", "1", time.Now())
		c.call(t, a, c.write("next", "2", time.Now()))
		pass(100 * time.Millisecond)
		wantInfo(t, a, "next", "2")
		if _, err := b.GetInfo("next"); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetInfo at the other node of an entry behind a gap = %v, want ErrNotFound",
				err)
		}

		again := c.request()
		again.Delta, again.Ranges = lost.GetDelta(),
			[]*gossippb.Range{{NodeId: c.id, Incarnation: c.incarnation, To: c.seq}}
		var taken uint64
		for range 2 {
			taken = b.Stats().InfosTaken
			c.call(t, a, again)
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
				r.Delta["\xff"].Value.Checksum = proto.Uint32(gossippb.Checksum("\xff",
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
			r := newCaller(50, 1).write("k", "v", time.Now())
			tt.change(r)
			if resp, err := g.Gossip(t.Context(), r); resp != nil || !errors.Is(err, tt.want) {
				t.Errorf("%s: Gossip = %v, %v, want %v", tt.name, resp, err, tt.want)
			}
		}
		wantInfo(t, g, "k", "")

		// Extreme numbers are allowed.
		r := newCaller(math.MaxUint64, 1).request()
		r.MaxSeq, r.Cursor = math.MinInt64,
			&gossippb.Cursor{NodeId: 1, Incarnation: math.MaxUint64, Claimed: math.MaxUint64}
		if resp, err := g.Gossip(t.Context(), r); err != nil || len(resp.GetDelta()) == 0 {
			t.Errorf("Gossip with numbers of all sizes = %v, %v", resp, err)
		}
		// The only connection slot is taken, and the node knows no redirect target.
		_, err := g.Gossip(t.Context(), newCaller(50, 1).request())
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
		g, err := gossip.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second, func() { cancel(cause) })
		if _, err := g.Gossip(ctx, newCaller(50, 1).request()); !errors.Is(err, cause) {
			t.Errorf("before Run: %v, want the cause", err)
		}
		if _, err := g.Gossip(ctx, newCaller(50, 1).request()); !errors.Is(err, cause) {
			t.Errorf("with a context that has ended: %v, want the cause", err)
		}
		stop := g.Start(t.Context())
		pass(time.Second)
		c := newCaller(50, 1)
		c.call(t, g, c.request())
		ctx, cancel = context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second, func() { cancel(cause) })
		if _, err := g.Gossip(ctx, c.request()); !errors.Is(err, cause) {
			t.Errorf("while it waits: %v, want the cause", err)
		}
		ended := make(chan error, 1)
		go func() {
			_, err := g.Gossip(t.Context(), c.request())
			ended <- err
		}()
		synctest.Wait()
		mustStop(t, stop)
		if err := <-ended; !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("when Run ends: %v, want ErrStopped", err)
		}
		for i := range 100 { // more than the limit on waiting requests
			if _, err := g.Gossip(t.Context(), c.request()); !errors.Is(err, gossip.ErrStopped) {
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
		g, err := gossip.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		c := newCaller(50, 1)
		results := make(chan error, 100)
		for range cap(results) {
			go func() {
				_, err := g.Gossip(t.Context(), c.request())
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
		c.call(t, g, c.request())
		mustStop(t, stop)
	})
}

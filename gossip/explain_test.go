package gossip_test

import (
	"errors"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestExplainPending checks that Explain reports an entry written before Run as pending.
func TestExplainPending(t *testing.T) {
	g := nodetest.New(t, config(gossiptest.NewNetwork(nil, nil), 1))
	mustAdd(t, g, "k", "v")
	if e, err := g.Explain("k"); err != nil || !e.Pending || e.Key != "k" ||
		string(e.Info.Value) != "v" || e.Info.NodeID != 1 {
		t.Errorf("Explain = %+v, %v, want it Pending", e, err)
	}
}

func TestExplain(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a := start(t, config(net, 1))
		if _, err := a.Explain("k"); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("Explain without an entry = %v, want ErrNotFound", err)
		}
		written := time.Now()
		if err := a.AddInfo("k", []byte("v"), time.Hour); err != nil {
			t.Fatal(err)
		}
		if e, err := a.Explain("k"); err != nil || e.Key != "k" || string(e.Info.Value) != "v" ||
			e.Info.NodeID != 1 {
			t.Errorf("Explain of a new entry = %+v, %v", e, err)
		}
		pass(10 * time.Second)
		b := start(t, config(net, 2)) // gets the entry 10 seconds after the write
		pass(5 * time.Second)

		own, err := a.Explain("k")
		if err != nil || own.Pending || own.Incarnation == 0 || own.Seq == 0 || own.Logical != 0 ||
			own.Peer != (gossip.Peer{}) || own.Delay != 0 || !own.Taken.Equal(written) {
			t.Errorf("Explain at the origin = %+v, %v", own, err)
		}
		if got, want := own.Info.Age, 15*time.Second; got != want {
			t.Errorf("Age at the origin = %v, want %v", got, want)
		}
		e, err := b.Explain("k")
		if err != nil {
			t.Fatal(err)
		}
		if e.Info.NodeID != 1 || e.Incarnation != own.Incarnation || e.Seq != own.Seq ||
			e.Logical != own.Logical || e.Info.Hops != 1 ||
			e.Info.Stamp.Sub(written).Abs() > time.Microsecond ||
			!e.Info.Expires.Equal(own.Info.Expires.Add(e.Taken.Sub(written)-e.Delay)) {
			t.Errorf("Explain = %+v, want the same as at the origin: %+v", e, own)
		}
		if e.Peer.NodeID != 1 || !e.Peer.Dialed || e.Peer.Addr.String() != "n1" {
			t.Errorf("Peer = %v, want node 1 at n1", e.Peer)
		}
		// Age does not include the time on links, which is one millisecond here.
		if got, want := e.Delay, e.Taken.Sub(written)-time.Millisecond; got != want ||
			want < 10*time.Second {
			t.Errorf("Delay = %v, taken %v after it was written", got, e.Taken.Sub(written))
		}
		if got, want := e.Info.Age, 15*time.Second-time.Millisecond; got != want {
			t.Errorf("Age = %v, want %v", got, want)
		}
		nodetest.MustDelete(t, b, "k")
		if _, err := b.Explain("k"); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("Explain after Delete = %v, want ErrNotFound", err)
		}
	})
}

// TestExplainHasNoPeerAfterLinkCloses checks that Explain reports no Peer once the link that delivered the entry
// has closed.
func TestExplainHasNoPeerAfterLinkCloses(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, stop := startStop(t, config(net, 1))
		mustAdd(t, a, "k", "v")
		b := start(t, config(net, 2))
		pass(time.Second)
		mustStop(t, stop)
		pass(time.Second)
		if e, err := b.Explain("k"); err != nil || e.Peer != (gossip.Peer{}) || e.Info.NodeID != 1 {
			t.Errorf("Explain = %+v, %v, want an entry of node 1 and no Peer", e, err)
		}
	})
}

// TestExplainNeverNamesCallerAsPeer checks that Explain never reports a request/response caller as the Peer,
// because a caller has a connection slot but no link.
func TestExplainNeverNamesCallerAsPeer(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		mustAdd(t, g, "k", "v")
		pass(time.Second)
		c := nodetest.NewCaller(50, 1)
		c.Call(t, g, c.Write("c", "v", time.Now()))
		pass(0) // until the call has ended
		if links := g.Status().Links; len(links) != 1 || !links[0].Caller {
			t.Fatalf("Status().Links = %+v, want the caller", links)
		}
		if e, err := g.Explain("k"); err != nil || e.Peer != (gossip.Peer{}) {
			t.Errorf("Explain of an own entry = %+v, %v, want no Peer", e, err)
		}
		if e, err := g.Explain("c"); err != nil || e.Info.NodeID != 50 ||
			e.Peer != (gossip.Peer{}) {
			t.Errorf("Explain of an entry from a caller = %+v, %v, want no Peer: the call is over",
				e, err)
		}
	})
}

package main

import (
	"errors"
	"io"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/transport"
)

// startCluster starts n nodes and waits until they have discovered each other. They stop when the test ends.
func startCluster(t *testing.T, n int) *cluster {
	c, err := newCluster(options{nodes: n, stableFor: time.Millisecond}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.stop(); err != nil {
			t.Error(err)
		}
	})
	if err := c.converge(t.Context(), new(report)); err != nil {
		t.Fatal(err)
	}
	return c
}

// wait blocks until done returns true.
func (c *cluster) wait(t *testing.T, done func() bool) {
	if err := c.until(t.Context(), done); err != nil {
		t.Fatal(err)
	}
}

func TestCutAndHeal(t *testing.T) {
	c := startCluster(t, 6)
	across := func() bool {
		return slices.ContainsFunc(c.nodes, func(n *node) bool {
			return slices.ContainsFunc(n.links(), func(id gossip.NodeID) bool { return (id > 3) != (n.id > 3) })
		})
	}
	c.wait(t, across)
	if err := c.cut(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	c.wait(t, func() bool { return !across() })
	for i, want := range []error{1: nil, 2: nil, 3: errCut, 4: errCut, 5: errCut} {
		conn, err := c.nodes[0].sockets.dial(t.Context(), transport.MakeAddr("tcp", c.nodes[i].addr))
		if !errors.Is(err, want) {
			t.Errorf("node 1 dials node %d: %v, want %v", i+1, err, want)
		}
		if err == nil {
			conn.Close()
		}
	}
	if err := c.heal(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	c.wait(t, across)
}

func TestKillAndRestart(t *testing.T) {
	c := startCluster(t, 4)
	for _, n := range []*node{c.nodes[0], c.nodes[3]} {
		linked := func() bool {
			return slices.ContainsFunc(c.nodes, func(o *node) bool { return slices.Contains(o.links(), n.id) })
		}
		c.wait(t, linked)
		if err := c.kill(t.Context(), n.id); err != nil {
			t.Fatal(err)
		}
		c.wait(t, func() bool { return !linked() })
		if err := c.restart(t.Context(), n.id); err != nil {
			t.Fatal(err)
		}
		c.wait(t, linked)
	}
	if err := c.restart(t.Context(), 5); err == nil {
		t.Error("restart of a node that does not exist = nil, want an error")
	}
}

// TestPagesAreForThisMachine checks that the page shows its buttons only if the Host header is a loopback address
// or "localhost".
func TestPagesAreForThisMachine(t *testing.T) {
	c := startCluster(t, 1)
	for host, want := range map[string]bool{
		"127.0.0.1:8080": true, "127.0.0.1": true, "localhost:8080": true, "[::1]:8080": true,
		"example.com:8080": false, "localhost.example.com": false, "127.0.0.1.example.com": false, "10.0.0.1:8080": false, "": false,
	} {
		r, w := httptest.NewRequest("GET", "/1/", nil), httptest.NewRecorder()
		r.Host = host
		c.pages().ServeHTTP(w, r)
		if got := strings.Contains(w.Body.String(), "Kill"); w.Code != 200 || got != want {
			t.Errorf("GET /1/ of host %q = %d, with buttons: %t, want %t", host, w.Code, got, want)
		}
	}
	w := httptest.NewRecorder()
	c.pages().ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	if got := w.Header().Get("Location"); got != "/1/" {
		t.Errorf("GET / = %d and leads to %q, want /1/", w.Code, got)
	}
	for _, path := range []string{"/0/", "/2/", "/x/"} {
		w := httptest.NewRecorder()
		c.pages().ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		if w.Code != 404 {
			t.Errorf("GET %s = %d, want 404", path, w.Code)
		}
	}
}

// TestSurvivorsAreReadyAndGreet kills a seed as early as the program does, which must not keep the others from becoming ready.
func TestSurvivorsAreReadyAndGreet(t *testing.T) {
	for _, grpc := range []bool{false, true} {
		o := options{nodes: 5, kill: 2, grpc: grpc}
		c, err := newCluster(o, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		defer c.stop()
		if err := show(t.Context(), c, o, new(report)); err != nil {
			t.Fatal(err)
		}
		if err := c.greet(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.alive() {
			if err := n.gossip.CheckReady(); err != nil {
				t.Errorf("gRPC %t: node %d: %v", grpc, n.id, err)
			}
			made, published := calls.For(n.gossip).MethodStats()[0].Made.Succeeded, events.For(n.gossip).Stats().Published
			if made != 1 || published != 1 {
				t.Errorf("gRPC %t: node %d has made %d calls and published %d events, want 1 and 1", grpc, n.id, made, published)
			}
		}
	}
}

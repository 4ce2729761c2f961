package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

func importText(s *Server, text string) string {
	w := httptest.NewRecorder()
	s.handler().ServeHTTP(w, httptest.NewRequest(http.MethodPut, "http://localhost/v1/backup", strings.NewReader(text)))
	return fmt.Sprint(w.Code, " ", w.Body.String())
}

func oldLines(n int, text string, at time.Time) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `{"key":"flag:%d","text":%q,"written":%q}`+"\n", i, text, at.Format(time.RFC3339))
	}
	return b.String()
}

// startCutOff starts a daemon that cannot reach its seeds.
func startCutOff(t *testing.T, network *gossiptest.Network) *Server {
	s := &Server{Config: gossip.Config{ClusterID: "demo", Name: "n", Transport: network.Listen("n"), Seed: 1,
		Resolvers: []resolver.Resolver{network.Resolver()}, Logger: slog.New(slog.DiscardHandler)}}
	network.Partition([]transport.Addr{s.Config.Transport.Addr()})
	var err error
	if s.Node, err = gossip.New(s.Config); err != nil {
		t.Fatal(err)
	}
	if err := s.Describe(t.Context(), "n", "127.0.0.1:8000"); err != nil {
		t.Fatal(err)
	}
	if s.Members, err = members.New(s.Node, nil); err != nil {
		t.Fatal(err)
	}
	d := &daemon{Server: s, t: t, conns: make(chan net.Conn), closed: make(chan struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { _ = s.Serve(ctx, d); close(done) }()
	t.Cleanup(func() { cancel(); <-done })
	time.Sleep(time.Minute)
	return s
}

func TestImportWhileSeedsAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		startDaemon(t, network, "a", nil)
		s := startCutOff(t, network)
		began := time.Now()
		out := importText(s, oldLines(1024, "on", began.Add(-48*time.Hour)))
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the import has waited for %v: %s", took, out)
		}
	})
}

func TestImportKeepsNewerValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a := startDaemon(t, network, "a", nil)
		if err := a.Node.Put(t.Context(), "flag:0", []byte("new"), &gossip.WriteOptions{Version: time.Now().Add(2 * time.Hour)}); err != nil {
			t.Fatal(err)
		}
		s := startCutOff(t, network)
		time.AfterFunc(time.Second, network.Heal)
		out := importText(s, oldLines(1, "old", time.Now().Add(-48*time.Hour)))
		time.Sleep(time.Minute)
		if v, err := a.Node.GetInfo("flag:0"); string(v) != "new" {
			t.Errorf("a has %q, %v, want new: %s", v, err, out)
		}
	})
}

// The daemon has just started. All nodes are running and reachable.
func TestImportJustAfterStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, &memnet.Options{Latency: 20 * time.Millisecond})
		configure := func(s *Server) { s.Config.Timers.TombstoneTTL = 10 * time.Minute }
		a := startDaemon(t, network, "a", configure)
		written := time.Now()
		time.Sleep(time.Second)
		if err := errors.Join(a.Node.Put(t.Context(), "flag:0", []byte("on"), nil), a.Node.Delete(t.Context(), "flag:0", nil)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(11 * time.Minute)

		s := &Server{Config: gossip.Config{ClusterID: "demo", Name: "n", Transport: network.Listen("n"), Seed: 1,
			Resolvers: []resolver.Resolver{network.Resolver()}, Logger: slog.New(slog.DiscardHandler)}}
		configure(s)
		var err error
		if s.Node, err = gossip.New(s.Config); err != nil {
			t.Fatal(err)
		}
		if err := s.Describe(t.Context(), "n", "127.0.0.1:8000"); err != nil {
			t.Fatal(err)
		}
		if s.Members, err = members.New(s.Node, nil); err != nil {
			t.Fatal(err)
		}
		d := &daemon{Server: s, t: t, conns: make(chan net.Conn), closed: make(chan struct{})}
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() { _ = s.Serve(ctx, d); close(done) }()
		t.Cleanup(func() { cancel(); <-done })
		time.Sleep(10 * time.Millisecond)

		out := importText(s, oldLines(1, "on", written))
		time.Sleep(time.Minute)
		for _, node := range []*gossip.Gossip{a.Node, s.Node} {
			if _, err := node.GetInfo("flag:0"); err != nil {
				t.Errorf("the imported key is missing: %s", out)
			}
		}
	})
}

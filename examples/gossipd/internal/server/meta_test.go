package server

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
)

func TestMeta(t *testing.T) {
	configure := func(s *Server) { s.Meta, s.Version = []byte("first"), "v9" }
	withPair(t, configure, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		b.want("GET /v1/meta?node=a", "", http.StatusOK, `{"text":"first","raw_bytes":"Zmlyc3Q=",`)
		b.want("GET /v1/meta", "", http.StatusOK, `{"raw_bytes":"",`)
		for _, tt := range []struct{ meta, own, member string }{
			{"node=b&x", `{"text":"node=b\u0026x",`, `"meta":"node=b\u0026x","meta_raw_bytes":"bm9kZT1iJng="}`},
			{"\xff\x00", `{"raw_bytes":"/wA=",`, `Z","meta_raw_bytes":"/wA="}`},
			{"", `{"raw_bytes":"",`, `Z"},`},
			{strings.Repeat("x", 4096), `{"text":"xxx`, `"meta":"xxx`},
		} {
			a.want("PUT /v1/meta", tt.meta, http.StatusOK, "{}")
			a.want("GET /v1/meta", "", http.StatusOK, tt.own)
			settle()
			b.want("GET /v1/members", "", http.StatusOK, tt.member)
		}
		a.want("PUT /v1/meta", strings.Repeat("y", 4097), http.StatusRequestEntityTooLarge, "the limit is 4096")
		a.want("PUT /v1/meta?node=b", "y", http.StatusBadRequest, "unknown parameter")
		a.want("GET /v1/meta?node=", "", http.StatusBadRequest, "no node specified")
		a.want("GET /v1/meta?node=c", "", http.StatusBadRequest, "no member")
		a.want("GET /v1/meta", "", http.StatusOK, `{"text":"xxx`)
		desc, err := b.Node.GetNodeDescriptor(a.Node.GetNodeID())
		if err != nil || desc.GetBuild() != "gossipd v9" || len(desc.GetAttrs().GetAttrs()) != 1 {
			t.Errorf("the descriptor of a is %.200v, %v, want it to keep the version and the page", desc, err)
		}
	})
}

func TestPageShowsMetaAndTopics(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		a.want("PUT /v1/meta", "<b>cache</b>", http.StatusOK, "")
		a.want("POST /v1/event?topic=deploy/shop", "v1", http.StatusOK, "")
		settle()
		b.want("GET /", "", http.StatusOK, "&lt;b&gt;cache&lt;/b&gt;")
		b.want("GET /", "", http.StatusOK, ">deploy/shop<")
		a.want("GET /metrics", "", http.StatusOK, "\ngrapevine_event_topics 1\n")
	})
}

// TestMetaFitsIntoValue checks that the largest metadata leaves room for the rest of the descriptor.
func TestMetaFitsIntoValue(t *testing.T) {
	small := func(s *Server) { s.Config.Limits.Value = 1024 }
	withPair(t, small, func(t *testing.T, _ *gossiptest.Network, a, _ *daemon) {
		a.want("PUT /v1/meta", strings.Repeat("x", 513), http.StatusRequestEntityTooLarge, "--max-value")
		a.want("PUT /v1/meta", strings.Repeat("x", 512), http.StatusOK, "")
		if err := a.Node.SetDraining(true); err != nil {
			t.Error(err)
		}
	})
}

// TestMetaAcrossRestarts checks every descriptor that a peer receives during each run of a node.
func TestMetaAcrossRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, store := gossiptest.NewNetwork(nil, nil), new(storage.Memory)
		peer := startDaemon(t, network, "peer", nil)
		for i, run := range []struct {
			configured, want string
			set              *string // the metadata that a client sets during the run
			stored           string  // replaces the stored metadata before the run
		}{
			{configured: "one", want: "one", set: new("by hand")},
			{configured: "one", want: "by hand"},
			{configured: "two", want: "two"},
			{configured: "one", want: "one", set: new("")},
			{configured: "one", want: ""},
			{configured: "one", want: "one", stored: "junk"},
			{configured: "one", want: "one", stored: `{"version":2,"configured":"b25l","current":"b2xk"}`},
			{configured: "one", want: "old", stored: `{"version":1,"configured":"b25l","current":"b2xk"}`},
		} {
			if run.stored != "" {
				if err := store.Put(t.Context(), "gossipd.meta", []byte(run.stored)); err != nil {
					t.Fatal(err)
				}
			}
			var seen []string
			ctx, cancel := context.WithCancel(t.Context())
			changes, err := peer.Node.Watch(ctx, gossip.MakeNodeIDKey(gossip.MakeNodeID("a")), &gossip.WatchOptions{Prefix: true, Every: true})
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				for range changes {
					desc, _ := peer.Node.GetNodeDescriptor(gossip.MakeNodeID("a"))
					seen = append(seen, string(desc.GetMeta()))
				}
			}()
			a := startDaemon(t, network, "a", func(s *Server) { s.Meta, s.Config.Store = []byte(run.configured), store })
			cancel()
			synctest.Wait()
			if len(seen) != 1 || seen[0] != run.want {
				t.Errorf("in run %d, the peer sees the metadata %q, want only %q", i, seen, run.want)
			}
			if run.set != nil {
				a.want("PUT /v1/meta", *run.set, http.StatusOK, `{"stored":true}`)
			}
			a.stop()
			settle()
		}
	})
}

// A fullStore refuses to store metadata.
type fullStore struct{ storage.Store }

func (s fullStore) Put(ctx context.Context, key string, value []byte) error {
	if key == metaKey {
		return errors.New("disk full")
	}
	return s.Store.Put(ctx, key, value)
}

func TestMetaOnFullDisk(t *testing.T) {
	full := func(s *Server) { s.Config.Store = fullStore{new(storage.Memory)} }
	withPair(t, full, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		a.want("PUT /v1/meta", "new", http.StatusServiceUnavailable, "disk full: the metadata was published but is not on disk")
		settle()
		b.want("GET /v1/meta?node=a", "", http.StatusOK, `"text":"new"`)
	})
}

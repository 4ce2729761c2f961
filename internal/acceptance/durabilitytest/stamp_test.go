package durabilitytest

import (
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
)

// The tests in this file check that the timestamp of a write never changes.

var must = nodetest.Must

// withCopiedVolume calls f with a running node, and a function that starts a second node on a copy of the
// first node's store. The second node has to take a new ID.
func withCopiedVolume(t *testing.T, f func(t *testing.T, original *gossip.Gossip, startCopy func() *gossip.Gossip)) {
	synctest.Test(t, func(t *testing.T) {
		net := gossiptest.NewNetwork(nil, &gossiptest.NetworkOptions{Latency: time.Millisecond})
		start := func(name string, store storage.Store) *gossip.Gossip {
			g := nodetest.New(t, gossip.Config{
				ClusterID: "test", NodeID: 7, KeepNodeID: true, Store: store, Seed: uint64(name[0]),
				Transport: net.Listen(name), Resolvers: []resolver.Resolver{net.Resolver()},
			})
			gossiptest.Start(t, g)
			return g
		}
		volume := new(storage.Memory)
		original := start("a", volume)
		time.Sleep(time.Minute)
		f(t, original, func() *gossip.Gossip {
			clone := new(storage.Memory)
			keys, err := volume.List(t.Context(), "gossip.self.") // the ID and the incarnation
			must(t, err)
			for _, key := range keys {
				value, err := volume.Get(t.Context(), key)
				must(t, err)
				must(t, clone.Put(t.Context(), key, value))
			}
			return start("b", clone)
		})
	})
}

func wantDeleted(t *testing.T, key string, nodes ...*gossip.Gossip) {
	t.Helper()
	for _, g := range nodes {
		if value, err := g.GetInfo(key); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetInfo(%q) on node %d = %q, %v; want ErrNotFound", key, g.Status().NodeID, value, err)
		}
	}
}

func TestNewNodeIDDoesNotUndoDeletion(t *testing.T) {
	withCopiedVolume(t, func(t *testing.T, original *gossip.Gossip, startCopy func() *gossip.Gossip) {
		version := time.Now()
		must(t, original.Put(t.Context(), "k", []byte("v"), &gossip.WriteOptions{Version: version, NoWait: true}))
		must(t, original.Delete(t.Context(), "k", &gossip.WriteOptions{Version: version, NoWait: true}))
		time.Sleep(time.Minute)
		clone := startCopy()
		must(t, clone.Put(t.Context(), "k", []byte("v"), &gossip.WriteOptions{Version: version, NoWait: true}))
		time.Sleep(time.Minute)
		wantDeleted(t, "k", original, clone)
	})
}

func TestVersionIsDeletableAfterNewNodeID(t *testing.T) {
	withCopiedVolume(t, func(t *testing.T, original *gossip.Gossip, startCopy func() *gossip.Gossip) {
		version := time.Now()
		clone := startCopy()
		must(t, clone.Put(t.Context(), "k", []byte("v"), &gossip.WriteOptions{Version: version, NoWait: true}))
		time.Sleep(time.Minute)
		_, err := original.GetInfo("k")
		must(t, err)
		must(t, original.Delete(t.Context(), "k", &gossip.WriteOptions{Version: version, NoWait: true}))
		time.Sleep(time.Minute)
		wantDeleted(t, "k", original, clone)
	})
}

// The node starts after the calls, so it processes them later than they were made.
func TestStampOfOwnWriteIsFinal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := nodetest.New(t, gossip.Config{NodeID: 1, Transport: gossiptest.NewNetwork(nil, nil).Listen("a")})
		must(t, g.AddInfo("kept", []byte("v"), 0))
		must(t, g.AddInfo("deleted", []byte("v"), 0))
		seen := maps.Collect(g.Infos(""))
		must(t, g.Delete(t.Context(), "deleted", &gossip.WriteOptions{Version: seen["deleted"].Stamp, NoWait: true}))
		time.Sleep(time.Millisecond)
		gossiptest.Start(t, g)
		must(t, g.Sync(t.Context()))
		wantDeleted(t, "deleted", g)
		if got, want := maps.Collect(g.Infos(""))["kept"].Stamp, seen["kept"].Stamp; !got.Equal(want) {
			t.Errorf("Stamp after Sync = %v, want %v", got, want)
		}
	})
}

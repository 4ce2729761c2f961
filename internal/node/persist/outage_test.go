package persist_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
)

// A refusingStore refuses the values that are longer than limit, unless that is 0.
type refusingStore struct {
	storage.Memory
	limit atomic.Int64
}

func (s *refusingStore) Put(ctx context.Context, key string, value []byte) error {
	if limit := s.limit.Load(); limit > 0 && int64(len(value)) > limit {
		return errors.New("injected")
	}
	return s.Memory.Put(ctx, key, value)
}

func putStored(g *gossip.Gossip, key string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return g.Put(ctx, key, []byte(strings.Repeat("v", 100)), &gossip.WriteOptions{Stored: true})
}

func TestManualClockAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(refusingStore)
		n := gossiptest.NewNode(t, &gossiptest.NodeOptions{
			Network:   gossiptest.NewNetwork(gossiptest.NewClock(time.Time{}), nil),
			Configure: func(c *gossip.Config) { c.Store, c.KeepInfos = s, []string{"k"} },
		})
		for i := range 70 {
			if err := putStored(n.Gossip, fmt.Sprint("k", i)); err != nil {
				t.Fatal(err)
			}
		}
		s.limit.Store(1)
		for i := range 2 {
			if putStored(n.Gossip, fmt.Sprint("kfail", i)) == nil {
				t.Fatal("a write has succeeded during the outage")
			}
		}
		s.limit.Store(0)
		if err := putStored(n.Gossip, "kafter"); err != nil {
			t.Errorf("after the outage: %v", err)
		}
	})
}

// The store is healthy at each start, and the entries must be readable once Start has returned.
func TestStartAfterFailedStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(refusingStore)
		start := func() (*gossip.Gossip, func() error) {
			g, err := gossip.New(gossip.Config{
				ClusterID: "c", NodeID: 1, Transport: gossiptest.NewNetwork(nil, nil).Listen(""), Store: s, KeepInfos: []string{"k"},
			})
			if err != nil {
				t.Fatal(err)
			}
			return g, g.Start(t.Context())
		}
		g, stop := start()
		for i := range 70 {
			if err := putStored(g, fmt.Sprint("k", i)); err != nil {
				t.Fatal(err)
			}
		}
		s.limit.Store(50)
		_ = putStored(g, "klast") // it fails, and so does the last write
		_ = stop()
		s.limit.Store(0)
		time.Sleep(time.Hour)

		began := time.Now()
		g, stop = start()
		defer stop()
		if _, err := g.GetInfo("k0"); err != nil {
			t.Errorf("Start has returned after %v, and GetInfo = %v", time.Since(began), err)
		}
	})
}

// A quotaStore holds at most 200 KB.
type quotaStore struct {
	storage.Memory
	mu   sync.Mutex
	keys sync.Map
}

func (s *quotaStore) Put(ctx context.Context, key string, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := len(value)
	s.keys.Store(key, true)
	for k := range s.keys.Range {
		if v, _ := s.Get(ctx, k.(string)); k != key {
			size += len(v)
		}
	}
	if size > 200_000 {
		return errors.New("full")
	}
	return s.Memory.Put(ctx, key, value)
}

// The only entry takes 2.5% of the quota.
func TestManualClockWithQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := gossiptest.NewNode(t, &gossiptest.NodeOptions{
			Network:   gossiptest.NewNetwork(gossiptest.NewClock(time.Time{}), nil),
			Configure: func(c *gossip.Config) { c.Store, c.KeepInfos = new(quotaStore), []string{"k"} },
		})
		for i := range 100 {
			var err error
			for range 2 { // one failure says nothing about the room, and no timer repeats the write
				ctx, cancel := context.WithTimeout(context.Background(), time.Second)
				err = n.Gossip.Put(ctx, "k", fmt.Append(nil, i, strings.Repeat("v", 5000)), &gossip.WriteOptions{Stored: true})
				if cancel(); err == nil {
					break
				}
			}
			if err != nil {
				t.Fatalf("write %d: %v", i, err)
			}
		}
	})
}

package main

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A database is the source of truth, outside the cluster. The value of a key is the number of writes to it.
type database struct {
	mu       sync.Mutex // guards the fields below
	versions map[string]int
	loads    int
}

func (db *database) write(key string) (version int) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.versions[key]++
	return db.versions[key]
}

func (db *database) state(key string) (version, loads int) {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.versions[key], db.loads
}

func (db *database) load(key string) []byte {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.loads++
	return fmt.Append(nil, db.versions[key])
}

// A server is the program on one simulated host.
type server struct {
	*grapevine.Node
	cache *cache
}

// A world is a simulated cluster with its database.
type world struct {
	*gossiptest.Cluster[server]
	s  *gossiptest.Sim
	db *database
}

func newWorld(s *gossiptest.Sim, hosts int) world {
	db := &database{versions: map[string]int{}}
	return world{s: s, db: db, Cluster: gossiptest.NewCluster(s, hosts, func(h *gossiptest.Host) server {
		c := &cache{load: func(key string) ([]byte, error) {
			value := db.load(key)
			time.Sleep(100 * time.Millisecond) // the response is slow, so an invalidation can overtake it
			return value, nil
		}}
		node, err := grapevine.Start(context.Background(), grapevine.Config{Cluster: "cache", Host: h,
			Configure: func(cfg *gossip.Config) { cfg.Interval = 0 }, // the default of production
			Setup:     func(n *grapevine.Node) error { return c.join(n) }})
		if err != nil {
			s.Fatal(err)
		}
		return server{node, c}
	})}
}

// read checks that a host returns a version of key between oldest and the latest, unless the host is down.
func (w world) read(host int, key string, oldest int) {
	var readErr error
	value, err := w.Ask(host, func(srv server) (string, error) {
		value, err := srv.cache.get(w.s.Context(), key)
		readErr = err
		return string(value), nil
	})
	if err != nil {
		return
	}
	latest, _ := w.db.state(key)
	if got, err := strconv.Atoi(value); readErr != nil || err != nil || got < oldest || got > latest {
		w.s.Errorf("host %d: get(%q) = %q, %v, want a version from %d to %d", host, key, value, readErr, oldest, latest)
	}
}

// TestChaos reads and writes through random hosts under random faults. A host that is up must answer every read. Once
// the faults have ended, no read may be older than an invalidation whose sender is still running. After a minute, no
// read may be stale at all, the nodes must be idle and healthy, and a new invalidation must reach every host.
func TestChaos(t *testing.T) {
	const hosts, keys = 4, 8
	seeds := 3
	if testing.Short() {
		seeds = 1
	}
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		w := newWorld(s, hosts)
		s.Chaos(fault.Chaos{Profile: fault.Realistic})

		type invalidation struct {
			key     string
			version int
			sender  *grapevine.Node
		}
		var mu sync.Mutex // guards acknowledged
		var acknowledged []invalidation
		random, began := s.Rand(), s.Now()
		for i := range 100 {
			host, key, isWrite := random.IntN(hosts), fmt.Sprint("key", random.IntN(keys)), random.IntN(4) == 0
			s.At(began+time.Duration(i)*200*time.Millisecond, func() {
				if !isWrite {
					w.read(host, key, 0)
					return
				}
				version := w.db.write(key)
				sender, err := w.Ask(host, func(srv server) (*grapevine.Node, error) {
					return srv.Node, changed.Publish(s.Context(), srv, []byte(key))
				})
				if err == nil {
					mu.Lock()
					defer mu.Unlock()
					acknowledged = append(acknowledged, invalidation{key, version, sender})
				}
			})
		}
		s.RunFor(20 * time.Second)
		s.Quiet()
		s.RunFor(15 * time.Second)

		settled := map[string]int{}
		mu.Lock()
		for _, inv := range acknowledged {
			select {
			case <-inv.sender.Done():
			default:
				settled[inv.key] = max(settled[inv.key], inv.version)
			}
		}
		mu.Unlock()
		s.Sometimes("most keys have a settled invalidation", len(settled) > keys/2)
		for i := range keys {
			key := fmt.Sprint("key", i)
			_, before := w.db.state(key)
			for host := range hosts {
				if !w.Up(host) {
					s.Fatalf("host %d is down after the faults have ended", host)
				}
				w.read(host, key, settled[key])
			}
			if _, after := w.db.state(key); after > before+1 {
				s.Errorf("reading %q on all hosts caused %d loads, want at most 1, by its owner", key, after-before)
			}
		}

		var nodes []*grapevine.Node
		for host := range hosts {
			nodes = append(nodes, w.App(host).Node)
		}
		s.RunFor(time.Minute - idleTime) // invalidations and idle connections of calls expire
		awaitIdle(s, nodes)
		for i := range keys {
			key := fmt.Sprint("key", i)
			latest, _ := w.db.state(key)
			w.read(i%hosts, key, latest)
		}

		for host := range hosts {
			w.read(host, "key0", 0) // caches the value that the write replaces
		}
		version := w.db.write("key0")
		if err := changed.Publish(s.Context(), w.App(0), []byte("key0")); err != nil {
			s.Fatal(err)
		}
		s.RunFor(writeTime)
		for host := range hosts {
			w.read(host, "key0", version)
		}
	})
}

// TestInvalidationLostInCrash checks that the gap after a crash removes the values that the lost events were about.
func TestInvalidationLostInCrash(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		w := newWorld(s, 3)
		invalidate := func(key string) {
			if err := changed.Publish(s.Context(), w.App(2), []byte(key)); err != nil {
				s.Fatal(err)
			}
		}
		invalidate("other") // a sender that no node has heard from would leave no gap
		s.RunFor(time.Second)
		keys := []string{"a", "b", "c", "d", "e", "f"}
		for _, key := range keys {
			w.read(0, key, 0)
		}
		w.Partition(2)
		for _, key := range keys {
			w.db.write(key)
			invalidate(key)
		}
		w.Crash(2)
		w.Heal()
		s.RunFor(30 * time.Second)
		for _, key := range keys {
			w.read(0, key, 1)
		}
	})
}

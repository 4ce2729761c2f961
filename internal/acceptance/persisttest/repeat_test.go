package persisttest

import (
	"fmt"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// manySegments is a history after which the store has so many segments that a node does not list them before each write.
var manySegments = history{to: 500, key: distinctKeys, size: sizeOf(1)}

// TestRepeatedWriteBehindIntactSegment loses the segment of a write, but not the next one. The node's last segment is then intact, so
// only a List shows that a repetition of the write must not be confirmed yet.
func TestRepeatedWriteBehindIntactSegment(t *testing.T) {
	shortrun.Skip(t, "needs many writes")
	version := time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		opts  gossip.WriteOptions
		value string // empty for a deletion
	}{
		"versioned write":    {gossip.WriteOptions{Version: version, Stored: true}, "new"},
		"versioned deletion": {gossip.WriteOptions{Version: version, Stored: true}, ""},
		"unchanged write":    {gossip.WriteOptions{SkipUnchanged: true, Stored: true}, "new"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				store := newJournalStore()
				g := start(t, nodetest.PersistentConfig(net, 1, store))
				write := func() {
					if c.value == "" {
						nodetest.Must(t, g.Delete(within(t, time.Minute), "kept:k", &c.opts))
					} else {
						nodetest.Must(t, g.Put(within(t, time.Minute), "kept:k", []byte(c.value), &c.opts))
					}
				}
				nodetest.Must(t, g.Put(t.Context(), "kept:k", []byte("old"), &gossip.WriteOptions{Version: version.Add(-time.Hour)}))
				fill(t, g, manySegments, manySegments.to)
				pass(2 * time.Second) // the next write lists the store, and the two after it need not
				write()
				segments := store.segments()
				nodetest.Must(t, putStored(g, "kept:later", "v"))
				nodetest.Must(t, store.Delete(t.Context(), segments[len(segments)-1]))
				if got := store.afterCrash()["kept:k"]; got != "old" {
					t.Fatalf("after the loss, the store has %q, want old", got)
				}

				write()
				if got := store.afterCrash()["kept:k"]; got != c.value {
					t.Errorf("after the repetition, the store has %q, want %q", got, c.value)
				}
			})
		})
	}
}

// TestOrdinaryWritesRarelyList counts the calls of List for writes with Stored, each of which follows some other use of the node.
func TestOrdinaryWritesRarelyList(t *testing.T) {
	shortrun.Skip(t, "needs many writes")
	// Each function prepares a use of g, and returns its step.
	uses := map[string]func(t *testing.T, g *gossip.Gossip) func(key string){
		"same value": func(t *testing.T, g *gossip.Gossip) func(string) {
			return func(string) { mustAdd(t, g, "kept:same", "v") }
		},
		"deletions": func(t *testing.T, g *gossip.Gossip) func(string) {
			return func(key string) {
				mustAdd(t, g, key, "v")
				nodetest.MustDelete(t, g, key)
			}
		},
		"ephemeral entry": func(t *testing.T, g *gossip.Gossip) func(string) {
			nodetest.Must(t, g.Put(t.Context(), "kept:e", nil, &gossip.WriteOptions{Ephemeral: true, TTL: 100 * time.Millisecond}))
			return func(string) {}
		},
		"presence": func(t *testing.T, g *gossip.Gossip) func(string) {
			roster, err := presence.New(g, "rooms", gossip.Bytes(), nil)
			nodetest.Must(t, err)
			return func(key string) {
				session, err := roster.Enter(t.Context(), "lobby", key, nil)
				nodetest.Must(t, err)
				nodetest.Must(t, session.Update(t.Context(), []byte("away")))
				session.Leave()
			}
		},
		"rate limit": func(t *testing.T, g *gossip.Gossip) func(string) {
			limiter, err := ratelimit.New(g, "api", 10, time.Second)
			nodetest.Must(t, err)
			return func(key string) { limiter.Decide(key, 10) }
		},
		"counters": func(t *testing.T, g *gossip.Gossip) func(string) {
			return func(key string) {
				c, err := counter.New(g, key[len("kept:"):])
				nodetest.Must(t, err)
				c.Add(1)
			}
		},
		"events": func(t *testing.T, g *gossip.Gossip) func(string) {
			topic := events.NewTopic("jobs", gossip.Bytes(), nil)
			return func(string) { nodetest.Must(t, topic.Publish(t.Context(), events.For(g), nil)) }
		},
	}
	for name, prepare := range uses {
		for _, prefixes := range [][]string{nil, {""}} {
			t.Run(fmt.Sprintf("%s, KeepInfos %q", name, prefixes), func(t *testing.T) {
				bubble(t, func(t *testing.T, net *gossiptest.Network) {
					var lists atomic.Int64
					cfg := nodetest.PersistentConfig(net, 1, interceptSegments(newJournalStore(), func(method, _ string) error {
						if method == "List" {
							lists.Add(1)
						}
						return nil
					}))
					cfg.KeepInfos = prefixes
					g := start(t, cfg)
					fill(t, g, manySegments, manySegments.to)
					step := prepare(t, g)
					lists.Store(0)
					const writes = 100
					for i := range writes {
						step(fmt.Sprint("kept:other", i))
						pass(40 * time.Millisecond)
						nodetest.Must(t, putStored(g, fmt.Sprint("kept:", i), "v"))
					}
					if n := lists.Load(); n > writes/10 {
						t.Errorf("%d writes took %d calls of List, want at most %d", writes, n, writes/10)
					}
				})
			})
		}
	}
}

// An announcement replaces a stored value with a TTL, and a failover loses the record that ends that value.
func TestDeletionOfAnnouncedKeyAfterFailover(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := newJournalStore()
		cfg := nodetest.PersistentConfig(net, 1, store)
		cfg.KeepInfos = nil
		g := start(t, cfg)
		pass(25 * time.Minute)
		nodetest.Must(t, g.Put(t.Context(), "kept:k", []byte("old"), &gossip.WriteOptions{TTL: 30 * time.Minute, Stored: true}))
		pass(20 * time.Second)
		store.beginWrite(1)
		_, err := g.Announce(t.Context(), "kept:k", []byte("new"))
		nodetest.Must(t, err)
		pass(3 * time.Second)
		store.undo(func(_ int, c change) bool { return c.write == 1 })
		nodetest.Must(t, g.Delete(within(t, time.Minute), "kept:k", &gossip.WriteOptions{Stored: true}))
		cfg = nodetest.PersistentConfig(gossiptest.NewNetwork(nil, nil), 1, &journalStore{values: maps.Clone(store.values)})
		cfg.KeepInfos = nil
		wantInfo(t, start(t, cfg), "kept:k", "")
	})
}

// A versioned write or deletion is newer than the stored value, but loses to an announcement whose stored record a failover has lost.
func TestVersionedWriteLosesToAnnouncement(t *testing.T) {
	for _, op := range []string{"delete", "put"} {
		t.Run(op, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				store := newJournalStore()
				cfg := nodetest.PersistentConfig(net, 1, store)
				cfg.KeepInfos = nil
				g := start(t, cfg)
				pass(25 * time.Minute)
				nodetest.Must(t, g.Put(t.Context(), "kept:k", []byte("old"), &gossip.WriteOptions{TTL: 30 * time.Minute, Stored: true}))
				pass(10 * time.Second)
				opts := &gossip.WriteOptions{Stored: true, Version: g.Clock().Now()}
				pass(10 * time.Second)
				store.beginWrite(1)
				_, err := g.Announce(t.Context(), "kept:k", []byte("new"))
				nodetest.Must(t, err)
				pass(3 * time.Second)
				store.undo(func(_ int, c change) bool { return c.write == 1 })
				if op == "delete" {
					nodetest.Must(t, g.Delete(within(t, time.Minute), "kept:k", opts))
				} else {
					nodetest.Must(t, g.Put(within(t, time.Minute), "kept:k", []byte("mid"), opts))
				}
				cfg = nodetest.PersistentConfig(gossiptest.NewNetwork(nil, nil), 1, &journalStore{values: maps.Clone(store.values)})
				cfg.KeepInfos = nil
				wantInfo(t, start(t, cfg), "kept:k", "")
			})
		})
	}
}

// An announcement replaces a stored value, a failover loses the record that ends that value, and the application repeats the announcement.
func TestRepeatedAnnouncementAfterFailover(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := newJournalStore()
		cfg := nodetest.PersistentConfig(net, 1, store)
		cfg.KeepInfos = nil
		g := start(t, cfg)
		pass(25 * time.Minute)
		nodetest.Must(t, g.Put(t.Context(), "kept:k", []byte("old"), &gossip.WriteOptions{TTL: 30 * time.Minute, Stored: true}))
		pass(20 * time.Second)
		store.beginWrite(1)
		_, err := g.Announce(t.Context(), "kept:k", []byte("new"))
		nodetest.Must(t, err)
		pass(3 * time.Second)
		store.undo(func(_ int, c change) bool { return c.write == 1 })
		_, err = g.Announce(t.Context(), "kept:k", []byte("newer"))
		nodetest.Must(t, err)
		nodetest.Must(t, g.WaitStored(within(t, time.Minute)))
		cfg = nodetest.PersistentConfig(gossiptest.NewNetwork(nil, nil), 1, &journalStore{values: maps.Clone(store.values)})
		cfg.KeepInfos = nil
		wantInfo(t, start(t, cfg), "kept:k", "")
	})
}

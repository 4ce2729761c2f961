package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A revisionStage is a cluster of three nodes that persist the key "k". Node 2 is the reader. By its ID, it loses
// ties against node 0 and wins them against node 1.
type revisionStage struct {
	*gossiptest.Sim
	*gossiptest.Cluster[*gossip.Gossip]
	revision string
}

const stageTombstoneTTL = 10 * time.Second

func (e *revisionStage) put(node int, value string, opts *gossip.WriteOptions) {
	nodetest.Must(e.Sim, e.App(node).Put(e.Context(), "k", []byte(value), opts))
}

func (e *revisionStage) delete(node int) {
	nodetest.Must(e.Sim, e.App(node).Delete(e.Context(), "k", nil))
}

// take saves the revision that the reader will wait for.
func (e *revisionStage) take(node int) {
	var err error
	e.revision, err = e.App(node).Revision(e.Context(), "k")
	nodetest.Must(e.Sim, err)
}

// rest lets writes spread and be persisted.
func (e *revisionStage) rest() { e.RunFor(3 * time.Second) }

// restart crashes all nodes, and starts the given ones from their disks after the downtime.
func (e *revisionStage) restart(downtime time.Duration, nodes ...int) {
	e.rest()
	for i := range e.Len() {
		e.Crash(i)
	}
	e.RunFor(downtime)
	for _, i := range nodes {
		e.Start(i)
	}
	e.RunFor(6 * time.Second)
}

// fill writes n other keys on node 0.
func (e *revisionStage) fill(n, size int, ttl time.Duration) {
	for i := range n {
		opts := &gossip.WriteOptions{TTL: ttl, NoWait: true}
		nodetest.Must(e.Sim, e.App(0).Put(e.Context(), fmt.Sprint("other:", i), make([]byte, size), opts))
	}
}

func withOneTombstone(_ int, cfg *gossip.Config) { cfg.Limits.Tombstones = 1 }

// evict makes nodes that are configured withOneTombstone evict that of the key. The other keys have no common prefix, and the
// tombstones of those with an old version are exposed.
func (e *revisionStage) evict() {
	for i := range 20 {
		key, opts := strings.Repeat("x", 1+i), []*gossip.WriteOptions{nil, asVersion(2)}[i%2]
		nodetest.Must(e.Sim, e.App(0).Put(e.Context(), key, nil, opts))
		nodetest.Must(e.Sim, e.App(0).Delete(e.Context(), key, nil))
	}
	e.RunFor(70 * time.Second)
}

// skew sets the wall clock of a node ahead.
func (e *revisionStage) skew(node int, by time.Duration) {
	e.Faults(fault.Fault{Kind: fault.Clock, At: e.Now(), For: time.Hour, Nodes: []int{node}, Amount: by.Seconds()})
	e.RunFor(0)
}

// wantCollected fails unless the reader has no record of the key.
func (e *revisionStage) wantCollected() {
	if _, err := e.App(2).Revision(e.Context(), "k"); !errors.Is(err, gossip.ErrNotFound) {
		e.Fatalf("Revision on the reader = %v, want ErrNotFound", err)
	}
}

func asVersion(seconds int64) *gossip.WriteOptions {
	return &gossip.WriteOptions{Version: time.Unix(seconds, 0)}
}

// TestRevisionCases stages situations in which it is evident whether the reader has the write, and what it reads.
func TestRevisionCases(t *testing.T) {
	type stage = *revisionStage
	const absent = "(absent)"
	ephemeral := &gossip.WriteOptions{Ephemeral: true, TTL: time.Second}
	fullFrom := func(first int) func(int, *gossip.Config) {
		return func(node int, cfg *gossip.Config) {
			if node >= first {
				cfg.Limits.Infos = 20
			}
		}
	}
	dialOnly := func(which int) func(int, *gossip.Config) {
		return func(node int, cfg *gossip.Config) { cfg.DialOnly = node == which }
	}
	for i, tt := range []struct {
		name      string
		has       bool   // whether the wait must succeed
		reads     string // what the reader reads afterward
		configure func(node int, cfg *gossip.Config)
		run       func(e stage)
	}{
		{name: "write", has: true, reads: "a", run: func(e stage) { e.put(0, "a", nil); e.take(0) }},
		{name: "deletion", has: true, reads: absent, run: func(e stage) { e.put(0, "a", nil); e.rest(); e.delete(0); e.take(0) }},
		{name: "partition", reads: absent, run: func(e stage) { e.Partition(2); e.put(0, "a", nil); e.take(0) }},
		{name: "deleted since", has: true, reads: absent, run: func(e stage) {
			e.put(0, "a", nil)
			e.take(0)
			e.rest()
			e.delete(1)
			e.rest()
		}},
		{name: "expired since", has: true, reads: absent, run: func(e stage) {
			e.put(0, "a", &gossip.WriteOptions{TTL: time.Second})
			e.take(0)
			e.rest()
		}},
		{name: "deletion of an unseen value", reads: absent, run: func(e stage) {
			e.Partition(2)
			e.put(1, "a", nil)
			e.rest()
			e.delete(0)
			e.take(0)
		}},
		{name: "overwritten, writer restarted", has: true, reads: "b", run: func(e stage) {
			e.put(0, "a", nil)
			e.take(0)
			e.rest()
			e.put(1, "b", nil)
			e.Crash(0)
			e.Start(0)
			e.RunFor(200 * time.Second)
		}},
		{name: "lost with its writer", reads: "old", run: func(e stage) {
			e.put(0, "old", nil)
			e.rest()
			e.Partition(0)
			e.put(0, "a", nil)
			e.take(0)
			e.Crash(0)
			e.Heal()
			e.Start(0)
			e.rest()
		}},

		// Queued writes.
		{name: "NoWait", reads: "old", run: func(e stage) {
			e.put(0, "old", nil)
			e.rest()
			e.Partition(2)
			e.put(0, "a", &gossip.WriteOptions{NoWait: true})
			e.take(0)
		}},
		{name: "NoWait with a version", reads: "old", run: func(e stage) {
			e.put(0, "old", asVersion(1))
			e.rest()
			e.Partition(2)
			e.put(0, "a", &gossip.WriteOptions{NoWait: true, Version: time.Unix(2, 0)})
			e.take(0)
		}},

		// Versions and ties.
		{name: "lost to an unseen write", reads: "old", run: func(e stage) {
			e.put(0, "old", asVersion(1))
			e.rest()
			e.Partition(2)
			e.put(1, "new", nil)
			e.RunFor(100 * time.Millisecond)
			e.put(0, "mine", asVersion(2))
			e.take(0)
		}},
		{name: "lost to a write that the reader has", has: true, reads: "new", run: func(e stage) {
			e.put(1, "new", nil)
			e.rest()
			e.Partition(2)
			e.put(0, "mine", asVersion(2))
			e.take(0)
		}},
		{name: "same version", reads: "a", run: func(e stage) {
			e.put(0, "a", asVersion(2))
			e.rest()
			e.Partition(2)
			e.put(0, "b", asVersion(2))
			e.take(0)
		}},
		{name: "same version as a restored entry", reads: "a", run: func(e stage) {
			e.put(1, "a", asVersion(2))
			e.rest()
			e.Partition(2)
			e.put(0, "b", asVersion(2))
			e.take(0)
			e.restart(0, 2)
		}},
		{name: "same instant as a write", reads: "b", run: func(e stage) {
			e.Partition(2)
			e.put(0, "a", nil)
			e.put(2, "b", nil)
			e.take(0)
			e.restart(0, 2)
		}},
		{name: "same instant as a deletion", reads: absent, run: func(e stage) {
			e.Partition(2)
			e.put(0, "a", &gossip.WriteOptions{TTL: time.Hour})
			e.delete(2)
			e.take(0)
		}},
		{name: "import over an old deletion", reads: absent, run: func(e stage) {
			e.delete(0)
			e.RunFor(stageTombstoneTTL + time.Second)
			e.Partition(2)
			e.RunFor(time.Minute) // a repair would wait for a node that has only just failed
			e.put(0, "a", &gossip.WriteOptions{Version: time.Unix(2, 0), Repair: true})
			e.take(0)
		}},
		{name: "deletion overridden by an import", has: true, reads: "a", run: func(e stage) {
			e.delete(0)
			e.take(0)
			e.RunFor(stageTombstoneTTL + time.Second)
			e.put(1, "a", &gossip.WriteOptions{Version: time.Unix(2, 0), Repair: true})
			e.rest()
		}},
		{name: "repair", has: true, reads: "good", run: func(e stage) {
			e.put(1, "bad", asVersion(time.Now().Unix()+12*3600))
			e.rest()
			e.put(0, "good", &gossip.WriteOptions{Version: time.Now(), Repair: true})
			e.take(0)
		}},
		{name: "repair that the reader has missed", reads: absent, run: func(e stage) {
			e.put(1, "bad", asVersion(time.Now().Unix()+12*3600))
			e.rest()
			var cutOnceWritten func() // the reader has confirmed the deletion by then
			cutOnceWritten = func() {
				if value, _ := e.App(0).GetInfo("k"); string(value) == "good" {
					e.Partition(2)
				} else {
					e.At(e.Now()+100*time.Microsecond, cutOnceWritten)
				}
			}
			cutOnceWritten()
			e.put(0, "good", &gossip.WriteOptions{Version: time.Now(), Repair: true})
			e.take(0)
		}},
		{name: "repaired since", has: true, reads: "good", run: func(e stage) {
			e.put(1, "bad", asVersion(time.Now().Unix()+12*3600))
			e.take(1)
			e.rest()
			e.put(0, "good", &gossip.WriteOptions{Version: time.Now(), Repair: true})
			e.rest()
		}},

		// Limits.
		{name: "too large for the reader", reads: absent, run: func(e stage) {
			e.put(0, strings.Repeat("a", 20_000), nil)
			e.take(0)
			e.rest()
		}},
		{name: "reader is full", reads: absent, configure: fullFrom(2), run: func(e stage) {
			e.fill(100, 1, 0)
			e.rest()
			e.put(0, "a", nil)
			e.take(0)
			e.rest()
		}},
		{name: "reader was full", has: true, reads: "a", configure: fullFrom(2), run: func(e stage) {
			e.fill(100, 1, 3500*time.Millisecond)
			e.rest()
			e.put(0, "a", nil)
			e.take(0)
			e.RunFor(10 * time.Second)
		}},
		{name: "reader has given up on what it dropped", reads: absent, configure: fullFrom(1), run: func(e stage) {
			e.fill(100, 1, 8*time.Second)
			e.rest()
			e.put(0, "a", nil)
			e.take(0)
			e.rest()
			e.Partition(0)
			e.RunFor(time.Minute)
		}},
		{name: "reader is full, and its clock is ahead", reads: absent, configure: fullFrom(2), run: func(e stage) {
			e.fill(100, 1, 0)
			e.rest()
			e.put(0, "a", &gossip.WriteOptions{TTL: time.Minute})
			e.take(0)
			e.rest()
			e.skew(2, time.Hour)
		}},
		{name: "too large for a reader whose clock is ahead", reads: absent, run: func(e stage) {
			e.put(0, strings.Repeat("a", 20_000), &gossip.WriteOptions{TTL: time.Minute})
			e.take(0)
			e.rest()
			e.skew(2, time.Hour)
		}},
		{name: "behind a backlog", reads: absent, run: func(e stage) {
			e.Faults(fault.Fault{Kind: fault.HostRate, At: e.Now(), For: time.Hour, Nodes: []int{2}, Amount: 30e3})
			e.fill(200, 2000, 0)
			e.put(0, "a", nil)
			e.take(0)
			e.rest()
		}},

		// Restarts from disk.
		{name: "all restarted", has: true, reads: "a", run: func(e stage) { e.put(1, "a", nil); e.take(1); e.restart(0, 0, 1, 2) }},
		{name: "restored by a lower ID", has: true, reads: "a", run: func(e stage) { e.put(0, "a", nil); e.take(0); e.restart(0, 1, 2) }},
		{name: "version restored by a lower ID", has: true, reads: "a", run: func(e stage) {
			e.put(0, "a", asVersion(2))
			e.take(0)
			e.restart(0, 1, 2)
		}},
		{name: "deletion restored by a lower ID", has: true, reads: absent, run: func(e stage) {
			e.delete(0)
			e.take(0)
			e.restart(0, 1, 2)
		}},
		{name: "restored by a higher ID, then by its writer", has: true, reads: "a", run: func(e stage) {
			e.put(2, "a", nil)
			e.restart(0, 0)
			e.take(0)
			e.restart(0, 2)
		}},
		{name: "still only on the writer's disk", has: true, reads: "a", run: func(e stage) {
			e.put(2, "a", nil)
			e.take(2)
			e.rest()
			e.Partition(2)
			e.Crash(2)
			e.Start(2)
		}},
		{name: "older value restored", reads: "old", run: func(e stage) {
			e.put(0, "old", nil)
			e.rest()
			e.Partition(2)
			e.put(0, "a", nil)
			e.take(0)
			e.restart(0, 2)
		}},
		{name: "restored, then expired", has: true, reads: absent, run: func(e stage) {
			e.put(0, "a", &gossip.WriteOptions{TTL: 12 * time.Second})
			e.take(0)
			e.restart(0, 1, 2)
			e.RunFor(4 * time.Second)
		}},
		{name: "expired while all were down", has: true, reads: absent, run: func(e stage) {
			e.put(0, "a", &gossip.WriteOptions{TTL: 5 * time.Second})
			e.take(0)
			e.restart(5*time.Second, 1, 2)
		}},

		// Garbage collection.
		{name: "ephemeral entry collected", has: true, reads: absent, run: func(e stage) {
			e.put(0, "a", ephemeral)
			e.take(0)
			e.delete(0)
			e.RunFor(5 * time.Second)
			e.wantCollected()
		}},
		{name: "tombstone collected before the reader joined", has: true, reads: absent, run: func(e stage) {
			e.Crash(2)
			e.put(0, "a", ephemeral)
			e.delete(0)
			e.take(0)
			e.RunFor(5 * time.Second)
			e.At(e.Now()+300*time.Millisecond, e.Heal) // the wait begins first, and no change ends it
			e.Partition(2)
			e.Start(2)
		}},
		{name: "expired record collected", has: true, reads: absent, run: func(e stage) {
			e.put(0, "a", &gossip.WriteOptions{TTL: time.Second})
			e.take(0)
			e.RunFor(2 * stageTombstoneTTL)
			e.wantCollected()
		}},
		{name: "ordinary tombstone evicted", has: true, reads: absent, configure: withOneTombstone, run: func(e stage) {
			e.put(0, "a", nil)
			e.take(0)
			e.delete(0)
			e.RunFor(31 * stageTombstoneTTL)
			e.evict()
			e.wantCollected()
		}},
		{name: "collected, and the writer has left", has: true, reads: absent, run: func(e stage) {
			e.put(0, "a", ephemeral)
			e.take(0)
			_, err := e.App(0).Leave(e.Context())
			nodetest.Must(e.Sim, err)
			e.RunFor(5 * time.Second)
			e.wantCollected()
		}},
		{name: "written again after the collection", reads: absent, run: func(e stage) {
			e.put(0, "old", ephemeral)
			e.delete(0)
			e.RunFor(5 * time.Second)
			e.Partition(2)
			e.put(0, "a", ephemeral)
			e.take(0)
			e.wantCollected()
		}},
		{name: "writer unknown to the reader", reads: absent, run: func(e stage) {
			e.Partition(2)
			e.Crash(0)
			e.Start(0)
			e.rest()
			e.delete(0)
			e.take(0)
		}},
		{name: "deleted value has come back", reads: "old", configure: withOneTombstone, run: func(e stage) {
			e.put(0, "old", asVersion(2))
			e.rest()
			e.Crash(2)
			e.delete(0)
			e.take(0)
			e.RunFor(31 * stageTombstoneTTL)
			e.evict()
			e.Start(2)
			e.rest()
		}},

		// Clocks.
		{name: "writer's clock is ahead", has: true, reads: "a", run: func(e stage) { e.skew(0, time.Hour); e.put(0, "a", nil); e.take(0) }},
		{name: "reader's clock is ahead", reads: absent, run: func(e stage) {
			e.Partition(2)
			e.skew(2, time.Hour)
			e.put(0, "a", &gossip.WriteOptions{TTL: time.Minute})
			e.take(0)
		}},
		{name: "writer's clock is behind", reads: "old", run: func(e stage) {
			e.put(1, "old", nil)
			e.rest()
			e.Partition(0)
			e.skew(0, -time.Hour)
			e.put(0, "a", nil)
			e.take(0)
		}},

		// Dial-only nodes.
		{name: "dial-only writer", has: true, reads: "a", configure: dialOnly(1), run: func(e stage) { e.put(1, "a", nil); e.take(1) }},
		{name: "dial-only reader", has: true, reads: "a", configure: dialOnly(2), run: func(e stage) { e.put(0, "a", nil); e.take(0) }},
		{name: "dial-only reader, collected", has: true, reads: absent, configure: dialOnly(2), run: func(e stage) {
			e.put(0, "a", ephemeral)
			e.take(0)
			e.delete(0)
			e.RunFor(5 * time.Second)
			e.wantCollected()
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if i%8 != 0 {
				shortrun.Skip(t, "the short run takes a sample of the cases")
			}
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				e := &revisionStage{Sim: s, Cluster: gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *gossip.Gossip {
					cfg := h.Config()
					cfg.Interval = 0 // the default, which makes idle minutes cheap
					cfg.NodeID = []gossip.NodeID{9, 1, 2}[h.Index()]
					cfg.Store, cfg.KeepInfos, cfg.Timers.TombstoneTTL = h.Store(), []string{"k"}, stageTombstoneTTL
					if h.Index() == 2 {
						cfg.Limits.Value = 10_000
					}
					if tt.configure != nil {
						tt.configure(h.Index(), &cfg)
					}
					return nodetest.New(s, cfg)
				})}
				e.rest()
				tt.run(e)

				ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
				defer cancel()
				want := context.DeadlineExceeded
				if tt.has {
					want = nil
				}
				if err := e.App(2).WaitRevision(ctx, "k", e.revision); !errors.Is(err, want) {
					s.Errorf("WaitRevision = %v, want %v", err, want)
				}
				got, err := e.App(2).GetInfo("k")
				if err != nil {
					got = []byte(absent)
				}
				if string(got) != tt.reads {
					s.Errorf("the reader reads %.20q, want %q", got, tt.reads)
				}
			})
		})
	}
}

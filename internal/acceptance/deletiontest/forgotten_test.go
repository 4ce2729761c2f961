package deletiontest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// This file tests nodes whose stores still have a dead record that the rest of the cluster has forgotten.

const imported = "token:imported"

// oldVersion returns the options of a confirmed write whose version precedes every other write of a test.
func oldVersion() *gossip.WriteOptions {
	return &gossip.WriteOptions{Version: time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC), Stored: true}
}

func (p *pod) write(key string, opts *gossip.WriteOptions) {
	p.w.Helper()
	p.w.check(p.Put(context.Background(), key, []byte("v"), opts))
}

// putBallast writes so much that a few dead records cause no compaction, which would remove them from the stores.
func (p *pod) putBallast() {
	p.w.Helper()
	for i := range 20 {
		p.w.check(p.Put(context.Background(), fmt.Sprint("ballast:", i), []byte(strings.Repeat("x", 20_000)), nil))
	}
}

// importKey makes a versioned write of the imported key, which no record on p may block.
func (p *pod) importKey() {
	p.w.Helper()
	p.write(imported, oldVersion())
	if !p.has(imported) {
		p.w.Fatalf("%s has not accepted the versioned write", p.name)
	}
}

// A deadRecord is a way to end the imported key, and a way to make the running nodes forget that.
type deadRecord struct {
	name        string
	configure   func(*gossip.Config)
	end, forget func(*pod)
	isEvicted   bool
}

func deadRecords() []deadRecord {
	deleteKey := func(p *pod) {
		p.put(imported)
		p.delete(imported)
	}
	return []deadRecord{
		{
			name:      "expired",
			configure: func(c *gossip.Config) { c.Timers.TombstoneTTL = 4 * time.Minute },
			end:       func(p *pod) { p.write(imported, &gossip.WriteOptions{TTL: time.Minute}) },
			forget:    func(p *pod) { p.w.RunFor(6 * time.Minute) },
		},
		{
			name: "ephemeral",
			end: func(p *pod) {
				p.write(imported, &gossip.WriteOptions{Ephemeral: true})
				p.delete(imported)
			},
			forget: func(p *pod) { p.w.RunFor(2 * time.Minute) },
		},
		{name: "evicted", configure: smallBudget, end: deleteKey, forget: (*pod).overflow, isEvicted: true},
		{
			name:      "evicted for its bytes",
			configure: func(c *gossip.Config) { c.Limits.Bytes, c.Limits.Value = 1<<20, 32<<10 },
			end:       deleteKey,
			forget: func(p *pod) {
				for i := range 1200 {
					key := fmt.Sprintf("token:%0900d", i)
					p.put(key)
					p.delete(key)
					p.w.RunFor(10 * time.Millisecond)
				}
			},
			isEvicted: true,
		},
	}
}

func TestForgottenRecordSparesVersionedWrite(t *testing.T) {
	// In each history, the node "writer" makes the versioned write, and the store of the node "other" has the dead record.
	histories := []struct {
		name         string
		isUnrecorded bool // the store of the other node has no sign that the cluster has forgotten the record
		run          func(w *world, writer, other *pod, forget func(*pod))
	}{
		{name: "stop", run: func(w *world, writer, other *pod, forget func(*pod)) {
			forget(writer)
			w.stop(other)
			writer.importKey()
			w.start(other)
		}},
		{name: "crash", run: func(w *world, writer, other *pod, forget func(*pod)) {
			forget(writer)
			writer.put(valid) // the store learns of an eviction with its next write
			w.RunFor(3 * time.Second)
			w.crash(other)
			writer.importKey()
			w.start(other)
		}},
		{name: "crash of an idle node", isUnrecorded: true, run: func(w *world, writer, other *pod, forget func(*pod)) {
			forget(writer)
			w.crash(other)
			writer.importKey()
			w.start(other)
		}},
		{name: "long absence", isUnrecorded: true, run: func(w *world, writer, other *pod, forget func(*pod)) {
			w.stop(other)
			forget(writer)
			writer.importKey()
			w.start(other)
		}},
		{name: "return before the writer", isUnrecorded: true, run: func(w *world, writer, other *pod, forget func(*pod)) {
			w.stop(other)
			forget(writer)
			writer.importKey()
			w.stop(writer)
			w.start(other, writer)
		}},
		{name: "write after the return", isUnrecorded: true, run: func(w *world, writer, other *pod, forget func(*pod)) {
			w.stop(other)
			forget(writer)
			w.check(other.try())
			other.importKey()
		}},
	}
	for _, dead := range deadRecords() {
		for _, h := range histories {
			if dead.isEvicted && h.isUnrecorded {
				continue // the node cannot know of the eviction; see TestAbsentNodeStillHoldsItsTombstone
			}
			t.Run(dead.name+"/"+h.name, func(t *testing.T) {
				inWorld(t, dead.configure, func(w *world) {
					writer, other := w.pod("writer"), w.pod("other")
					w.start(writer, other)
					writer.putBallast()
					w.RunFor(time.Minute) // the deletions that follow a start are exposed
					dead.end(writer)
					w.RunFor(3 * time.Second)

					h.run(w, writer, other, dead.forget)
					w.RunFor(time.Minute)
					writer.wantServing(imported)
					other.wantServing(imported)
				})
			})
		}
	}
}

// An ordinary tombstone has no deadline, so a node that is down holds it, like a node that is cut off. The versioned write may be
// the deleted value, loaded again from an old file, so the tombstone must win.
func TestAbsentNodeStillHoldsItsTombstone(t *testing.T) {
	for _, absence := range []string{"down", "cut off"} {
		t.Run(absence, func(t *testing.T) {
			inWorld(t, nil, func(w *world) {
				writer, other := w.pod("writer"), w.pod("other")
				w.start(writer, other)
				writer.write(revoked, oldVersion())
				writer.delete(revoked)
				w.RunFor(3 * time.Second)
				if absence == "down" {
					w.stop(other)
				} else {
					w.isolate(other)
				}

				w.stop(writer)
				writer = w.pod("replacement") // like an eviction, an empty store leaves no tombstone
				writer.setup = (*grapevine.Node).Bootstrap
				w.start(writer)
				writer.write(revoked, oldVersion())
				writer.wantServing(revoked)

				w.hosts.Heal()
				if absence == "down" {
					w.start(other)
				}
				w.RunFor(time.Minute)
				w.wantDeleted(writer, other)
			})
		})
	}
}

// A clock that is far ahead makes a stored record look overdue. The record must still remove the values that it has replaced.
func TestOverdueRecordStillRemovesReplacedValue(t *testing.T) {
	for _, isVersioned := range []bool{false, true} {
		t.Run(fmt.Sprint("versioned=", isVersioned), func(t *testing.T) {
			inWorld(t, nil, func(w *world) {
				stale, deleter := w.pod("stale"), w.pod("deleter")
				const skew = 200 * time.Millisecond // too little to be corrected, so the value seems to outlive the tombstone
				stale.setSkew(skew)
				w.start(stale, deleter)
				opts := &gossip.WriteOptions{TTL: time.Hour}
				if isVersioned {
					opts.Version = time.Now().Add(skew)
				}
				stale.write(revoked, opts)
				w.stop(stale)
				deleter.write(revoked, &gossip.WriteOptions{Ephemeral: true})
				deleter.delete(revoked)
				w.stop(deleter)

				deleter.setSkew(7 * day)
				w.start(deleter, stale)
				w.wantDeleted(stale, deleter)
			})
		})
	}
}

// A store does not say which tombstones the last run has evicted, only when the newest of them was made. The older ones that the
// run still held must survive a restart with a lower limit on bytes.
func TestLowerByteLimitKeepsStoredTombstones(t *testing.T) {
	const tokens = 700
	token := func(i int) string { return fmt.Sprintf("token:%02000d", i) }
	for name, forget := range map[string]func(*pod){
		"after evictions of other keys": func(p *pod) {
			for i := range 3 * tokens {
				key := fmt.Sprint("job:", i)
				p.put(key)
				p.delete(key)
				p.w.RunFor(time.Millisecond)
			}
		},
		"after a retention has ended": func(p *pod) {
			p.write("lease", &gossip.WriteOptions{TTL: time.Minute})
			p.write("lease", &gossip.WriteOptions{TTL: time.Second})
			p.w.RunFor(2 * time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, shortTTL, func(w *world) {
				p, bytes := w.pod("a"), int64(64<<20)
				p.configure = func(c *gossip.Config) {
					c.Limits.Bytes, c.Limits.Key, c.Limits.Value, c.Limits.Tombstones = bytes, 2<<10, 32<<10, 3*tokens
				}
				w.start(p)
				w.RunFor(time.Minute) // the deletions that follow a start are exposed
				for i := range tokens {
					p.put(token(i))
					p.delete(token(i))
				}
				w.RunFor(time.Second)
				forget(p)
				w.RunFor(time.Minute)
				p.put(valid)
				w.stop(p)

				bytes = 1 << 20
				w.start(p)
				for i := range tokens {
					p.write(token(i), &gossip.WriteOptions{Version: time.Unix(1, 0)})
					if p.has(token(i)) {
						w.Fatalf("the deleted key %d has accepted a default value", i)
					}
				}
			})
		})
	}
}

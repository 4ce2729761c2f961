package store_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const day = 24 * store.AnnouncedTTL

// newPresenceStore returns a store whose budget holds two expired records and two withdrawals.
func newPresenceStore() *node {
	n := &node{store.New(day)}
	n.Budget = store.Budget{Lapsed: 2, Withdrawn: 2}
	return n
}

// announce stores the next write of the given node, made at the time now: an announcement, or else its withdrawal.
func (n *node) announce(now int64, id uint64, key string, state wire.State) *store.Origin {
	o := n.origin(id, 1)
	body := wire.Body{Node: id, Seq: o.Covered + 1, Stamp: wire.Stamp{Wall: now, Logical: store.AnnouncedMark}, TTL: store.AnnouncedTTL, State: state}
	if state == wire.Tombstone {
		body.Stamp.Logical, body.Keep = 0, store.AnnouncedTTL
	}
	rec := store.NewRecord(body.With(key, ""))
	rec.Incarnation, rec.Born = 1, now
	n.Put(n.Key(key), now, rec, o)
	n.Claim(now, o, o.Covered, body.Seq)
	n.Flush()
	return o
}

// TestLastWithdrawalOfOriginIsSpared checks that a returning peer can still learn of the origin's evicted withdrawals.
func TestLastWithdrawalOfOriginIsSpared(t *testing.T) {
	n := newPresenceStore()
	n.announce(1, 1, "a", wire.Tombstone)
	o := n.announce(2, 1, "b", wire.Tombstone)
	for i, key := range []string{"c", "d", "e", "f"} {
		n.announce(int64(3+i), 2, key, wire.Tombstone)
	}
	if !n.Counts(o.Index) || o.LostEnd() != 1 || n.Deletions() != 2 {
		t.Errorf("the origin is active: %t, with LostEnd %d and %d tombstones in all, want true, 1 and 2", n.Counts(o.Index), o.LostEnd(), n.Deletions())
	}
	n.expire(2 * store.AnnouncedTTL)
	if n.Len() != 0 {
		t.Errorf("%d records remain after their deadlines, want 0", n.Len())
	}
}

// TestEvictedEarlyExpiry evicts entries that have expired early. Only one of them had replaced another node's entry.
func TestEvictedEarlyExpiry(t *testing.T) {
	n := newPresenceStore()
	n.announce(1, 1, "shared", wire.Live)
	var o *store.Origin
	for i, key := range []string{"a", "shared", "b", "c", "d"} {
		o = n.announce(int64(2+i), 2, key, wire.Live)
		n.ExpireLive(10, n.Key(key))
	}
	if n.NumDead() != 2 || o.LostEnd() != 2 {
		t.Errorf("%d records remain, with LostEnd %d, want 2, and the shared key's sequence number 2", n.NumDead(), o.LostEnd())
	}
}

// TestEvictedEarlyExpiryByWriters checks for which histories of a key the eviction of an entry that has expired early
// counts as a lost end. Peers are told of such an end. In each history, node 1 has written the entry.
func TestEvictedEarlyExpiryByWriters(t *testing.T) {
	for _, tt := range []struct {
		name    string
		history func(n *node)
		want    uint64
	}{
		{name: "a later write of the only writer is known", want: 0, history: func(n *node) {
			o := n.announce(1, 1, "k", wire.Live)
			n.PutStandin(n.Key("k"), o, 2)
		}},
		{name: "the only writer has republished it", want: 0, history: func(n *node) {
			n.announce(1, 1, "k", wire.Live)
			n.Disown(n.Key("k"))
			n.announce(1, 1, "k", wire.Live)
		}},
		{name: "a later writer has lost and was dropped", want: 0, history: func(n *node) {
			n.announce(2, 1, "k", wire.Live)
			n.Drop(n.announce(1, 2, "k", wire.Live))
		}},
		{name: "the replaced writer was dropped", want: 1, history: func(n *node) {
			replaced := n.announce(1, 2, "k", wire.Live)
			n.announce(2, 1, "k", wire.Live)
			n.Drop(replaced)
		}},
		{name: "the replaced writer was dropped during a withdrawal", want: 1, history: func(n *node) {
			replaced := n.announce(1, 2, "k", wire.Live)
			n.announce(2, 1, "k", wire.Tombstone)
			n.Drop(replaced)
			n.announce(3, 1, "k", wire.Live)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := newPresenceStore()
			tt.history(n)
			n.ExpireLive(10, n.Key("k"))
			n.EvictKeys([]*store.Key{n.Key("k")})
			if n.WithdrawalsEvicted != tt.want {
				t.Errorf("WithdrawalsEvicted = %d, want %d", n.WithdrawalsEvicted, tt.want)
			}
		})
	}
}

// TestEarlyExpiryIsCollectedOnTime checks that digests stay equal on nodes that expire an entry at different times.
func TestEarlyExpiryIsCollectedOnTime(t *testing.T) {
	early, late := newPresenceStore(), newPresenceStore()
	early.announce(1, 1, "a", wire.Live)
	late.announce(1, 1, "a", wire.Live)
	early.ExpireLive(2, early.Key("a"))
	for now := int64(1); now < 2*day; now += store.AnnouncedTTL / 4 {
		for _, n := range []*node{early, late} {
			n.expire(now)
			n.Flush()
		}
		if early.Digest() != late.Digest() {
			t.Fatalf("the digests differ after %d ns", now)
		}
	}
	if early.Len() != 0 {
		t.Error("the record was never collected")
	}
}

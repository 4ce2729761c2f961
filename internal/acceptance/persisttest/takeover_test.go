package persisttest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// Package overlaptest has most tests of takeovers. These need access to the node.

// TestTakeoverAfterLeave checks that a node which cannot merge the other's entries still keeps them in the store, even in a rewrite.
func TestTakeoverAfterLeave(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		p := newPatient(t, net, settings{size: 100})
		_, stop := p.startOther()
		mustStop(t, stop)
		_, _ = p.g.Leave(t.Context()) // there is no peer to confirm it
		pass(2 * time.Minute)
		p.store.undo(func(int, change) bool { return true }) // calls for a rewrite
		pass(time.Hour)
		if missing, err := p.store.missing(p.want), p.g.Status().StoreError; len(missing) > 0 || err != nil {
			t.Errorf("the store lacks %v, and StoreError = %v; want all entries and nil", missing, err)
		}
	})
}

// TestTakeoverStoresNoSecondCopy lets the other process store more entries than the core merges in one step.
func TestTakeoverStoresNoSecondCopy(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		p := newPatient(t, net, settings{size: 100})
		other, stop := p.startOther()
		for i := range 3000 {
			key := fmt.Sprint("kept:other", i)
			p.want[key] = key
			nodetest.Must(t, other.Put(t.Context(), key, []byte(key), &gossip.WriteOptions{}))
		}
		mustStop(t, stop)
		before := p.store.usedWithout("")
		p.queue("kept:new")
		pass(time.Minute)
		p.wantAll()
		if after := p.store.usedWithout(""); after > before+1000 {
			t.Errorf("the takeover has grown the store from %d to %d bytes, want at most 1000 more", before, after)
		}
	})
}

// TestLateDiscoveryNeedsNoWait makes the first write long after the other process has gone, and after the last inspection.
func TestLateDiscoveryNeedsNoWait(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		p := newPatient(t, net, settings{size: 100})
		pass(35 * time.Minute)
		_, stop := p.startOther()
		mustStop(t, stop)
		pass(2 * time.Minute)
		p.write(p.g, "kept:new")
		p.wantAll()
	})
}

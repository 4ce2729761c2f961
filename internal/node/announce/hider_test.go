package announce

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Rule J4.
func TestEntriesAreHiddenWhileWriterHasFailed(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n2.announce("stays", "v")
	ends := n2.announce("ends", "v")
	n2.put("ordinary", "v")
	c.advance(settleTime)

	// A suspicion alone hides nothing.
	n2.cutOff()
	c.advance(2 * ping)
	wantValue(t, "stays", "v", n1)

	c.advance(detectionTime)
	wantValue(t, "stays", absent, n1)
	wantValue(t, "stays", "v", n2)
	wantValue(t, "ordinary", "v", n1)
	n1.wantHidden(2)
	rec := n1.core.Record("stays")
	if !n1.hider.IsGone(rec) {
		t.Error("IsGone = false for a hidden entry, want true")
	}
	if got := n1.hider.HeldUntil(n1.cfg.Jobs.Now().Mono); got < rec.Expires() {
		t.Errorf("HeldUntil = %d, want at least %d", got, rec.Expires())
	}

	// The entry returns without a write, and the withdrawn one does not return at all.
	n2.publisher.Withdraw(ends)
	n2.isCutOff = false
	c.advance(detectionTime)
	wantValue(t, "stays", "v", n1)
	if got, want := n1.seen["ends"], []string{"v", absent}; !slices.Equal(got, want) {
		t.Errorf("node 1 sees %q for the withdrawn key, want %q", got, want)
	}
	n1.wantHidden(0)
	n2.wantWrites(1)
}

// Rule J4.
func TestSweepWorksInBatches(t *testing.T) {
	const count = 3 * sweepWrites
	c, n1, n2, _ := newCluster(t)
	n2.announceMany(count)
	c.advance(settleTime)

	n2.crash()
	c.advance(detectionTime)
	n1.wantHidden(count)
	if got := slices.Max(n1.batches); got > sweepWrites {
		t.Errorf("the largest batch has %d changes, want at most %d", got, sweepWrites)
	}
	if n1.hider.IsSweeping() {
		t.Error("IsSweeping = true after the last batch, want false")
	}
}

// Rule J4.
func TestDialOnlyNodeHidesEntriesWithoutLink(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n1.hider.cfg.DialOnly = true
	n1.announce("own", "v")
	n2.announce("other", "v")
	c.advance(settleTime)
	setLink := func(hasLink bool, d time.Duration) {
		n1.hider.LinksChanged(hasLink, n1.cfg.Jobs.Now())
		c.advance(d)
	}

	setLink(false, cutOffPings*ping-1)
	setLink(true, detectionTime)
	if got, want := n1.seen["other"], []string{"v"}; !slices.Equal(got, want) {
		t.Errorf("node 1 sees %q during a short outage, want %q", got, want)
	}

	setLink(false, cutOffPings*ping)
	wantValue(t, "other", absent, n1)
	wantValue(t, "own", "v", n1)

	// A link that ends within resumeDelay shows nothing.
	setLink(true, resumeDelay-1)
	setLink(false, ping)
	wantValue(t, "other", absent, n1)

	setLink(true, resumeDelay)
	wantValue(t, "other", "v", n1)
}

// Rule J5.
func TestEntriesOfEndedRunAreFreed(t *testing.T) {
	for name, end := range map[string]func(*node){
		"restart": func(n *node) {
			n.crash()
			n.start(n.id)
		},
		"leave": func(n *node) { n.command(core.Command{Op: core.OpLeave}) },
	} {
		t.Run(name, func(t *testing.T) {
			c, n1, n2, _ := newCluster(t)
			n2.announce("k", "v")
			c.advance(settleTime)

			end(n2)
			c.advance(detectionTime)
			wantValue(t, "k", absent, n1)
			n1.wantHidden(0)
			if got := n1.core.Record("k").State; got != wire.Expired {
				t.Errorf("the record has the state %v, want %v", got, wire.Expired)
			}
		})
	}
}

// Rule J5.
func TestEntriesOutlastDeparture(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n2.announce("k", "v")
	c.advance(settleTime)

	n2.command(core.Command{Op: core.OpLeave})
	c.advance(handoverTime - 1)
	wantValue(t, "k", "v", n1)
	c.advance(handoverTime / 2)
	wantValue(t, "k", absent, n1)
	n1.wantHidden(0)
}

// Rule J5.
func TestDepartureShowsNoHiddenEntry(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n2.announce("k", "v")
	c.advance(settleTime)
	n2.cutOff()
	c.advance(detectionTime)

	n2.isCutOff = false
	n2.command(core.Command{Op: core.OpLeave})
	c.advance(detectionTime)
	if got, want := n1.seen["k"], []string{"v", absent}; !slices.Equal(got, want) {
		t.Errorf("node 1 sees %q, want %q", got, want)
	}
}

// Rule J5.
func TestEntryThatArrivesWithDepartureIsFreed(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n1.cutOff()
	n2.announce("k", "v")
	n2.command(core.Command{Op: core.OpLeave})
	c.advance(settleTime)

	n1.isCutOff = false
	for range detectionTime / settleTime {
		c.advance(settleTime)
		wantValue(t, "k", absent, n1)
	}
	if n1.core.Record("k") == nil {
		t.Error("node 1 has not received the entry")
	}
}

// Rule J5.
func TestRepublishedEntryIsFreed(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	wall := c.now.UnixNano()
	n2.command(core.Command{
		Op:    core.OpAdd,
		Key:   "k",
		Value: "v",
		TTL:   int64(TTL),
		Stamp: announcedStamp(wall, wall),
		Age:   int64(time.Minute),
	})

	c.advance(settleTime)
	for _, n := range []*node{n1, n2} {
		if got := n.seen["k"]; len(got) > 0 {
			t.Errorf("node %d sees %q, want nothing", n.id, got)
		}
		n.wantHidden(0)
		n.wantWrites(1)
	}
}

// Rule J5.
func TestEntriesOfForgottenMemberAreWithdrawn(t *testing.T) {
	c, n1, n2, n3 := newCluster(t)
	n2.announce("k", "v")
	c.advance(settleTime)
	n2.cutOff()
	c.advance(detectionTime)

	n1.delete(syskeys.Descriptor(2))
	c.advance(settleTime)
	n1.wantHidden(0)
	n3.wantHidden(0)

	// The member was alive after all, and restores its entry.
	n2.isCutOff = false
	c.advance(detectionTime)
	wantValue(t, "k", "v", n1, n2, n3)
}

// Rule J5.
func TestFinishDoesNotWaitForObjection(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n2.announce("k", "v")
	c.advance(settleTime)
	n2.crash()

	n1.delete(syskeys.Descriptor(2))
	c.advance(settleTime)
	n1.wantWrites(0)

	n1.hider.Finish()
	if got := n1.core.Record("k").State; got != wire.Tombstone {
		t.Errorf("the record has the state %v, want %v", got, wire.Tombstone)
	}
}

package announce

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// announceMany announces the keys "0" to count-1.
func (n *node) announceMany(count int) {
	for i := range count {
		n.announce(strconv.Itoa(i), "v")
	}
}

func TestKeyHasLatestOpenAnnouncement(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	first := n1.announce("k", "first")
	second := n1.announce("k", "second")
	third := n1.announce("k", "third")

	n1.publisher.Withdraw(second)
	n1.publisher.Withdraw(second)
	wantValue(t, "k", "third", n1)
	n1.publisher.Withdraw(third)
	wantValue(t, "k", "first", n1)

	// No other node has announced the key, so there is no handover.
	n1.publisher.Withdraw(first)
	c.advance(settleTime)
	wantValue(t, "k", absent, n1, n2)
}

func TestOwnWriteEndsAnnouncements(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	a := n1.announce("put", "announced")
	n1.announce("deleted", "announced")
	n1.put("put", "ordinary")
	n1.delete("deleted")
	n1.publisher.Withdraw(a)

	c.advance(detectionTime)
	wantValue(t, "put", "ordinary", n1, n2)
	wantValue(t, "deleted", absent, n1, n2)
}

func TestFinishDeletesOnlyOwnEntries(t *testing.T) {
	c, n1, n2, n3 := newCluster(t)
	n1.announce("own", "at 1")
	n1.announce("replaced", "at 1")
	c.advance(settleTime)
	n2.announce("replaced", "at 2")
	c.advance(settleTime)

	n1.publisher.Finish()
	c.advance(settleTime)
	wantValue(t, "own", absent, n3)
	wantValue(t, "replaced", "at 2", n3)
	n1.wantWrites(1)
}

// Rule J2.
func TestRefresh(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n1.announce("k", "v")
	wall := n1.wall("k")

	c.advance(TTL + time.Minute)
	wantValue(t, "k", "v", n1, n2)
	n1.wantWrites(2)
	if got := n2.wall("k") - wall; got != 2 {
		t.Errorf("two refreshes advance the timestamp by %d ns, want 2", got)
	}
	if got := At(n2.core.Record("k")); got != wall {
		t.Errorf("At = %d after two refreshes, want %d", got, wall)
	}
}

// Rule J2.
func TestRefreshesShareAWakeUp(t *testing.T) {
	c, n1, _, _ := newCluster(t)
	for _, key := range []string{"a", "b", "c", "d"} {
		n1.announce(key, "v")
		c.advance(time.Second)
	}

	c.advance(refreshInterval - 4*time.Second - time.Millisecond)
	n1.wantWrites(0)
	c.advance(time.Millisecond)
	n1.wantWrites(3)
	c.advance(3 * time.Second)
	n1.wantWrites(4)
}

func TestRefreshAllWritesInBatches(t *testing.T) {
	c, n1, _, _ := newCluster(t)
	n1.announceMany(refreshBatch + 1)

	n1.publisher.RefreshAll()
	c.advance(0)
	n1.wantWrites(refreshBatch)
	c.advance(refreshPause)
	n1.wantWrites(refreshBatch + 1)
}

// Rule J2.
func TestWithdrawalLosesToAnnouncementInFlight(t *testing.T) {
	c, n1, n2, n3 := newCluster(t)
	a := n1.announce("k", "at 1")
	c.advance(settleTime)

	n2.announce("k", "at 2")
	c.advance(latency / 2)
	n1.publisher.Withdraw(a)
	c.advance(settleTime)
	wantValue(t, "k", "at 2", n1, n2, n3)
	n2.wantWrites(0)
}

func TestRefusedWriteIsRetriedAndLoggedOnce(t *testing.T) {
	c, n1, _, _ := newCluster(t)
	n1.announce("k", "v")
	n1.isFull = true
	n1.publisher.RefreshAll()
	c.advance(retryInterval)
	n1.isFull = false
	c.advance(detectionTime)

	var got []bool
	for _, w := range n1.writes {
		got = append(got, w.isQuiet)
	}
	if want := []bool{false, true, true}; !slices.Equal(got, want) {
		t.Errorf("isQuiet of the writes = %v, want %v", got, want)
	}
}

// Rule J3.
func TestRestorationsAreSpacedOut(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n1.announce("k", "v")
	c.advance(settleTime)

	n2.delete("k")
	c.advance(settleTime)
	wantValue(t, "k", "v", n1, n2)

	n2.delete("k")
	c.advance(settleTime)
	wantValue(t, "k", absent, n1, n2)
	c.advance(restoreInterval)
	wantValue(t, "k", "v", n1, n2)
}

// Rule J3.
func TestOrdinaryEntryOfOtherNodeStays(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n1.announce("k", "announced")
	c.advance(settleTime)

	n2.put("k", "ordinary")
	c.advance(settleTime)
	n1.publisher.RefreshAll()
	c.advance(detectionTime)
	wantValue(t, "k", "ordinary", n1, n2)

	n2.delete("k")
	c.advance(settleTime)
	wantValue(t, "k", "announced", n1, n2)
}

// Rule J3.
func TestEntryHiddenOnArrivalIsNotReplacedImmediately(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n1.announce("k", "at 1")
	c.advance(settleTime)

	// Node 1 learns of the later announcement while it does not know the writer.
	n1.cfg.Records.Remove(syskeys.Descriptor(2))
	n2.announce("k", "at 2")
	c.advance(core.RefutePings * ping)
	n1.wantHidden(1)
	n1.wantWrites(0)

	c.advance(settleTime)
	if len(n1.writes) == 0 {
		t.Error("node 1 has not restored its announcement after the wait")
	}
}

// Rule J3.
func TestReleaseShared(t *testing.T) {
	c, n1, n2, n3 := newCluster(t)
	n1.announce("shared", "at 1")
	c.advance(settleTime)
	n2.announce("shared", "at 2")
	n2.announce("own", "at 2")
	c.advance(settleTime)

	done := make(chan struct{})
	n2.publisher.ReleaseShared(done)
	if isClosed(done) {
		t.Error("done is closed before node 1 has taken over the key")
	}
	c.advance(settleTime)
	if !isClosed(done) {
		t.Error("done is open after node 1 has taken over the key")
	}
	wantValue(t, "own", "at 2", n3)
	if got, want := n3.seen["shared"], []string{"at 1", "at 2", "at 1"}; !slices.Equal(got, want) {
		t.Errorf("node 3 sees %q, want %q", got, want)
	}
}

func TestReleaseSharedWorksInBatches(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n1.announceMany(refreshBatch + 1)
	c.advance(settleTime)
	n2.announceMany(refreshBatch + 1)
	c.advance(settleTime)

	n2.publisher.ReleaseShared(make(chan struct{}))
	n2.wantWrites(refreshBatch)
	c.advance(0)
	n2.wantWrites(refreshBatch + 1)
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestAnnouncementEndsHandover(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	first := n1.announce("k", "at 1")
	c.advance(settleTime)
	n2.announce("k", "at 2")
	c.advance(settleTime)
	n1.publisher.Withdraw(first)

	done := make(chan struct{})
	n2.publisher.ReleaseShared(done)
	n2.announce("k", "again")
	if !isClosed(done) {
		t.Error("done is open although no handover is in progress")
	}
	c.advance(detectionTime)
	wantValue(t, "k", "again", n1, n2)
}

// Rule J6.
func TestMissedWithdrawalsCauseRewrite(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	n1.announce("k", "at 1")
	c.advance(settleTime)
	n2.announce("k", "at 2")
	c.advance(settleTime)

	// Node 1 no longer trusts the later announcement, and node 2 restores it because it is still open.
	now := c.now.UnixNano()
	n1.publisher.NoteMissed()
	c.advance(settleTime)
	n1.wantWrites(1)
	if got := n1.writes[0].Stamp.Wall; got < now {
		t.Errorf("the write has the wall time %d, want at least %d", got, now)
	}
	wantValue(t, "k", "at 2", n1, n2)

	n1.publisher.NoteMissed()
	n1.publisher.NoteMissed()
	c.advance(recoveryInterval - time.Second)
	n1.wantWrites(1)
	c.advance(3 * recoveryInterval)
	n1.wantWrites(2)
}

// Rule J7.
func TestDoubtedAnnouncementIsReplaced(t *testing.T) {
	c, n1, n2, _ := newCluster(t)
	for _, key := range []string{"old", "new", "put"} {
		n1.announce(key, "at 1")
	}
	c.advance(settleTime)
	n2.announce("old", "at 2")
	c.advance(settleTime)
	resumedAt := n1.cfg.Jobs.Now().Mono
	n2.announce("new", "at 2")
	c.advance(settleTime)

	// Node 1 writes while an ordinary entry is in flight.
	n2.put("put", "ordinary")
	c.advance(latency / 2)
	n1.publisher.DoubtBefore(resumedAt)
	n1.publisher.RefreshAll()
	c.advance(0)
	wantValue(t, "old", "at 1", n1)
	wantValue(t, "new", "at 2", n1)

	c.advance(detectionTime)
	wantValue(t, "old", "at 2", n1, n2) // that announcement is still open after all
	wantValue(t, "put", "ordinary", n1, n2)
}

// Rule J6.
func TestDroppedWriteCausesRewrite(t *testing.T) {
	c, n1, _, _ := newCluster(t)
	n1.announce("k", "v")
	c.advance(settleTime)

	// The write of a live member matters once that member changes.
	now := c.now.UnixNano()
	n1.publisher.NoteDropped("k", 2, true)
	n1.publisher.NoteDropped("not announced", 2, true)
	n1.publisher.NoteMember(3)
	c.advance(detectionTime)
	n1.wantWrites(0)
	n1.publisher.NoteMember(2)
	c.advance(0)
	n1.wantWrites(1)
	if got := n1.wall("k"); got <= now {
		t.Errorf("the write has the wall time %d, want more than %d", got, now)
	}

	// Any other node first gets time to turn out to be alive.
	n1.publisher.NoteDropped("k", 9, false)
	c.advance(core.RefutePings*ping - 1)
	n1.wantWrites(1)
	c.advance(1)
	n1.wantWrites(2)
}

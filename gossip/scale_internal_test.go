package gossip

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// inBubble calls f with a running node that has no peers.
func inBubble(t *testing.T, f func(*testing.T, *Gossip)) {
	synctest.Test(t, func(t *testing.T) {
		g, err := New(Config{NodeID: 1, Transport: memnet.New(nil, nil).Listen("a")})
		if err != nil {
			t.Fatal(err)
		}
		defer g.Start(t.Context())()
		if err := g.WaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		f(t, g)
	})
}

// TestSyncSkipsIdleConsumers checks that a Sync call visits only the callbacks that have had events, and still waits for those.
func TestSyncSkipsIdleConsumers(t *testing.T) {
	inBubble(t, func(t *testing.T, g *Gossip) {
		proceed := make(chan struct{})
		for i := range 100 {
			if _, err := g.RegisterCallback(fmt.Sprintf("^room:%d$", i), func(string, []byte) { <-proceed }); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if err := g.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := g.Put(t.Context(), "room:7", nil, nil); err != nil {
			t.Fatal(err)
		}
		synced := make(chan error, 1)
		go func() { synced <- g.Sync(t.Context()) }()
		synctest.Wait()
		if n := queryLoop(g, "", func(l *loop) int { return l.subscriptions.Unsettled() }); n != 1 || len(synced) != 0 {
			t.Errorf("Sync visits %d callbacks and has returned %d times, want it to wait for one", n, len(synced))
		}
		close(proceed)
		if err := <-synced; err != nil {
			t.Error(err)
		}
	})
}

// TestRevisionSweepIsBounded blocks more waits than one sweep checks. Every wait must still get its turn.
func TestRevisionSweepIsBounded(t *testing.T) {
	inBubble(t, func(t *testing.T, g *Gossip) {
		const waits = 2*sweepWaits + 10
		queryLoop(g, "", func(l *loop) bool {
			for i := range waits {
				body := wire.Body{Node: 2, Seq: 1, Stamp: wire.Stamp{Wall: 1}}.With(fmt.Sprint("k", i), "")
				w := &revisionWait{key: body.Key(), want: core.NewRecord(body), done: make(chan struct{}), index: -1}
				l.addRevisionWait(w)
				if i >= sweepWaits {
					g.records.Set(w.want) // without a change, so that only a sweep notices
				}
			}
			for i, want := range []int{waits, waits - sweepWaits, sweepWaits} {
				l.sweepRevisionWaits()
				if len(l.revisions.byKey) != want {
					t.Errorf("%d waits remain after sweep %d, want %d", len(l.revisions.byKey), i+1, want)
				}
			}
			return true
		})
	})
}

// TestUsageFindsLargePrefixAmongMany hides a few large entries among ten times as many prefixes as a scan can count.
func TestUsageFindsLargePrefixAmongMany(t *testing.T) {
	inBubble(t, func(t *testing.T, g *Gossip) {
		want := map[string]PrefixUsage{}
		add := func(key, prefix string, size int) {
			g.records.Set(core.NewRecord(wire.Body{Node: 1, Seq: 1}.With(key, string(make([]byte, size)))))
			want[prefix] = PrefixUsage{prefix, want[prefix].Infos + 1, want[prefix].Bytes + int64(len(key)+size+EntryOverhead)}
		}
		for i := range 10 * maxPrefixes {
			add(fmt.Sprint("session-", i), "", 0)
		}
		for i := range 2 * (usageRows - 1) {
			prefix := fmt.Sprintf("report%d:", i/2)
			add(fmt.Sprint(prefix, i), prefix, 10_000)
		}
		got := g.Usage().Prefixes
		if len(got) != usageRows || got[0].Prefix != "" {
			t.Fatalf("Usage().Prefixes = %v, want the small prefixes together, and then the reports", got)
		}
		for _, p := range got[1:] {
			if p != want[p.Prefix] {
				t.Errorf("Usage() lists %+v, want %+v", p, want[p.Prefix])
			}
		}
	})
}

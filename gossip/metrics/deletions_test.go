package metrics_test

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/metrics"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestTombstoneRetention checks that the first eviction shortens the retention, and that no label shows a part of a key.
func TestTombstoneRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: func(c *gossip.Config) { c.Limits.Tombstones = 12 }})
		c := metrics.New(n.Gossip, nil)
		deleteJobs := func(from, to int) {
			for i := from; i < to; i++ {
				key, old := fmt.Sprint("job:", i), &gossip.WriteOptions{Version: time.Unix(1, 0)} // an absent node may hold the key
				if err := errors.Join(n.Put(t.Context(), key, nil, old), n.Delete(t.Context(), key, nil)); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Sleep(time.Minute)
		}
		const retention = "grapevine_tombstone_retention_seconds"
		full := math.Inf(1)
		deleteJobs(0, 50)
		expect(t, c, map[string]float64{retention: full})
		deleteJobs(50, 90)
		expect(t, c, map[string]float64{retention: full, "grapevine_tombstones_evicted_total": 0})
		deleteJobs(90, 106)
		expect(t, c, map[string]float64{retention: 180, "grapevine_tombstones_evicted_total": 10})
	})
}

func TestVersionsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := gossiptest.NewNode(t, nil)
		if err := n.Put(t.Context(), "k", nil, &gossip.WriteOptions{Version: time.Now().Add(time.Hour)}); err != nil {
			t.Fatal(err)
		}
		if err := n.Put(t.Context(), "k", nil, &gossip.WriteOptions{Version: time.Now()}); !errors.Is(err, gossip.ErrOldVersion) {
			t.Fatalf("Put of an older version = %v, want ErrOldVersion", err)
		}
		expect(t, metrics.New(n.Gossip, nil), map[string]float64{"grapevine_versions_blocked_total": 1})
	})
}

// TestWithdrawalRetention checks that evicted withdrawals shorten their own retention, and do not count as evicted
// tombstones, which have an alert.
func TestWithdrawalRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: func(c *gossip.Config) { c.Limits.Tombstones = 100 }})
		c := metrics.New(n.Gossip, nil)
		const evicted, retention = "grapevine_withdrawals_evicted_total", "grapevine_withdrawal_retention_seconds"
		expect(t, c, map[string]float64{evicted: 0, retention: 3600})
		for i := range 1000 {
			withdraw, err := n.Announce(t.Context(), fmt.Sprint("online:", i), nil)
			if err != nil {
				t.Fatal(err)
			}
			withdraw()
		}
		synctest.Sleep(time.Minute)
		want := n.Stats().WithdrawalsEvicted
		if want == 0 {
			t.Fatal("the node has evicted no withdrawal")
		}
		expect(t, c, map[string]float64{evicted: float64(want), retention: 60, "grapevine_tombstones_evicted_total": 0})
	})
}

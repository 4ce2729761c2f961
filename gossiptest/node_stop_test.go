package gossiptest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

// TestStopWithFrozenClock checks that nodes stop promptly while the clock is not advancing, even though their peers
// cannot respond.
func TestStopWithFrozenClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := gossiptest.NewClock(time.Time{})
		opts := &gossiptest.NodeOptions{Network: memnet.New(clk, nil)}
		nodes := []*gossiptest.Node{gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts)}
		if err := nodes[1].AddInfo("hello", nil, time.Minute); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		began := time.Now()
		for _, n := range nodes {
			if err := n.Stop(); err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(began); took > 200*time.Millisecond {
			t.Errorf("three nodes took %v to stop, want 200ms at most", took)
		}
	})
}

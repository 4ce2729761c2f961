package durabilitytest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// The tests in this file check what Put and Delete acknowledge.

// tryPut calls Put on node i with a timeout of an hour.
func (c *cluster) tryPut(i int, key, value string, opts *gossip.WriteOptions) error {
	ctx, cancel := context.WithTimeout(c.Context(), hour)
	defer cancel()
	return c.App(i).Put(ctx, key, []byte(value), opts)
}

func (c *cluster) wantError(call string, got, want error) {
	if !errors.Is(got, want) {
		c.Errorf("%s = %v, want %v", call, got, want)
	}
}

// fill writes new keys on node i until the node refuses one.
func (c *cluster) fill(i int) {
	for n := range 1000 {
		err := c.tryPut(i, fmt.Sprint("filler:", n), "v", nil)
		if errors.Is(err, gossip.ErrLimit) {
			c.RunFor(hour)
			return
		}
		c.must(err)
	}
	c.Fatalf("n%d accepted 1000 keys, want ErrLimit", i)
}

func TestStoredWriteSurvivesCrash(t *testing.T) {
	run(t, 1, func(c *cluster) {
		crash := func() {
			c.Crash(0)
			c.start(0)
			c.must(c.App(0).WaitRestored(c.Context()))
		}
		stored := &gossip.WriteOptions{Stored: true}
		c.must(c.tryPut(0, "config:k", "v", stored))
		crash()
		c.want("config:k", "v")
		c.must(c.App(0).Delete(c.Context(), "config:k", stored))
		crash()
		c.want("config:k", absent)
	})
}

func TestStoredRequiresKeptKey(t *testing.T) {
	run(t, 1, func(c *cluster) {
		stored := &gossip.WriteOptions{Stored: true}
		c.must(c.tryPut(0, "volatile", "old", nil))
		c.wantError("Put", c.tryPut(0, "volatile", "new", stored), gossip.ErrConfig)
		c.wantError("Delete", c.App(0).Delete(c.Context(), "volatile", stored), gossip.ErrConfig)
		c.RunFor(hour)
		c.want("volatile", "old")
	})
}

// The writer crashes the instant that the call returns, and no time passes before the check.
func TestReplicasHoldWriteOnReturn(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.must(c.tryPut(0, "k", "v", &gossip.WriteOptions{Replicas: 2}))
		c.Crash(0)
		c.want("k", "v")
		c.RunFor(hour)
		c.must(c.App(1).Delete(c.Context(), "k", &gossip.WriteOptions{Replicas: 1}))
		c.Crash(1)
		c.want("k", absent)
	})
}

func TestTooFewPeers(t *testing.T) {
	run(t, 2, func(c *cluster) {
		two := &gossip.WriteOptions{Replicas: 2}
		c.wantError("Put", c.tryPut(0, "k", "v", two), gossip.ErrTooFewPeers)
		c.RunFor(hour)
		c.want("k", "v") // the error does not undo the write
		c.wantError("Delete", c.App(0).Delete(c.Context(), "k", two), gossip.ErrTooFewPeers)
		c.RunFor(hour)
		c.want("k", absent)
	})
}

// The writer has not noticed the partition when it writes.
func TestUnreachablePeerIsNoReplica(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.partition(2*hour, 1)
		err := c.tryPut(0, "k", "v", &gossip.WriteOptions{Replicas: 1})
		if !errors.Is(err, gossip.ErrTooFewPeers) && !errors.Is(err, context.DeadlineExceeded) {
			c.Errorf("Put = %v, want ErrTooFewPeers or a timeout", err)
		}
		c.heal()
		c.want("k", "v")
	})
}

func TestFullPeerIsNoReplica(t *testing.T) {
	run(t, 2, func(c *cluster) {
		for n := range 100 {
			c.must(c.tryPut(0, fmt.Sprint("filler:", n), "v", nil))
		}
		c.RunFor(hour)
		err := c.tryPut(0, "k", "v", &gossip.WriteOptions{Replicas: 1})
		c.wantError("Put", err, context.DeadlineExceeded)
		if got := c.get(1, "k"); got != absent {
			c.Errorf("GetInfo on the full peer = %q, want no value", got)
		}
	}, func(i int, cfg *gossip.Config) {
		if i == 1 {
			cfg.Limits.Infos = 20
		}
	})
}

// One writer fills all nodes to capacity. A write on another node must then fail with an error instead of being
// lost silently.
func TestPutReportsRefusal(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.put(1, "config:old", "v")
		c.fill(2)
		for _, opts := range []*gossip.WriteOptions{nil, {Stored: true}, {Replicas: 1}, {Version: time.Now()}} {
			c.wantError(fmt.Sprintf("Put with %+v", opts), c.tryPut(1, "config:new", "v", opts), gossip.ErrLimit)
		}
		c.RunFor(hour)
		c.want("config:new", absent)

		all := &gossip.WriteOptions{Stored: true, Replicas: 2}
		c.must(c.tryPut(1, "config:old", "updated", all))
		c.want("config:old", "updated")
		for n := range 10 {
			c.must(c.App(1).Delete(c.Context(), fmt.Sprint("filler:", n), nil))
		}
		c.must(c.tryPut(1, "config:new", "v", all))
		c.want("config:new", "v")
	}, withLimits(gossip.Limits{Infos: 50}))
}

func TestLosingToNewerVersionIsNoError(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.put(1, "config:k", "v")
		c.RunFor(hour)
		old := &gossip.WriteOptions{Version: time.Unix(1, 0), Stored: true, Replicas: 1}
		c.must(c.tryPut(0, "config:k", "default", old))
		c.must(c.App(0).Delete(c.Context(), "config:k", old))
		c.RunFor(hour)
		c.want("config:k", "v")
	})
}

func TestPutWithTTL(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.must(c.tryPut(0, "config:k", "v", &gossip.WriteOptions{TTL: hour, Stored: true, Replicas: 1}))
		c.want("config:k", "v")
		c.RunFor(2 * hour)
		c.want("config:k", absent)
	})
}

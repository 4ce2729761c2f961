package infodb_test

import (
	"context"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// maxLag is how far a replica may be behind.
const maxLag = 10 * time.Second

// TestFailover repeats random histories of one node, with a failover before each call of the store in turn. The replica has missed the last
// ten seconds, or only their calls of Put, or a random part of their calls. The node goes on without an error from the store, and a crash
// at any later call must lose no entry that is older than the lag. If the node survives, it must store all entries again.
//
// It plays one history for each 400 of TestModel.
func TestFailover(t *testing.T) {
	count, first := histories(t)
	tally := make(map[string]int)
	for seed := first; seed < first+max(count/400, 1); seed++ {
		for at, isReached := 0, true; isReached; at += shortrun.Size(1, 9) {
			c := &cluster{history: newHistory(seed, tally), failsAt: at, replicaRand: rand.New(rand.NewPCG(seed, uint64(at)))}
			if c.play(); c.err != nil {
				t.Fatalf("GRAPEVINE_HISTORIES=1,%d: failover before call %d: %v", seed, at, c.err)
			}
			isReached = c.calls > at
		}
	}
	t.Log(tally)
	if tally["failovers"] == 0 || tally["reports of a loss"] == 0 || tally["deletions within the lag"] == 0 {
		t.Error("the histories do not reach the cases that matter")
	}
}

// A cluster is a store with a replica.
type cluster struct {
	*history
	replicaRand *rand.Rand
	failsAt     int // the number of the call that the failover precedes
	calls       int
	failedAt    time.Duration
	journal     []change // until the failover
}

// A change is a Delete if its value is nil.
type change struct {
	at    time.Duration
	key   string
	value []byte
}

func (c *cluster) hasFailed() bool { return c.calls > c.failsAt }

func (c *cluster) play() {
	var p *process
	for step, since := 0, 0; step < 28 && since < 4 && c.err == nil; step++ {
		if p == nil || c.chance(8) {
			if p = c.start(c); p == nil {
				c.violate("the node cannot start")
				return
			}
			p.mayForget = func(string) bool { return true }
		}
		p.change(1 + c.r.IntN([]int{3, 3, 12}[c.r.IntN(3)]))
		_ = p.store(c.chance(20)) // it fails if it finds the loss
		c.elapsed += []time.Duration{0, time.Second, 3 * time.Second, 30 * time.Second}[c.r.IntN(4)]
		if c.hasFailed() {
			since++
		}
	}
	if !c.hasFailed() {
		return
	}
	c.elapsed += time.Minute
	_ = p.continueRewrite(func() bool { return true }) // its steps are no write, and fail if they read a lost segment
	if p.store(false) != nil {
		if err := p.store(false); err != nil {
			c.violate("the node does not recover: %v", err)
		}
	}
	found := c.restart(c.rows)
	if got, want := valuesOf(found.Records), valuesOf(sortedRecords(p.memory)); !maps.Equal(got, want) || len(found.Damaged) > 0 {
		c.violate("after the recovery, the store has %v and the damage %v, want %v", got, found.Damaged, want)
	}
}

// call counts a call, and fails over if that is due.
func (c *cluster) call() {
	c.elapsed += 20 * time.Millisecond
	if c.calls++; c.calls != c.failsAt+1 {
		return
	}
	c.tally["failovers"]++
	c.failedAt = c.elapsed
	c.record(0, "failover", "", nil)
	replicas := [...]rows{{}, {}, {}}
	lag := time.Duration(c.replicaRand.Int64N(int64(maxLag)))
	for _, ch := range c.journal {
		isOld := ch.at < c.elapsed-maxLag
		if !isOld && ch.value == nil {
			c.tally["deletions within the lag"]++
		}
		for i, isApplied := range [...]bool{ch.at < c.elapsed-lag, isOld || ch.value == nil, isOld || c.replicaRand.IntN(2) == 0} {
			if isApplied && ch.value == nil {
				delete(replicas[i], ch.key)
			} else if isApplied {
				replicas[i][ch.key] = ch.value
			}
		}
	}
	for _, c.rows = range replicas {
		c.audit()
	}
	c.rows = replicas[c.replicaRand.IntN(len(replicas))]
}

func (c *cluster) audit() {
	c.judge("a start on the replica", c.restart(c.rows).Records, c.failedAt-maxLag-1)
}

func (c *cluster) change(method, key string, value []byte) {
	c.record(c.starts, method, key, value)
	c.journal = append(c.journal, change{c.elapsed, key, value})
	if c.hasFailed() {
		c.audit()
	}
}

func (c *cluster) Get(ctx context.Context, key string) ([]byte, error) {
	c.call()
	return c.rows.Get(ctx, key)
}

func (c *cluster) List(ctx context.Context, prefix string) ([]string, error) {
	c.call()
	return c.rows.List(ctx, prefix)
}

func (c *cluster) Put(_ context.Context, key string, value []byte) error {
	c.call()
	c.rows[key] = value
	c.change("Put", key, value)
	return nil
}

func (c *cluster) Delete(_ context.Context, key string) error {
	c.call()
	delete(c.rows, key)
	c.change("Delete", key, nil)
	return nil
}

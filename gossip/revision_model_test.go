package gossip_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

const revisionNodes = 5

func revisionSeeds() int {
	if testing.Short() {
		return 1
	}
	return 3
}

// afterRevision calls check, on a goroutine of wg, if reader reaches the revision within two seconds.
func afterRevision(s *gossiptest.Sim, wg *sync.WaitGroup, reader *gossip.Gossip, key, revision string, check func()) {
	wg.Go(func() {
		ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
		defer cancel()
		err := reader.WaitRevision(ctx, key, revision)
		s.Sometimes("a wait fails", err != nil || testing.Short())
		if err == nil {
			check()
		}
	})
	s.RunFor(0)
}

// wantRevisionsEverywhere checks that, once the faults are over, every node reaches every node's revision of key.
func wantRevisionsEverywhere(s *gossiptest.Sim, c *gossiptest.Cluster[*gossip.Gossip], key string) {
	ctx, cancel := context.WithTimeout(s.Context(), time.Second)
	defer cancel()
	for from := range c.Len() {
		revision, err := c.App(from).Revision(ctx, key)
		for to := 0; err == nil && to < c.Len(); to++ {
			if err := c.App(to).WaitRevision(ctx, key, revision); err != nil {
				s.Errorf("revision of node %d on node %d: %v", from, to, err)
			}
		}
	}
}

// TestRevisionsWithOneWriter writes, deletes and reads on random nodes under faults. Each key has one writer, whose
// operations are numbered, so a read shows whether it is older than the awaited operation.
func TestRevisionsWithOneWriter(t *testing.T) {
	gossiptest.RunSeeds(t, revisionSeeds(), func(s *gossiptest.Sim) {
		c := nodetest.NewCluster(s, revisionNodes, func(cfg *gossip.Config) { cfg.Interval, cfg.KeepInfos = 0, []string{"k"} })
		s.RunFor(3 * time.Second)
		s.Chaos(fault.Chaos{Kinds: []fault.Kind{fault.Partition, fault.OneWay, fault.Loss, fault.Slow, fault.Crash, fault.Wipe}})
		var (
			wg           sync.WaitGroup
			mu           sync.Mutex // guards lastDeletion
			lastDeletion [revisionNodes]int
		)
		for op, rng := 1, s.Rand(); op <= 100; op++ {
			s.RunFor(time.Duration(1+rng.IntN(400)) * time.Millisecond)
			from, to, isDeletion := rng.IntN(revisionNodes), rng.IntN(revisionNodes), rng.IntN(4) == 0
			opts := &gossip.WriteOptions{NoWait: rng.IntN(2) == 0}
			if from == to || !c.Up(from) || !c.Up(to) {
				continue
			}
			writer, reader, key := c.App(from), c.App(to), fmt.Sprint("k", from)
			var err error
			if isDeletion {
				mu.Lock()
				lastDeletion[from] = op
				mu.Unlock()
				err = writer.Delete(s.Context(), key, opts)
			} else {
				err = writer.Put(s.Context(), key, []byte(strconv.Itoa(op)), opts)
			}
			revision, revisionErr := writer.Revision(s.Context(), key)
			if err != nil || revisionErr != nil { // the writer has crashed
				continue
			}
			isStale := func() bool {
				mu.Lock()
				defer mu.Unlock()
				value, err := reader.GetInfo(key)
				n, _ := strconv.Atoi(string(value))
				return err == nil && n < op || err != nil && lastDeletion[from] < op
			}
			wasStale := isStale()
			afterRevision(s, &wg, reader, key, revision, func() {
				s.Sometimes("a wait prevents a stale read", wasStale)
				if isStale() {
					s.Errorf("node %d reads a value of %s from before operation %d", to, key, op)
				}
			})
		}
		s.Quiet()
		s.RunFor(15 * time.Second)
		wg.Wait()
		for i := range revisionNodes {
			wantRevisionsEverywhere(s, c, fmt.Sprint("k", i))
		}
	})
}

// TestRevisionsWithRivals lets all nodes write distinct values to the same keys, with skewed clocks, at the same instants
// and with the same versions. The test knows no rule for conflicts. Instead, it observes which values replace which: a read
// after a wait is stale if any node ever goes from the value that was read to the awaited one.
func TestRevisionsWithRivals(t *testing.T) {
	gossiptest.RunSeeds(t, revisionSeeds(), func(s *gossiptest.Sim) {
		type read struct{ awaited, got string }
		var (
			wg        sync.WaitGroup
			mu        sync.Mutex  // guards the variables below
			histories []*[]string // the values that each run of a node has held, in order
			reads     []read
		)
		c := gossiptest.NewCluster(s, revisionNodes, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := nodetest.ConfigWithStore(h)
			cfg.Interval = 0
			return nodetest.New(s, cfg)
		})
		byNode := map[*gossip.Gossip]*[]string{}
		observe := func(g *gossip.Gossip, key string) string {
			mu.Lock()
			defer mu.Unlock()
			if byNode[g] == nil {
				byNode[g] = new([]string)
				histories = append(histories, byNode[g])
			}
			value, _ := g.GetInfo(key)
			if h := byNode[g]; !slices.Contains(*h, string(value)) {
				*h = append(*h, string(value))
			}
			return string(value)
		}
		s.RunFor(3 * time.Second)
		s.Chaos(fault.Chaos{Kinds: []fault.Kind{fault.Partition, fault.OneWay, fault.Slow, fault.Clock, fault.Wipe}})
		for op, rng := 1, s.Rand(); op <= 150; op++ {
			s.RunFor(time.Duration(rng.IntN(2)*rng.IntN(600)) * time.Millisecond)
			from, to, key, opts := rng.IntN(revisionNodes), rng.IntN(revisionNodes), "plain", new(gossip.WriteOptions)
			if rng.IntN(2) == 0 {
				key, opts.Version = "versioned", time.Unix(int64(1+op/10+rng.IntN(2)), 0)
			}
			if !c.Up(from) || !c.Up(to) {
				continue
			}
			writer, reader := c.App(from), c.App(to)
			err := writer.Put(s.Context(), key, []byte(strconv.Itoa(op)), opts)
			awaited := observe(writer, key)
			revision, revisionErr := writer.Revision(s.Context(), key)
			if err != nil || revisionErr != nil || observe(writer, key) != awaited {
				continue
			}
			observe(reader, key)
			afterRevision(s, &wg, reader, key, revision, func() {
				got := observe(reader, key)
				mu.Lock()
				defer mu.Unlock()
				reads = append(reads, read{awaited, got})
			})
			for i := range revisionNodes {
				observe(c.App(i), key)
			}
		}
		s.Quiet()
		s.RunFor(15 * time.Second)
		wg.Wait()
		for _, r := range reads {
			s.Sometimes("a newer write ends a wait", r.got != r.awaited || testing.Short())
			for _, h := range histories {
				if at := slices.Index(*h, r.got); r.got == "" || at >= 0 && at < slices.Index(*h, r.awaited) {
					s.Fatalf("after waiting for the value %q, a node read %q, which that value replaces", r.awaited, r.got)
				}
			}
		}
		wantRevisionsEverywhere(s, c, "plain")
		wantRevisionsEverywhere(s, c, "versioned")
	})
}

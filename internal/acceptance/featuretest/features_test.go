package featuretest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A transcript lists what the goroutines of a run have observed.
type transcript struct {
	mu    sync.Mutex
	lines []string
}

func (t *transcript) add(line string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lines = append(t.lines, line)
}

func (t *transcript) all() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.lines)
}

// TestEverythingIsReproducible runs all features under all faults, and runs every seed twice. It asserts nothing about the
// results, except that both runs get the same ones at the same times.
func TestEverythingIsReproducible(t *testing.T) {
	if os.Getenv("GOSSIPTEST_CHECK") == "" {
		t.Setenv("GOSSIPTEST_CHECK", "all")
	}
	seeds, length, rounds := shortrun.Size(12, 1), shortrun.Size(8*time.Second, 2*time.Second), shortrun.Size(2, 1)
	// A power loss differs from Silence only in the files of Host.Dir, which needs the runtime overlay.
	kinds := slices.DeleteFunc(fault.Kinds(), func(k fault.Kind) bool { return k == fault.PowerLoss })
	var lastSeed uint64
	var last []string
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		seen, r := new(transcript), s.Rand()
		var db *gossiptest.Database
		if s.Seed()%4 == 2 {
			db = new(gossiptest.Database)
		}
		c := gossiptest.NewCluster(s, hosts, func(h *gossiptest.Host) *app { return newApp(h, db, seen) })
		s.Chaos(fault.Chaos{Profile: fault.Realistic, Kinds: kinds, Within: length})
		plan := slices.Concat(slices.Repeat(operations, rounds), disruptions[r.IntN(len(disruptions)):][:1])
		for i, operation := range plan {
			host, other, seed := r.IntN(hosts), r.IntN(hosts), r.Uint64()
			// Half of the operations are repeated a moment later, so that identical calls wait together. No two calls
			// begin or time out at the same instant, which would be a race in the test.
			at := s.Now() + time.Duration(r.Int64N(int64(length)))
			for twin := range 1 + r.IntN(2) {
				s.At(at+time.Duration(twin)*time.Microsecond, func() {
					a := c.App(host)
					if !c.Up(host) || a.Node == nil {
						return
					}
					ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
					defer cancel()
					req := request{app: a, ctx: ctx, rand: rand.New(rand.NewPCG(seed, 0)), other: a}
					if c.Up(other) {
						req.other = c.App(other)
					}
					a.observe(fmt.Sprint("operation ", i, "/", twin), operation(req)...)
				})
			}
		}
		s.RunFor(length + 3*time.Second)
		s.Sometimes("the first node runs", c.App(0).Node != nil)
		s.Quiet()

		// The kit tolerates a difference if several goroutines wrote to a node in one step, because a test may cause
		// that. Here only the library could, by waking them together.
		lines := seen.all()
		for i := 0; s.Seed() == lastSeed && i < max(len(lines), len(last)); i++ {
			if i == len(lines) || i == len(last) || lines[i] != last[i] {
				t.Errorf("seed %d: the transcripts differ:\n%.300s\n%.300s", s.Seed(), last[i:min(i+2, len(last))], lines[i:min(i+2, len(lines))])
				break
			}
		}
		lastSeed, last = s.Seed(), lines
	})
}

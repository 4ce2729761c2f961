package livestest

// This file checks what a restart from a disk costs, and what it reports meanwhile.

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// Every third disk also has an entry of its own, which no node may become ready without.
func TestRestartOfAllSendsFewCopies(t *testing.T) {
	const keys = 1200
	size := shortrun.FullSize(60, 20, 8)
	gossiptest.RunSeeds(t, shortrun.FullSize(5, 1, 1), func(s *gossiptest.Sim) {
		f := newFleet(s, size, fixed)
		f.setLatency(ms)
		f.parallel(f.all()...)
		sent := func(phase func()) uint64 {
			before := f.Usage(-1).Bytes
			phase()
			f.RunFor(5 * time.Second)
			return (f.Usage(-1).Bytes - before) / uint64(size)
		}
		writing := sent(func() { f.pods[0].fill("key:", keys, strings.Repeat("x", 150)) })
		own := 0
		for i := 0; i < size; i += 3 {
			f.pods[i].cut()
			f.pods[i].put(fmt.Sprint("own:", i), "x", stored)
			own++
		}
		f.crash(f.all()...)
		restarting := sent(func() {
			f.begin(f.all()...)
			nodetest.Together(s, f.pods, func(p *pod) {
				p.mustBeReady(patience)
				p.wantCount("key:", keys)
				p.wantCount("own:", own)
			})
		})
		f.Logf("each of %d nodes sent %d bytes for the restart, and %d for the writes", size, restarting, writing)
		if restarting > 2*writing {
			f.Errorf("each node sent %d bytes for the restart, want at most twice the %d for the writes", restarting, writing)
		}
	})
}

// Computing takes no virtual time, so a start takes as long as the node waits.
func TestLoneNodeRestartsWithoutPauses(t *testing.T) {
	liveWith(t, 1, first, "it has 20 batches", func(f *fleet) {
		f.ordered(0)
		f.pods[0].fill("key:", 1, "x")
		f.crash(0)
		f.ordered(0)
		small := f.pods[0].took
		f.pods[0].fill("key:", 5000, "x")
		f.crash(0)
		f.ordered(0)
		if large := f.pods[0].took; large > small+5*ms {
			f.Errorf("a start with 5,000 entries took %v, want about the %v of a start with one", large, small)
		}
	})
}

func TestLongStartReportsItsProgress(t *testing.T) {
	liveWith(t, 1, first, "the disk and the processor are slow", func(f *fleet) {
		f.ordered(0)
		for i := range 10 {
			f.pods[0].fill(fmt.Sprint("key:", i, ":"), 1000, "x")
		}
		f.crash(0)
		disk := f.specs[0].disk
		f.specs[0].disk = &gossipfake.Store{Base: disk, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
			if f.pods[0].Status().Incarnation == 0 {
				time.Sleep(2 * time.Second)
			}
			return disk.Get(ctx, key)
		}}
		f.Impose(fault.Fault{Kind: fault.Overload, Nodes: []int{f.Index(ip(1))}, Amount: 0.7})
		f.begin(0)
		for !f.pods[0].wait(100 * ms) {
			if err := f.pods[0].CheckReady(); err != nil && strings.Contains(err.Error(), "bootstrap") {
				f.Fatalf("CheckReady() = %q, want no advice to bootstrap", err)
			}
		}
		f.must(f.pods[0].err)
		log := f.pods[0].log.String()
		for _, text := range []string{"store is slow to load", "it is restoring the entries from its Store"} {
			if got := strings.Count(log, text); got < 2 {
				f.Errorf("the node logged %q %d times, want at least twice", text, got)
			}
		}
	})
}

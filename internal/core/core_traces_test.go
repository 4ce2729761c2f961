package core_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/tracehash"
	"github.com/grapevine-go/grapevine/internal/sim/tracetest"
)

// TestTracesAreRecorded checks that the core produces exactly the recorded
// outputs in clusters with random writes, crashes, broken links, unary exchanges,
// batched inputs and nodes that start from a base. Package tracetest explains
// how to locate a difference and how to record the traces again.
func TestTracesAreRecorded(t *testing.T) {
	var runs []tracetest.Run
	for seed := range uint64(60) {
		runs = append(runs, tracetest.Run{Name: fmt.Sprint("seed-", seed), Do: func(t *testing.T) {
			w := clusterWithHistory(t)
			w.watch = func(i int, in core.Input, out *core.Outputs) {
				tracehash.Step(0, i, epoch, core.Now{Mono: w.now, Wall: epoch + w.now + w.nodes[i].skew}, &in, nil, out)
			}
			randomEvents(t, w, w.rebase(t), rand.New(rand.NewPCG(seed, 2)))
			w.wantValid(t)
		}})
	}
	every := 1
	if testing.Short() {
		every = 10
	}
	tracetest.Check(t, "testdata/traces", runs, every)
}

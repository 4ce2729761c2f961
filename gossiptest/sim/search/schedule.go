package search

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// Schedule describes the writes and faults of a simulated network. [Schedule.String] returns it as text.
type Schedule struct {
	Seed      uint64         // seed of the network's random draws
	Nodes     int            // number of nodes; they start at once
	For       time.Duration  // when all faults end
	Sentinel  time.Duration  // as in [sim.Options]
	MaxTTL    time.Duration  // TombstoneTTL of [sim.Timers]
	KeepInfos bool           // as in [sim.Options]
	Doubled   int            // the first so many nodes have two parents, see [sim.Options.Parents]
	Busy      time.Duration  // interval at which each node writes, and goes on after the faults; zero: never
	Faults    fault.Schedule // in any order; only kinds that sim.Swarm supports
	Writes    []Write        // in any order
}

// kinds are the faults that Generate draws. Their order determines what a seed means.
var kinds = []fault.Kind{
	fault.Partition, fault.OneWay, fault.Crash, fault.Wipe, fault.Silence, fault.Restart,
	fault.Loss, fault.Datagrams, fault.Slow, fault.Clock,
}

// allowed are the kinds of faults that a schedule may contain.
var allowed = append(slices.Clone(kinds), fault.Bandwidth, fault.Overload)

// Write is a write of a node. It is skipped if the node is down.
type Write struct {
	At     time.Duration // time since the start
	Node   int           // the writer
	Key    string        // of the info; the value is unique to this write
	TTL    time.Duration // zero: for ever
	Delete bool          // delete the info instead
	Size   int           // minimum size of the value in bytes
	Age    time.Duration // how old the info is; zero: it is new, and replaces any other
}

// value returns a value that is unique to the write.
func (w *Write) value() []byte {
	value := fmt.Appendf(nil, "n%d at %v", w.Node, w.At)
	for rng := rand.New(rand.NewPCG(uint64(w.Node), uint64(w.At))); len(value) < w.Size; {
		value = append(value, byte(rng.Uint32())) // random, so that it cannot be compressed
	}
	return value
}

// batchTime is the [sim.Options.Batch] of all searches. It is about the jitter
// of a link, so that a batch often includes frames from several peers.
const batchTime = time.Millisecond

// Options returns the options of the schedule's network.
func (s *Schedule) Options() sim.Options {
	parents := func(node int) int {
		if node < s.Doubled {
			return 2
		}
		return 1
	}
	return sim.Options{
		Nodes: s.Nodes, Seed: s.Seed, Sentinel: s.Sentinel, KeepInfos: s.KeepInfos, Parents: parents,
		Timers: sim.Timers{TombstoneTTL: s.MaxTTL}, Batch: batchTime,
	}
}

// String returns the schedule as text that [Parse] reads.
func (s *Schedule) String() string {
	text := strings.Join(format(s.fields(), 3), "\n") + "\n" + s.Faults.String()
	for i := range s.Writes {
		text += s.Writes[i].String() + "\n"
	}
	return text
}

// String returns the line of the write in a schedule.
func (w *Write) String() string {
	kind := "write"
	if w.Delete {
		kind = "delete"
	}
	return kind + " " + strings.Join(format(w.fields(), 4), " ")
}

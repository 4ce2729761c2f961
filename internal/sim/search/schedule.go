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

// Schedule describes a simulated cluster and the writes and faults to apply to it. [Schedule.String] and [Parse]
// convert it to and from text.
type Schedule struct {
	Seed      uint64         // seed for the simulation's random choices
	Nodes     int            // number of nodes; all start within one network latency of time 0
	For       time.Duration  // time at which any remaining faults end; but see [Run] for rate limits
	Sentinel  time.Duration  // as in [sim.Options]
	MaxTTL    time.Duration  // used as [sim.Timers.TombstoneTTL]
	KeepInfos bool           // as in [sim.Options]
	Doubled   int            // nodes 0 to Doubled-1 have two parents; see [sim.Options.Parents]
	DialOnly  int            // the last DialOnly nodes only dial out; see [sim.Options.DialOnly]
	Zones     int            // if nonzero, node i has the zone label i%Zones; see [sim.Options.Zone]
	Unlabeled int            // nodes 0 to Unlabeled-1 have no zone label
	Busy      time.Duration  // if nonzero, every node writes at this interval, even past the last fault
	Faults    fault.Schedule // in any order; only kinds that sim.Swarm supports
	Writes    []Write        // in any order
}

// kinds lists the faults that Generate chooses from. Changing their order changes the schedule that each seed
// produces.
var kinds = []fault.Kind{
	fault.Partition, fault.OneWay, fault.Crash, fault.Wipe, fault.Silence, fault.Restart,
	fault.Loss, fault.Datagrams, fault.Slow, fault.Clock,
}

// allowed lists the kinds of fault that a schedule may contain.
var allowed = slices.Concat(kinds, congesting, []fault.Kind{fault.Firewall, fault.Bandwidth, fault.Overload})

// Write is a scheduled write or deletion. It is skipped if the node is down at that time.
type Write struct {
	At     time.Duration // virtual time since the start of the simulation
	Node   int           // the writer
	Key    string        // the key to write; the value is generated and unique to this write
	TTL    time.Duration // zero means that the entry never expires
	Delete bool          // delete the key instead of writing it
	Size   int           // minimum size of the value in bytes
	Age    time.Duration // if nonzero, backdates the write, so that it may lose to an existing entry
}

// value returns a value that is unique to the write.
func (w *Write) value() []byte {
	value := fmt.Appendf(nil, "n%d at %v", w.Node, w.At)
	for rng := rand.New(rand.NewPCG(uint64(w.Node), uint64(w.At))); len(value) < w.Size; {
		value = append(value, byte(rng.Uint32())) // random padding cannot be compressed
	}
	return value
}

// batchTime is the [sim.Options.Batch] of all searches. It roughly equals the variation in a link's latency, so
// that a batch of inputs often includes frames from several peers.
const batchTime = time.Millisecond

// Options returns the options for a Swarm that runs the schedule.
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
		DialOnly: func(node int) bool { return node >= s.Nodes-s.DialOnly },
		Zone: func(node int) string {
			if s.Zones == 0 || node < s.Unlabeled {
				return ""
			}
			return fmt.Sprint(node % s.Zones)
		},
	}
}

// String returns the schedule in the text format that [Parse] accepts.
func (s *Schedule) String() string {
	text := strings.Join(format(s.fields(), 3), "\n") + "\n" + s.Faults.String()
	for i := range s.Writes {
		text += s.Writes[i].String() + "\n"
	}
	return text
}

// String returns the write as one line of a schedule's text format.
func (w *Write) String() string {
	kind := "write"
	if w.Delete {
		kind = "delete"
	}
	return kind + " " + strings.Join(format(w.fields(), 4), " ")
}

package measure

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// Options selects the scenario to measure. Set at most one of Cold, Join, Sponsor, Kill, Churn, Partition, Skew and
// Rate, except that Cold and Kill can be combined. If none is set, Run measures a stable cluster without faults.
type Options struct {
	Nodes    int           // number of nodes; zero means 100
	Seed     uint64        // seed of the first trial; each further trial uses the next seed
	Trials   int           // number of trials; zero means 1
	Updates  int           // number of measured updates; zero means 20, or 2 with Kill
	Latency  time.Duration // one-way latency; zero means 10ms
	Jitter   float64       // as in sim.Options; zero means 0.1, and a negative value means no jitter
	Dial     float64       // time to open a connection before the handshake, as a multiple of Latency
	MaxPeers int           // as in sim.Options; zero means 10
	// Zones is the number of zones; zero means 1. With several zones, the latency is Latency/10 within a zone and
	// 3*Latency between zones.
	Zones    int
	Labels   bool          // whether nodes have zone labels, like gossip.Config.Zone; it matters only with several Zones
	Loss     float64       // fraction of frames lost once the cluster is stable, or from the start with Cold
	Datagram bool          // lost frames are not retransmitted
	Virtual  time.Duration // virtual duration of the scenario; zero means 30s for Churn and 10s for Rate

	Cold bool // measure only the cold start, in which all nodes start simultaneously and find each other
	// Kill is the number of nodes that crash simultaneously. The trial writes half of the updates, waits 1.5 times
	// Latency, crashes the nodes, and writes the other half. If Cold is set, the nodes instead crash 6 times
	// Latency after the start.
	Kill      int
	Silent    bool          // killed nodes become black holes instead of closing their links
	Restart   bool          // killed nodes restart after 2s; with Join, existing members crash and rejoin
	Churn     float64       // fraction of nodes that crash each second, each restarting empty after 2s
	Partition time.Duration // how long the cluster is split into two halves
	Skew      time.Duration // offset of one node's clock; each trial runs once with +Skew and once with -Skew
	Rate      float64       // number of updates that each node writes per second
	Join      int           // number of nodes that join the stable cluster, one at a time
	// Sponsor, if not empty, selects the scenario that measures the first write of a joining node. Updates is then
	// the number of nodes that join. With "known", the contact node through which a node joined stays up. With
	// "dead", the contact node stops responding without closing its links.
	Sponsor string
	// Placed starts from an established cluster (see [sim.Swarm.Place]) instead of letting one form. The idle phase
	// is skipped, and all writers warm up concurrently.
	Placed bool
	Eager  int // parents per broadcast tree, 1 or 2 (see [sim.Options.Parents]); zero means 1

	// Events, if not nil, receives a line of JSON for every event (see [AppendEvent]) and for the start of each
	// simulation and phase. It requires a single trial.
	Events   io.Writer
	Progress func(trial int, what string) // if set, called at the start of each phase
	Done     func(s *sim.Swarm)           // if set, called with each Swarm when its trial ends
}

func (o Options) withDefaults() Options {
	updates, virtual := 20, time.Duration(0)
	if o.Kill > 0 {
		updates = 2
	}
	switch {
	case o.Churn > 0:
		virtual = 30 * time.Second
	case o.Rate > 0:
		virtual = 10 * time.Second
	}
	o.Nodes, o.Trials, o.Updates = cmp.Or(o.Nodes, 100), cmp.Or(o.Trials, 1), cmp.Or(o.Updates, updates)
	o.MaxPeers, o.Zones, o.Eager = cmp.Or(o.MaxPeers, 10), cmp.Or(o.Zones, 1), cmp.Or(o.Eager, 1)
	o.Latency, o.Virtual = cmp.Or(o.Latency, 10*time.Millisecond), cmp.Or(o.Virtual, virtual)
	return o
}

// Check validates o and returns an error that lists every problem found. [Run] calls it automatically.
func (o Options) Check() error {
	o = o.withDefaults()
	var errs []error
	wrong := func(bad bool, format string, args ...any) {
		if bad {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	wrong(o.Nodes < 1 || o.Nodes > 100_000, "nodes: %d, want 1 to 100,000", o.Nodes)
	wrong(o.Trials < 1, "trials: %d, want at least 1", o.Trials)
	wrong(o.Updates < 1, "updates: %d, want at least 1", o.Updates)
	wrong(o.Latency < time.Microsecond || o.Latency > time.Hour, "latency: %v, want 1µs to 1h", o.Latency)
	wrong(!(o.Jitter <= 1), "jitter: %v, want at most 1", o.Jitter) // the negated form also rejects NaN
	wrong(!(o.Dial >= 0 && o.Dial <= 1000), "dial: %v, want 0 to 1000", o.Dial)
	wrong(o.MaxPeers < 1, "maxpeers: %d, want at least 1", o.MaxPeers)
	wrong(o.Zones < 1 || o.Zones > o.Nodes, "zones: %d, want 1 to the number of nodes (%d)", o.Zones, o.Nodes)
	wrong(!(o.Loss >= 0 && o.Loss <= 0.9), "loss: %v, want 0 to 0.9", o.Loss)
	wrong(o.Datagram && o.Loss == 0, "datagram: requires loss")
	wrong(o.Virtual < 0, "virtual: %v, must not be negative", o.Virtual)
	wrong(o.Virtual > 0 && o.Churn == 0 && o.Rate == 0, "virtual: requires churn or rate")
	wrong(o.Churn > 0 && o.Virtual >= 0 && o.Virtual <= churnWarmUp,
		"virtual: %v, want more than the churn warm-up of %v", o.Virtual, churnWarmUp)
	wrong(o.Kill < 0 || o.Kill > 0 && o.Kill+o.Updates > o.Nodes,
		"kill: %d of %d nodes leaves fewer than the %d needed as writers", o.Kill, o.Nodes, o.Updates)
	wrong(o.Silent && o.Kill == 0, "silent: requires kill")
	wrong(o.Restart && o.Kill == 0 && o.Join == 0, "restart: requires kill or join")
	wrong(o.Restart && o.Cold, "restart: cannot be combined with cold")
	wrong(o.Restart && o.Join > o.Nodes, "restart: cannot rejoin %d of only %d nodes", o.Join, o.Nodes)
	wrong(!(o.Churn >= 0 && o.Churn <= 0.5), "churn: %v, want 0 to 0.5", o.Churn)
	wrong(o.Partition < 0, "partition: %v, must not be negative", o.Partition)
	wrong(o.Rate != 0 && !(o.Rate >= 0.001 && o.Rate <= 10_000), "rate: %v, want 0.001 to 10,000", o.Rate)
	wrong(o.Join < 0, "join: %d, must not be negative", o.Join)
	wrong(o.Sponsor != "" && o.Sponsor != "known" && o.Sponsor != "dead", "sponsor: %q, want known or dead", o.Sponsor)
	wrong(o.Placed && (o.Cold || o.Sponsor != "" || o.Join > 0 && !o.Restart),
		"placed: cannot be combined with cold, sponsor, or join without restart")
	wrong(o.Eager < 1 || o.Eager > 2, "eager: %d, want 1 or 2", o.Eager)
	wrong(o.Events != nil && o.Trials > 1, "events: requires a single trial")
	wrong(o.Skew != 0 && o.Nodes < 2, "skew: requires at least 2 nodes")
	wrong((o.Partition > 0 || o.Kill > 0 || o.Churn > 0) && o.Nodes < 3, "nodes: %d, want at least 3 if there are faults", o.Nodes)
	given := 0
	for _, g := range []bool{
		o.Cold || o.Kill > 0, o.Join > 0, o.Sponsor != "", o.Churn > 0, o.Partition > 0, o.Skew != 0, o.Rate > 0,
	} {
		if g {
			given++
		}
	}
	wrong(given > 1, "cold, join, sponsor, kill, churn, partition, skew, rate: only cold and kill can be combined")
	if len(errs) > 0 {
		return fmt.Errorf("measure: %w", errors.Join(errs...))
	}
	return nil
}

package core_test

import (
	"fmt"
	"math/rand/v2"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A load is a stream of writes at random times, to a few keys.
type load struct {
	name     string
	writers  []int
	rate     int // writes per second of each writer, at most 1,000
	ttl      int64
	isShared bool // the writers overwrite and delete each other's keys
}

// A busyWorld is a world under a load, whose frames take a fixed time. It keeps counts instead of the outputs of its nodes.
type busyWorld struct {
	*world
	load  load
	delay int64
	rng   *rand.Rand
	due   map[[2]int][]int64 // by connection and side, when each frame in flight arrives

	exchanges int          // the requests for all writes of an origin
	warnings  []core.Event // of the kind ExchangesFruitless
}

// newBusyWorld returns a cluster of n nodes, as yet without a load or a delay.
func newBusyWorld(n int, set func(*core.Config)) *busyWorld {
	w := &busyWorld{world: newWorld(n, set), rng: rand.New(rand.NewPCG(1, 0)), due: map[[2]int][]int64{}}
	w.staysOnTime, w.mayRevert = true, true
	w.assemble(n, 100*ms)
	w.watch = w.count
	return w
}

func (w *busyWorld) count(i int, in core.Input, out *core.Outputs) {
	for _, e := range out.Events {
		if e.Kind == core.ExchangesFruitless {
			w.warnings = append(w.warnings, e)
		}
	}
	if in.Frame != nil {
		for _, g := range in.Frame.Grafts {
			isOrigin := g.NodeID < uint64(len(w.nodes)) // a request for marks is a graft too
			if isOrigin && g.Mode == wire.Lazy && g.From == 0 {
				w.exchanges++
			}
		}
	}
	n := &w.nodes[i]
	n.replies, n.changes, n.events, w.writes = nil, nil, nil, nil
}

// work runs the world and its load for d nanoseconds.
func (w *busyWorld) work(d int64) {
	step := 10 * ms
	if w.load.rate > 100 {
		step = ms
	}
	for range d / step {
		for _, i := range w.load.writers {
			if w.rng.Int64N(second/step) < int64(w.load.rate) {
				w.write(i)
			}
		}
		for k := range w.conns {
			w.carry(k, 0)
			w.carry(k, 1)
		}
		w.run(step)
	}
}

// write makes one write of the load on node i.
func (w *busyWorld) write(i int) {
	key, value := fmt.Sprint("load:", w.rng.IntN(5)), fmt.Sprint(w.now)
	switch {
	case !w.load.isShared:
		w.add(i, fmt.Sprint(key, ":", i), value, w.load.ttl)
	case w.rng.IntN(3) == 0:
		w.remove(i, key)
	default:
		w.add(i, key, value, w.load.ttl)
	}
}

// carry delivers the frames from the given side of connection k that have been in flight for w.delay.
func (w *busyWorld) carry(k, side int) {
	e := &w.conns[k].ends[side]
	e.hold = w.delay > 0 && !e.fin
	if !e.hold {
		return
	}
	due := w.due[[2]int{k, side}]
	due = due[:min(len(due), len(e.out))]
	for len(due) < len(e.out) {
		due = append(due, w.now+w.delay)
	}
	for ; len(due) > 0 && due[0] <= w.now; due = due[1:] {
		w.deliver(k, side)
	}
	w.due[[2]int{k, side}] = due
}

// holders returns a "v" for each node that has a value under key, and a "-" for each other node.
func (w *busyWorld) holders(key string) (s string) {
	for _, i := range w.upNodes() {
		if live(w.nodes[i].core.Record(key)) == nil {
			s += "-"
		} else {
			s += "v"
		}
	}
	return s
}

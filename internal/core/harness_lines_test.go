package core_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// lines adds bandwidth and frame loss to a world. It also decodes every frame that a node sends as the receiver's
// driver would, with the receiver's size limits, and records a violation if that driver would close the link.
type lines struct {
	*world
	rate func(from, to int) int // bytes per second
	loss float64                // probability that a frame is lost
	rng  *rand.Rand
	tap  func(from, to int, f *wire.Frame) // if not nil, called for each frame or fragment that is sent

	bytes int // total size of the frames sent
	state map[[2]int]*line
}

// A line is one direction of a connection.
type line struct {
	credit    int // bytes of the next frame that have already crossed the line
	assembler wire.Assembler
}

// tick is the granularity of time in lines.run.
const tick = 10 * ms

// withLines gives every link of w the same rate, in bytes per second. Call it while no fragments are in flight.
func withLines(w *world, rate int) *lines {
	n := &lines{world: w, rate: func(int, int) int { return rate }, rng: rand.New(rand.NewPCG(1, 1)), state: map[[2]int]*line{}}
	w.slowSends = true
	w.watch = func(i int, _ core.Input, out *core.Outputs) {
		for _, s := range out.Sends {
			n.inspect(i, s)
		}
	}
	return n
}

func (n *lines) line(from int, id core.LinkID) *line {
	key := [2]int{from, int(id)}
	if n.state[key] == nil {
		n.state[key] = new(line)
	}
	return n.state[key]
}

func (n *lines) inspect(from int, s core.Send) {
	c, side := n.find(from, s.Link)
	if c == nil {
		return
	}
	to, f := c.ends[1-side].node, new(wire.Frame)
	own, lim := n.nodes[to].cfg.Limits, defaultLimits
	lim.Frame, lim.Key, lim.Value = own.Frame, cmp.Or(own.Key, lim.Key), cmp.Or(own.Value, lim.Value)
	n.bytes += len(s.Frame)
	if err := n.line(from, s.Link).assembler.Decode(f, s.Frame, lim); err != nil {
		n.violations = append(n.violations, fmt.Errorf("node %d rejects a frame of node %d: %w", to, from, err))
	} else if n.tap != nil {
		n.tap(from, to, f)
	}
}

// run advances time by d nanoseconds, and delivers or loses each frame once it has crossed its line.
func (n *lines) run(d int64) {
	for end := n.now + d; n.now < end; {
		for k := 0; k < len(n.conns); k++ {
			n.transmit(k, 0)
			n.transmit(k, 1)
		}
		n.world.run(tick)
	}
}

// runUntil runs until done returns true, for at most d nanoseconds. It reports whether done returned true.
func (n *lines) runUntil(d int64, done func() bool) bool {
	for end := n.now + d; !done(); n.run(10 * tick) {
		if n.now >= end {
			return false
		}
	}
	return true
}

// transmit moves one tick's worth of bytes from the given side of connection k.
func (n *lines) transmit(k, side int) {
	from, to := n.conns[k].ends[side], n.conns[k].ends[1-side]
	n.conns[k].ends[side].hold = true
	if !to.up {
		return
	}
	l := n.line(from.node, from.id)
	for l.credit += n.rate(from.node, to.node) / int(second/tick); ; {
		e := &n.conns[k].ends[side] // a delivery may open connections and so move this one
		switch {
		case len(e.out) == 0:
			l.credit = 0
			n.deliver(k, side) // delivers the close, if there is one
			return
		case len(e.out[0]) > l.credit:
			return
		}
		l.credit -= len(e.out[0])
		if n.loss == 0 || n.rng.Float64() >= n.loss {
			n.deliver(k, side)
		} else {
			e.out = e.out[1:]
			if e.up {
				n.do(from.node, core.Input{Kind: core.InSent, Link: from.id})
			}
		}
	}
}

// valueAt returns the value that readers on node i see for key, or "" if there is none.
func (w *world) valueAt(i int, key string) string {
	if r := live(w.nodes[i].view[key]); r != nil {
		return r.Value()
	}
	return ""
}

package core_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// tell returns everything that the client has received, as the parts of a request.
func (c *client) tell() []part {
	return []part{func(b []byte) []byte {
		for _, in := range c.infos {
			b = wire.AppendInfo(b, &in.Body, in.Incarnation, in.Hops, in.Age)
		}
		for _, s := range c.others {
			b = wire.AppendStandin(b, s)
		}
		for _, r := range c.ranges {
			b = wire.AppendRange(b, r)
		}
		return b
	}}
}

// Three nodes write the same few keys. A caller polls one of them and relays everything it received to an isolated
// fourth node. That node must have every write up to its high-water marks, or a newer write of the key.
func TestExchangeCallerRelaysEntries(t *testing.T) {
	for seed := range workload[uint64](60, 10) {
		rng := rand.New(rand.NewPCG(seed, 1))
		w := newWorld(4, func(c *core.Config) {
			if seed%2 == 1 {
				c.Limits.Frame = 600 // one or two entries per response
			}
		})
		w.nodes[2].seeds, w.nodes[3].seeds = []wire.Addr{addrOf(1)}, []wire.Addr{addrOf(1)}
		w.start(1, 2, 3)
		w.run(second)
		c := w.client(t, 50)
		c.call(1 + rng.IntN(3)) // the first request starts the changelog, so it may predate the writes
		for range 30 {
			key, node := fmt.Sprint("k", rng.IntN(6)), 1+rng.IntN(3)
			if rng.IntN(5) == 0 {
				w.remove(node, key)
			} else {
				w.add(node, key, fmt.Sprint(w.now, " of ", node), 0)
			}
			w.run(rng.Int64N(8 * ms))
			if rng.IntN(3) == 0 {
				p := c.ask(1)
				w.run(300 * ms * rng.Int64N(2))
				if f := p.recv(); f != nil {
					c.note(f)
				}
				p.close()
			}
		}
		w.start(4)
		w.client(t, 60).ask(4, c.tell()...)
		if errs := w.check(); len(errs) > 0 {
			t.Fatalf("seed %d: %v", seed, errs[0])
		}
		w.run(second)
		for range 40 {
			p := c.ask(1)
			w.run(300 * ms)
			c.note(p.recv())
			p.close()
		}
		w.client(t, 61).ask(4, c.tell()...)
		if errs := w.check(); len(errs) > 0 {
			t.Fatalf("seed %d: %v", seed, errs[0])
		}
		if d := w.differ(1, 4); d != "" {
			t.Fatalf("seed %d: %s", seed, d)
		}
		for o, seq := range w.nodes[1].core.Marks() {
			if got := w.nodes[4].core.Marks()[o]; got != seq {
				t.Errorf("seed %d: high-water mark is %d for node %d, want %d", seed, got, o.Node, seq)
			}
		}
	}
}

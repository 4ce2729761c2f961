package core_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// randomInfos returns n entries drawn from so few keys, origins and timestamps that many of them conflict.
func randomInfos(rng *rand.Rand, n int) []part {
	seqs := map[core.Origin]uint64{}
	var ps []part
	for range n {
		o := core.Origin{Node: 20 + rng.Uint64N(2), Incarnation: 100 + rng.Uint64N(2)}
		seqs[o]++
		key, seq := fmt.Sprint("k", rng.IntN(3)), seqs[o]
		ttl := []int64{0, hour, 3 * second, 1}[rng.IntN(4)]
		in := &gossippb.Info{
			NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Ttl: ttl, Hops: 1, Age: []int64{0, second}[rng.IntN(2)],
			Value: &gossippb.Value{Timestamp: &gossippb.Timestamp{WallTime: epoch + rng.Int64N(3), Logical: rng.Int32N(2)}},
		}
		switch rng.IntN(4) {
		case 0:
			in.State, in.Ttl = gossippb.State_TOMBSTONE, hour
		case 1:
			in.Keep = 2 * hour
			fallthrough
		default:
			in.Value.RawBytes = fmt.Append(nil, seq, " of ", o)
		}
		ps = append(ps, anyInfo(key, in))
	}
	return ps
}

// contents describes all of c's records. If withHold is true, it includes the time until which each key rejects
// older writes.
func contents(c *core.Core, withHold bool) []string {
	var all []string
	for _, k := range c.Keys() {
		r := c.Record(k)
		all = append(all, fmt.Sprint(show(r), " of life ", r.Incarnation, ", logical ", r.Stamp.Logical, ", until ", r.Expires()))
		if withHold {
			all = append(all, fmt.Sprint("held until ", c.RejectOlderUntil(k)))
		}
	}
	return all
}

// The same entries arrive in many different orders, some more than once. The final state must always be the same.
func TestMergeIgnoresOrder(t *testing.T) {
	for seed := range workload[uint64](100, 10) {
		rng := rand.New(rand.NewPCG(seed, 1))
		infos := randomInfos(rng, 2+rng.IntN(12))
		var want []string
		for order := range 10 {
			w, p := nodeWithPeer(t, nil)
			isMixed := seed%2 == 0 // RejectOlderUntil only affects garbage collection in a cluster with earlier releases
			if isMixed {
				p.send(frame(info(core.Origin{Node: 30, Incarnation: 100}, 1, "node:30", legacyDescriptor(30), 1, 0)))
			}
			for _, i := range rng.Perm(len(infos)) {
				p.send(frame(infos[i]))
				for rng.IntN(3) == 0 {
					p.send(frame(infos[rng.IntN(i+1)]))
				}
			}
			for _, in := range infos {
				p.send(frame(in))
			}
			got := contents(w.nodes[1].core, isMixed)
			if order == 0 {
				want = got
			}
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d, order %d:\n%q, want\n%q", seed, order, got, want)
			}
			if errs := w.check(); len(errs) > 0 {
				t.Fatalf("seed %d, order %d: %v", seed, order, errs)
			}
		}
	}
}

// The store's order must match the definition on random pairs of records: by timestamp, node ID, incarnation and
// sequence number. Hop counts and TTLs have no effect.
func TestD01OrderIsTotal(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	some := func() *core.Record {
		return &core.Record{
			Body: wire.Body{
				Stamp: wire.Stamp{Wall: rng.Int64N(2), Logical: rng.Int32N(2)}, Node: rng.Uint64N(2), Seq: rng.Uint64N(2),
				TTL: rng.Int64N(3), State: wire.State(rng.IntN(3)),
			},
			Incarnation: rng.Uint64N(2), Hops: rng.Uint32N(3), Born: rng.Int64N(3),
		}
	}
	for range 10_000 {
		a, b := some(), some()
		if got, want := core.CompareOrder(a, b), compare(a, b); got != want {
			t.Fatalf("%s to %s = %d, want %d", show(a), show(b), got, want)
		}
	}
}

// A tombstone must hide older writes of its key but not newer ones, whichever arrives first.
func TestTombstoneHidesOnlyOlderWrites(t *testing.T) {
	a, b := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	tests := []struct {
		name  string
		first part
		then  part
		want  string
	}{
		{"after an older write", info(a, 1, "k", "v", 1, 0), tombstone(b, 1, "k", 2, hour), ""},
		{"before an older write", tombstone(b, 1, "k", 2, hour), info(a, 1, "k", "v", 1, 0), ""},
		{"after a newer write", info(a, 1, "k", "v", 3, 0), tombstone(b, 1, "k", 2, hour), "v"},
		{"before a newer write", tombstone(b, 1, "k", 2, hour), info(a, 1, "k", "v", 3, 0), "v"},
		{"of the same time by a larger ID", tombstone(b, 1, "k", 2, hour), info(a, 1, "k", "v", 2, 0), ""},
		{"of the same time by a smaller ID", tombstone(a, 1, "k", 2, hour), info(b, 1, "k", "v", 2, 0), "v"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			p.send(frame(tt.first))
			p.send(frame(tt.then))
			got := ""
			if r := live(w.nodes[1].core.Record("k")); r != nil {
				got = r.Value()
			}
			if got != tt.want {
				t.Errorf("shows %q, want %q", got, tt.want)
			}
			w.wantValid(t)
		})
	}
}

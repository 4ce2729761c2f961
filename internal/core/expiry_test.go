package core_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// maxPerStep is an upper bound on the entries that one step expires or garbage-collects. These tests use more
// entries than that.
const maxPerStep = 5000

// sendMany makes p send n entries that expire at the same instant. It sends the keys in descending order. The
// highest keys are the last that the node expires.
func sendMany(p *peer, n int, ttl int64) {
	o := core.Origin{Node: 20, Incarnation: 100}
	for at := 0; at < n; {
		b, from := []byte(nil), at
		for ; at < min(n, from+1000); at++ {
			b = info(o, uint64(at)+1, manyKey(n-at), "v", int64(at), ttl)(b)
		}
		p.send(claim(o, uint64(from), uint64(at))(b))
	}
}

func manyKey(i int) string { return fmt.Sprintf("many:%06d", i) }

// Many entries expire at the same instant on two linked nodes, and are later garbage-collected at the same instant.
// Each step must handle only some of them, the steps must follow each other without delay, and the nodes must
// agree.
func TestManyEntriesExpireInSteps(t *testing.T) {
	const ttl = 3 * second
	infos := workload(100_000, 10_000)
	w := linkedPair(func(cfg *core.Config) { cfg.Timers.TombstoneTTL = 5 * second })
	p := w.admitted(t, 10, 1, wire.Chord)
	sendMany(p, infos, ttl)
	p.close()
	w.run(ttl - 1)
	var expired, keys [3]int
	for i := 1; i <= 2; i++ {
		_, keys[i] = w.nodes[i].core.OwnState()
	}
	var endedAt [3]int64
	w.watch = func(i int, in core.Input, out *core.Outputs) {
		n := 0
		for _, c := range out.Changes {
			if c.Kind == core.Expired {
				n++
			}
		}
		if n > 0 {
			endedAt[i] = w.now
		}
		expired[i] += n
		_, left := w.nodes[i].core.OwnState()
		if forgotten := keys[i] - left; max(n, forgotten) > maxPerStep {
			t.Errorf("a step of node %d expires %d entries and garbage-collects %d keys, want at most %d",
				i, n, forgotten, maxPerStep)
		}
		keys[i] = left
	}
	ends := w.now + 1
	w.run(second)
	for i := 1; i <= 2; i++ {
		if expired[i] != infos || endedAt[i] > ends+w.latency {
			t.Errorf("node %d has expired %d entries, the last one %d ms late, want %d immediately",
				i, expired[i], (endedAt[i]-ends)/ms, infos)
		}
	}
	agree(t, w, 1, 2)
	w.run(5 * second)
	for i := 1; i <= 2; i++ {
		if keys[i] > 10 {
			t.Errorf("node %d has not garbage-collected %d keys", i, keys[i])
		}
	}
	agree(t, w, 1, 2)
}

// The node is partway through expiring many entries. The entries that it has not processed yet must already count
// as expired for new peers, callers and writes.
func TestExpiredEntryIsHiddenBeforeItIsProcessed(t *testing.T) {
	const ttl = 2 * second
	infos := workload(100_000, 30_000)
	w := newWorld(2, nil)
	w.start(1)
	p, caller := w.admitted(t, 10, 1, wire.Chord), w.client(t, 7)
	caller.call(1)
	sendMany(p, infos, ttl)
	w.now += ttl
	p.drop()
	p.send(wire.AppendPing(nil, wire.Ping{ID: 7}))
	if f := p.recv(); f == nil || f.Ping == nil {
		t.Errorf("a ping that comes with the end of %d entries has the answer %+v", infos, f)
	}
	c := w.nodes[1].core
	if next := c.Next(); next == 0 || next > w.now {
		t.Errorf("with entries left to expire, the next step is at %d, want it immediately, at %d", next, w.now)
	}

	for i, tt := range []struct {
		name  string
		write func(key string)
		want  []core.ChangeKind
	}{
		{"a write", func(key string) { w.add(1, key, "v", 0) }, []core.ChangeKind{core.Expired, core.Added}},
		{"a deletion", func(key string) { w.remove(1, key) }, []core.ChangeKind{core.Expired}},
		{"a peer's write", func(key string) {
			p.send(frame(info(core.Origin{Node: 21, Incarnation: 100}, 1, key, "v", hour, 0)))
		}, []core.ChangeKind{core.Expired, core.Added}},
	} {
		key, before := manyKey(infos-i), len(w.nodes[1].changes)
		if live(c.Record(key)) == nil {
			t.Fatalf("%s has expired already, so there is nothing to test", key)
		}
		tt.write(key)
		var got []core.ChangeKind
		for _, change := range w.nodes[1].changes[before:] {
			if change.Record.Key() == key {
				got = append(got, change.Kind)
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s over an expired entry makes changes %v, want %v", tt.name, got, tt.want)
		}
	}

	pending := 0 // entries that were received before the node processed their expiry
	check := func(who string, in *wire.Info) {
		if in.TTL != ttl {
			return
		}
		if live(c.Record(in.Key())) != nil {
			pending++
		}
		if in.State != wire.Expired {
			t.Fatalf("%s receives %s with state %d, want an expired record", who, in.Key(), in.State)
		}
	}
	caller.call(1)
	for _, in := range caller.infos {
		check("a caller", in)
	}
	if pending == 0 {
		t.Error("the caller has received nothing that has yet to expire, so there is nothing to test")
	}
	pending = 0
	w.watch = func(i int, in core.Input, _ *core.Outputs) {
		if i == 2 && in.Kind == core.InFrame {
			for k := range in.Frame.Infos {
				check("a new node", &in.Frame.Infos[k])
			}
		}
	}
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(2)
	w.settle()
	if pending == 0 {
		t.Error("the new node has received nothing that has yet to expire, so there is nothing to test")
	}
	w.watch = nil
	w.run(second)
	agree(t, w, 1, 2)
}

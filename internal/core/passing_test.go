package core_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A node at its entry limit sits between two others. It must report each new key that it rejects, but relay it
// without delay. Once it has capacity again, both it and a node that joined through it must receive the missing
// entries.
func TestFullNodeRelaysEntries(t *testing.T) {
	const limit, more = 20, 30
	w := newWorld(4, nil)
	w.nodes[2].cfg.Limits.Infos, w.nodes[4].cfg.Resolvers = limit, 1
	w.manualDials = true
	link := func(i, to int) {
		w.nodes[i].seeds = []wire.Addr{addrOf(uint64(to))}
		w.start(i)
		w.connect(i, w.nodes[i].dials[0])
		w.drain()
		w.settle()
	}
	w.start(1)
	w.describe(1)
	link(2, 1)
	w.describe(2)
	link(3, 2)
	w.describe(3)
	w.run(second)
	w.add(1, "known", "old", 0)
	w.run(100 * ms)
	for i := range more {
		ttl := int64(0)
		if i%2 == 0 {
			ttl = 60 * second
		}
		w.add(1, fmt.Sprint("k", i), "v", ttl)
		w.run(10 * ms)
	}
	holds := func(i int) (n int) {
		for k := range more {
			if live(w.nodes[i].core.Record(fmt.Sprint("k", k))) != nil {
				n++
			}
		}
		return n
	}
	w.add(1, "known", "new", 0)
	w.run(100 * ms)
	if n := holds(3); n != more {
		t.Errorf("the node behind the full one holds %d of %d entries, want all", n, more)
	}
	refused := more - holds(2)
	if n := w.countEvents(2, core.InfoRefused); refused < more-limit || n != refused {
		t.Errorf("the full node names %d entries that it refuses, and is missing %d", n, refused)
	}
	for i := 2; i <= 3; i++ {
		if v := w.nodes[i].core.Record("known").Value(); v != "new" {
			t.Errorf("node %d has %q of a key that all have, want its new value", i, v)
		}
	}
	w.run(20 * second)
	link(4, 2)
	w.describe(4)
	w.run(3 * second)
	if n := holds(4); n != holds(2) {
		t.Errorf("a node that joins through the full one holds %d entries, want the %d that there are", n, holds(2))
	}
	if w.nodes[4].core.CaughtUp() {
		t.Error("that node believes that it has caught up")
	}
	w.run(60 * second)
	for i := 2; i <= 4; i++ {
		if n := holds(i); n != more/2 {
			t.Errorf("once there is capacity, node %d holds %d entries, want %d", i, n, more/2)
		}
	}
	for i := range w.nodes {
		if n := len(w.nodes[i].closes); n > 0 {
			t.Errorf("node %d has closed %d links", i, n)
		}
	}
}

// A peer sends a stand-in with sequence number 0, which no real node does. A node at its entry limit must not
// conclude that it is missing a write.
func TestStandInWithoutSequenceNumber(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Infos = 1 })
	w.add(1, "own", "v", 0)
	p.send(frame(superseded(core.Origin{Node: 30, Incarnation: 100}, 0, "k")))
	p.drop()
	p.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 7}))
	if pings := p.recvAll().pings; len(pings) != 1 || pings[0].HopsBehind != 0 {
		t.Errorf("the node answers %+v, want a ping that says that it has caught up", pings)
	}
}

// A peer sends small entries that the node can only relay, and then overwrites them with large ones. The memory
// used for relaying must stay bounded.
func TestRelayedEntriesAreBounded(t *testing.T) {
	const infos = 20
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Infos, c.Timers.Ping = 1, 60*second })
	w.add(1, "own", "v", 0)
	o := core.Origin{Node: 30, Incarnation: 100}
	for i, value := range []string{"v", strings.Repeat("v", 1<<20)} {
		for k := range infos {
			seq := uint64(infos*i + k + 1)
			p.send(frame(info(o, seq, fmt.Sprint("k", k), value, int64(seq), 0), claim(o, seq-1, seq)))
			p.drop()
		}
	}
	if n := w.nodes[1].core.RelayedBytes(); n < 1<<20 || n > 16<<20 {
		t.Errorf("%d bytes are held for relaying, want 1 to 16 MiB", n)
	}
}

// A node at its entry limit must still store the cluster's uptime entry. Otherwise it would start its own count,
// and other nodes would adopt it.
func TestFullNodeStoresUptime(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Infos, c.Limits.Spare = 1, 1 })
	o := core.Origin{Node: 30, Incarnation: 100}
	for i, key := range []string{"a", "b", "c", "network-uptime"} {
		seq := uint64(i + 1)
		p.send(frame(info(o, seq, key, "57 name", int64(seq), 0), claim(o, seq-1, seq)))
	}
	if got, want := w.nodes[1].core.Keys(), []string{"a", "b", "network-uptime"}; !slices.Equal(got, want) {
		t.Errorf("the full node holds %q, want %q", got, want)
	}
}

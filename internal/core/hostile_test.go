package core_test

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// manyOrigins returns n origins with distinct node IDs.
func manyOrigins(n int) []core.Origin {
	all := make([]core.Origin, n)
	for i := range all {
		all[i] = core.Origin{Node: 100 + uint64(i), Incarnation: 100}
	}
	return all
}

// queuedPushes returns a node whose link to q is busy and has pushes of n origins queued. It also returns two
// frames for q to send: one prunes the origins that stop selects, and the other grafts all origins.
func queuedPushes(t testing.TB, n int, stop func(i int) bool) (w *world, q *peer, prunes, grafts []byte) {
	w = newWorld(1, nil)
	w.start(1)
	from := w.admitted(t, 10, 1, wire.Chord)
	q = w.admitted(t, 11, 1, wire.Chord)
	w.slowSends = true
	q.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 7})) // the response keeps the link busy
	var updates []part
	for i, o := range manyOrigins(n) {
		updates = append(updates, info(o, 1, fmt.Sprint("k", i), "v", 1, 0), claim(o, 0, 1))
		grafts = graft(o, 0)(grafts)
		if stop(i) {
			prunes = wire.AppendPrune(prunes, wire.Prune{NodeID: o.Node, Incarnation: o.Incarnation, Mode: wire.Lazy})
		}
	}
	from.send(frame(updates...))
	q.send(grafts)
	return w, q, prunes, grafts
}

// A frame that is arranged to trigger worst-case behavior must cost at most ten times as much as a harmless frame
// of the same size.
func TestFrameOrderDoesNotMultiplyCost(t *testing.T) {
	if testing.Short() {
		t.Skip("measures CPU time with frames of 40,000 entries")
	}
	x := core.Origin{Node: 20, Incarnation: 100}
	// infos builds n entries with distinct keys, numbered by seq.
	infos := func(n int, seq func(i uint64) uint64) []part {
		var parts []part
		for i := range uint64(n) {
			parts = append(parts, info(x, seq(i), fmt.Sprint("k", i), "v", 1, 0))
		}
		return parts
	}
	upwards := func(i uint64) uint64 { return i + 1 }
	claims := func(n uint64) []part {
		var parts []part
		for i := range n {
			parts = append(parts, claim(x, i, i+1))
		}
		return parts
	}
	others := func(writer func(i uint64) core.Origin) []part {
		parts := infos(1, upwards)
		for i := range uint64(40_000) {
			parts = append(parts, superseded(writer(i), 1, "k0"))
		}
		return parts
	}
	deleted := func(frames int, ttl func(f int) int64) [][]part {
		all := make([][]part, frames)
		for f := range all {
			for k := range 500 {
				seq := uint64(500*f+k) + 1
				all[f] = append(all[f], tombstone(x, seq, fmt.Sprint("k", k), int64(seq), ttl(f)))
			}
		}
		return all
	}
	tests := []struct {
		name              string
		hostile, harmless [][]part
	}{
		{
			"entries backwards",
			[][]part{infos(40_000, func(i uint64) uint64 { return 40_000 - i })},
			[][]part{infos(40_000, upwards)},
		},
		{
			"a claim for each of many entries that came before",
			[][]part{infos(8000, upwards), claims(8000)},
			[][]part{claims(8000), infos(8000, upwards)},
		},
		{
			"many incarnations of one node",
			[][]part{others(func(i uint64) core.Origin { return core.Origin{Node: 30, Incarnation: 100 + i} })},
			[][]part{others(func(i uint64) core.Origin { return core.Origin{Node: 30 + i, Incarnation: 100} })},
		},
		{
			"deletions that end with an earlier one",
			deleted(16, func(f int) int64 { return 48*hour - int64(f)*hour }),
			deleted(16, func(f int) int64 { return 24*hour + int64(f)*hour }),
		},
	}
	cost := func(frames [][]part) time.Duration {
		w, p := nodeWithPeer(t, nil)
		now, total := core.Now{Mono: w.now, Wall: epoch + w.now}, time.Duration(0)
		for _, parts := range frames {
			f, err := decode(frame(parts...))
			if err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			w.nodes[1].core.Step(now, core.Input{Kind: core.InFrame, Link: p.link(), Frame: f})
			total += time.Since(start)
		}
		if !p.up() {
			t.Fatal("the link has closed")
		}
		if n, keys := w.nodes[1].core.ExpiryQueueLen(), len(w.nodes[1].core.Keys()); n > 2*keys+100 {
			t.Errorf("the expiry queue has %d items for %d keys", n, keys)
		}
		return total
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			atMostTenfold(t, "hostile frames", func() time.Duration { return cost(tt.hostile) },
				"harmless ones", func() time.Duration { return cost(tt.harmless) })
		})
	}
}

// Peers keep sending but never read. The node must queue at most one graft and one prune per origin, and must close
// a link on which ping responses pile up.
func TestPeersThatDoNotReadCauseNoBacklog(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.add(1, "own", "v", 0)
	p, q := w.admitted(t, 8, 1, wire.Chord), w.admitted(t, 9, 1, wire.Chord)
	w.slowSends = true // from here on, the peers read nothing
	o := core.Origin{Node: 20, Incarnation: 100}
	p.send(frame(infoOver(o, 1, 9), claim(o, 0, 1)))
	queued := func(p *peer) int {
		changes, _ := w.nodes[1].core.Queued(p.link())
		return changes
	}
	for range 1000 {
		for _, peer := range []*peer{p, q} {
			peer.send(frame(claim(o, 0, 1), advert(o, 1)))
			w.steps = 0
		}
	}
	if a, b := queued(p), queued(q); a > 2 || b > 2 {
		t.Errorf("%d and %d grafts and prunes of one origin are queued, want 2 each at most", a, b)
	}
	for range 1000 {
		if q.up() {
			q.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 1}))
		}
	}
	if q.up() {
		_, pings := w.nodes[1].core.Queued(q.link())
		t.Errorf("%d answers wait to be sent, want the link closed", pings)
	}
	if n := w.countEvents(1, core.PeerRefused); n != 1 || !p.up() {
		t.Errorf("%d peers are refused, and the other one's link is up: %t; want 1, and the link up", n, p.up())
	}
	// Once the link is free, only a few grafts and prunes are sent.
	p.drop()
	w.run(100 * ms)
	var grafts, prunes int
	for f := p.recv(); f != nil; f = p.recv() {
		grafts, prunes = grafts+len(f.Grafts), prunes+len(f.Prunes)
	}
	if grafts+prunes == 0 || grafts > 2 || prunes > 3 {
		t.Errorf("%d grafts and %d prunes are sent, want few", grafts, prunes)
	}
}

// One frame prunes many origins that have pushes queued. The node must cancel exactly those pushes, and send the
// others in their original order.
func TestManyPrunesStopPushes(t *testing.T) {
	const n = 500
	w, q, prunes, _ := queuedPushes(t, n, func(i int) bool { return i%3 != 0 })
	q.send(prunes)
	var want []string
	for i := 0; i < n; i += 3 {
		want = append(want, fmt.Sprint("k", i, "=v"))
	}
	if got := w.nodes[1].core.Backlog(q.link()); got < len(want) {
		t.Errorf("%d origins wait, want %d at least", got, len(want))
	}
	w.slowSends = false
	w.do(1, core.Input{Kind: core.InSent, Link: q.link()})
	w.run(100 * ms)
	if got := q.recvAll().infos; !slices.Equal(got, want) {
		t.Errorf("the peer gets %d entries, first %q, want %d in order", len(got), got[:min(len(got), 3)], len(want))
	}
	q.send(graft(core.Origin{Node: 101, Incarnation: 100}, 0)(nil))
	w.run(100 * ms)
	if got, want := q.recvAll().infos, []string{"k1=v"}; !slices.Equal(got, want) {
		t.Errorf("after another graft the peer gets %q, want %q", got, want)
	}
	w.wantValid(t)
}

// The high-water mark advances over out-of-order records, some of which have been replaced. The digest must stay
// correct, and the recheck queue must stay short.
func TestDigestTracksOutOfOrderRecords(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	o, other := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	const keys, rounds = 10, 60
	seq := uint64(5)
	for range rounds {
		for k := range keys {
			seq++
			p.send(frame(info(o, seq, fmt.Sprint("k", k), "v", int64(seq), 0)))
		}
	}
	if strays, queued := w.nodes[1].core.OutOfOrder(o); strays != keys || queued > 3*keys+64 {
		t.Errorf("of %d entries beyond the marks, %d wait, want %d, and not many more", strays, queued, keys)
	}
	right := func(what string) {
		t.Helper()
		if got, want := w.nodes[1].core.Digest(), w.nodes[1].core.RecomputeDigest(); got != want {
			t.Errorf("%s: the digest is %x, want %x", what, got, want)
		}
	}
	right("before any claim")
	p.send(frame(info(other, 1, "k3", "newer", int64(seq)+1, 0)))                                 // replaces an out-of-order record
	p.send(frame(superseded(o, seq+50, "k4"), info(o, seq-500, "k5", "older", int64(seq)+99, 0))) // sequence numbers and timestamps in an order that no real node produces
	right("when others stand there")
	for to := uint64(7); to <= seq+60; to += 7 {
		p.send(frame(claim(o, to-7, to)))
		right(fmt.Sprint("after a claim up to ", to))
	}
	if strays, queued := w.nodes[1].core.OutOfOrder(o); strays != 0 || queued != 0 {
		t.Errorf("when all is claimed, %d entries are beyond the marks, and %d wait", strays, queued)
	}
}

func TestReplacedOutOfOrderRecordsAreDropped(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	o, other := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	for seq := uint64(5); seq < 10; seq++ {
		p.send(frame(info(o, seq, fmt.Sprint("k", seq), "v", 1, 0)))
	}
	for seq := uint64(5); seq < 10; seq++ {
		p.send(frame(info(other, seq, fmt.Sprint("k", seq), "newer", 2, 0)))
	}
	if strays, queued := w.nodes[1].core.OutOfOrder(o); strays != 0 || queued != 0 {
		t.Errorf("%d entries are beyond the marks, and %d wait, want none", strays, queued)
	}
}

// Requests that are waiting for new data must not slow down steps, even if 40,000 origins have written the same key
// as the caller.
func TestWaitingRequestsCostNothing(t *testing.T) {
	const most = 2 * time.Millisecond
	w := newWorld(1, nil)
	w.start(1)
	c := w.client(t, 50)
	c.call(1)
	parts := []part{info(c.origin(), 1, "k", "v", second, 0)}
	for _, o := range manyOrigins(40_000) {
		parts = append(parts, superseded(o, 1, "k"))
	}
	p := c.ask(1, parts...)
	for range 5 {
		c.ask(1)
	}
	least := time.Duration(math.MaxInt64) // take the minimum, because other processes may delay any step
	for range 100 {
		start := time.Now()
		w.command(1, core.Command{Op: core.OpSync})
		least = min(least, time.Since(start))
	}
	if least > most {
		t.Errorf("a step takes %v, want %v at most", least, most)
	}
	w.run(300 * ms)
	if f := c.take(p); len(f.Infos) != 0 || len(f.Standins) != 40_000 {
		t.Errorf("the caller gets %d entries and %d other writers, want 0 and 40,000", len(f.Infos), len(f.Standins))
	}
}

// A peer responds to a dial after an hour. The node must not use that as its latency estimate.
func TestLateHelloDoesNotInflateLatency(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.nodes[1].seeds = []wire.Addr{addrOf(10)}
	w.start(1)
	d := w.nodes[1].dials[0]
	w.run(hour)
	p := w.answer(t, 1, d, 10)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	if got, most := w.nodes[1].core.Latency(), 100*config(1).Timers.Graft; !p.admitted() || got > most {
		t.Errorf("the peer is admitted: %t, and the latency estimate is %d ms, want %d at most", p.admitted(), got/ms, most/ms)
	}
}

// BenchmarkHostilePrunes measures a frame that prunes many origins with queued pushes.
func BenchmarkHostilePrunes(b *testing.B) {
	for _, n := range []int{1000, 5000, 20_000} {
		b.Run(fmt.Sprintf("prunes=%d", n), func(b *testing.B) {
			w, q, prunes, grafts := queuedPushes(b, n, func(int) bool { return true })
			c, now := w.nodes[1].core, core.Now{Mono: w.now, Wall: epoch + w.now}
			stop, err := decode(prunes)
			if err != nil {
				b.Fatal(err)
			}
			again, err := decode(grafts)
			if err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				b.StopTimer()
				c.Step(now, core.Input{Kind: core.InFrame, Link: q.link(), Frame: again})
				b.StartTimer()
				c.Step(now, core.Input{Kind: core.InFrame, Link: q.link(), Frame: stop})
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/prune")
		})
	}
}

// BenchmarkHostileStrays measures a frame that advances the high-water mark by one for an origin with many
// out-of-order entries.
func BenchmarkHostileStrays(b *testing.B) {
	for _, n := range []int{100, 10_000, 100_000} {
		b.Run(fmt.Sprintf("strays=%d", n), func(b *testing.B) {
			w, p := nodeWithPeer(b, nil)
			o := core.Origin{Node: 20, Incarnation: 100}
			for at := 0; at < n; {
				var parts []part
				for range min(n-at, 10_000) {
					parts = append(parts, info(o, 1<<40+uint64(at), fmt.Sprint("k", at), "v", 1, 0))
					at++
				}
				p.send(frame(parts...))
			}
			c, now, to := w.nodes[1].core, core.Now{Mono: w.now, Wall: epoch + w.now}, uint64(0)
			for b.Loop() {
				f := &wire.Frame{Ranges: []wire.Range{{NodeID: o.Node, Incarnation: o.Incarnation, From: to, To: to + 1}}}
				c.Step(now, core.Input{Kind: core.InFrame, Link: p.link(), Frame: f})
				to++
			}
		})
	}
}

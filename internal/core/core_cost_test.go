package core_test

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// idleCore returns a core that has n entries from another origin and three links, with nothing left to send.
func idleCore(t testing.TB, n int) (c *core.Core, now core.Now, link core.LinkID) {
	w, p := nodeWithPeer(t, nil)
	o := core.Origin{Node: 20, Incarnation: 100}
	for at := 0; at < n; {
		b := []byte(nil)
		from := at
		for ; at < n && at < from+1000; at++ {
			b = info(o, uint64(at)+1, fmt.Sprint("key:", at), strings.Repeat("v", 100), int64(at), 0)(b)
		}
		p.send(claim(o, uint64(from), uint64(at))(b))
	}
	for id := range uint64(2) {
		w.admitted(t, 11+id, 1, wire.Chord)
	}
	w.run(500 * ms)
	return w.nodes[1].core, core.Now{Mono: w.now, Wall: epoch + w.now}, p.link()
}

// A step with nothing to send must not allocate, however many entries the node has.
func TestIdleStepAllocatesNothing(t *testing.T) {
	c, now, link := idleCore(t, 10_000)
	for name, in := range map[string]core.Input{
		"a deadline":      {Kind: core.InDeadline},
		"a frame is sent": {Kind: core.InSent, Link: link},
		"a ping":          {Kind: core.InFrame, Link: link, Frame: &wire.Frame{Ping: &wire.Ping{}}},
	} {
		sends := 0
		if got := testing.AllocsPerRun(100, func() { sends += len(c.Step(now, in).Sends) }); got != 0 || sends != 0 {
			t.Errorf("%s: %v allocations a step and %d frames, want none", name, got, sends)
		}
	}
}

// A peer repeatedly sends tiny grafts for a few entries. Each response must allocate only a modest amount of
// memory.
func TestSmallGraftResponsesAllocateLittle(t *testing.T) {
	const answers = 50
	w, p := nodeWithPeer(t, nil)
	q := w.admitted(t, 11, 1, wire.Chord)
	o := core.Origin{Node: 20, Incarnation: 100}
	var infos []part
	for seq := uint64(1); seq <= 40; seq++ {
		infos = append(infos, info(o, seq, fmt.Sprint("k", seq), "v", 1, 0))
	}
	p.send(frame(append(infos, claim(o, 0, 40))...))
	w.run(second)
	q.drop()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range answers {
		q.send(frame(graft(o, 0)))
		w.run(10 * ms)
		if f := q.recv(); f == nil || len(f.Infos) != 40 {
			t.Fatalf("the peer gets %+v, want 40 entries", f)
		}
		q.drop()
	}
	runtime.ReadMemStats(&after)
	if got := (after.TotalAlloc - before.TotalAlloc) / answers; got > 300_000 {
		t.Errorf("an answer allocates %d bytes, want 300,000 at most", got)
	}
}

// atMostTenfold fails the test if cost returns more than ten times what than returns. To tolerate noise from other
// processes, it runs both up to 20 times and compares the minimums.
func atMostTenfold(t *testing.T, what string, cost func() time.Duration, other string, than func() time.Duration) {
	t.Helper()
	least, most := time.Duration(math.MaxInt64), time.Duration(math.MaxInt64)
	tick := clockTick() // a run that is shorter than a tick may measure zero
	for range 20 {
		least, most = min(least, cost()), min(most, 10*max(than(), tick))
		if least <= most {
			return
		}
	}
	t.Errorf("%s take %v, and %s %v; want at most 10 times as long", what, least, other, most/10)
}

// clockTick returns the smallest step of the real clock, which is up to 15.6 ms on Windows.
func clockTick() time.Duration {
	tick := time.Duration(math.MaxInt64)
	for range 3 {
		start, step := time.Now(), time.Duration(0)
		for step == 0 {
			step = time.Since(start)
		}
		tick = min(tick, step)
	}
	return tick
}

// The cost of recording another writer of a key must not grow with the number of origins that have written it.
func TestManyWritersOfOneKeyAreCheap(t *testing.T) {
	if testing.Short() {
		t.Skip("measures CPU time with 32,000 origins")
	}
	const origins, keys = 32_000, 2000
	cost := func(keys uint64) time.Duration {
		w, p := nodeWithPeer(t, nil)
		o := core.Origin{Node: 20, Incarnation: 100}
		var infos, all, writers []part
		for i := range keys {
			infos = append(infos, info(o, i+1, fmt.Sprint("k", i), "v", 1, 0))
		}
		for i := range uint64(origins) {
			o := core.Origin{Node: 100 + i, Incarnation: 100}
			all, writers = append(all, declare(o, 0)), append(writers, superseded(o, 1, fmt.Sprint("k", i%keys)))
		}
		p.send(frame(append(infos, claim(o, 0, keys))...))
		p.send(frame(all...))
		f, err := decode(frame(writers...))
		if err != nil {
			t.Fatal(err)
		}
		now, start := core.Now{Mono: w.now, Wall: epoch + w.now}, time.Now()
		for range 3 {
			w.nodes[1].core.Step(now, core.Input{Kind: core.InFrame, Link: p.link(), Frame: f})
		}
		return time.Since(start)
	}
	atMostTenfold(t, "writers of one key", func() time.Duration { return cost(1) }, "writers of many keys", func() time.Duration { return cost(keys) })
}

// A peer repeatedly sends a matching digest. The node must not iterate over all origins each time.
func TestEqualDigestIsProcessedOnce(t *testing.T) {
	cost := func(origins uint64) time.Duration {
		w, p := nodeWithPeer(t, nil)
		var all []part
		for i := range origins {
			o := core.Origin{Node: 100 + i, Incarnation: 100}
			all = append(all, info(o, 1, fmt.Sprint("k", i), "v", 1, 0), claim(o, 0, 1))
		}
		p.send(frame(all...))
		w.run(100 * ms)
		c, now := w.nodes[1].core, core.Now{Mono: w.now, Wall: epoch + w.now}
		ask := &wire.Frame{Ping: &wire.Ping{Ask: true, ID: 1, Digest: c.Digest()}}
		least := time.Duration(math.MaxInt64)
		for range 50 {
			now.Mono += 10 * ms
			now.Wall += 10 * ms
			start := time.Now()
			out := c.Step(now, core.Input{Kind: core.InFrame, Link: p.link(), Frame: ask})
			least = min(least, time.Since(start))
			for len(out.Sends) > 0 {
				out = c.Step(now, core.Input{Kind: core.InSent, Link: p.link()})
			}
		}
		return least
	}
	if few, many := cost(100), cost(20_000); many > 20*few {
		t.Errorf("an answer takes %v with 100 origins and %v with 20,000, want less than 20 times as long", few, many)
	}
}

// BenchmarkNothingNew measures a step of a node with three links and nothing to send.
func BenchmarkNothingNew(b *testing.B) {
	for _, n := range []int{100, 10_000} {
		b.Run(fmt.Sprintf("infos=%d", n), func(b *testing.B) {
			c, now, link := idleCore(b, n)
			in := core.Input{Kind: core.InSent, Link: link}
			b.ReportAllocs()
			for b.Loop() {
				c.Step(now, in)
			}
		})
	}
}

// BenchmarkAdd measures writing 100-byte entries to a thousand keys in turn, and pushing them on one link.
func BenchmarkAdd(b *testing.B) {
	w := newWorld(1, nil)
	w.start(1)
	p := w.admitted(b, 10, 1, wire.Join)
	p.send(frame(graft(w.origin(1), 0)))
	c, link := w.nodes[1].core, p.link()
	keys, value := make([]string, 1000), strings.Repeat("v", 100)
	for i := range keys {
		keys[i] = fmt.Sprint("key:", i)
	}
	now, i := core.Now{Mono: w.now, Wall: epoch + w.now}, 0
	b.ReportAllocs()
	for b.Loop() {
		now.Mono += 10 * ms
		now.Wall += 10 * ms
		out := c.Step(now, core.Input{Kind: core.InCommand, Command: &core.Command{Op: core.OpAdd, Key: keys[i%1000], Value: value}})
		if len(out.Sends) > 0 {
			c.Step(now, core.Input{Kind: core.InSent, Link: link})
		}
		c.Step(now, core.Input{Kind: core.InFrame, Link: link, Frame: &wire.Frame{}}) // keeps the link from timing out
		i++
	}
}

// BenchmarkTakeIn measures applying a frame of a thousand 100-byte entries and building the first frame that
// forwards them. Decoding is not timed.
func BenchmarkTakeIn(b *testing.B) {
	o := core.Origin{Node: 20, Incarnation: 100}
	const infos = 1000
	w, p := nodeWithPeer(b, nil)
	q := w.admitted(b, 11, 1, wire.Chord)
	q.send(frame(graft(o, 0)))
	c, now := w.nodes[1].core, core.Now{Mono: w.now, Wall: epoch + w.now}
	var f *wire.Frame
	b.ReportAllocs()
	for round := 0; b.Loop(); round++ {
		b.StopTimer()
		var bytes []byte
		for i := range uint64(infos) {
			seq := uint64(round)*infos + i + 1
			bytes = info(o, seq, fmt.Sprint("key:", i), strings.Repeat("v", 100), int64(seq), 0)(bytes)
		}
		bytes = claim(o, uint64(round)*infos, uint64(round+1)*infos)(bytes)
		var err error
		if f, err = decode(bytes); err != nil {
			b.Fatal(err)
		}
		now.Mono += 100 * ms
		c.Step(now, core.Input{Kind: core.InFrame, Link: q.link(), Frame: &wire.Frame{}})
		for _, l := range []core.LinkID{p.link(), q.link()} {
			for len(c.Step(now, core.Input{Kind: core.InSent, Link: l}).Sends) > 0 { // drain the remaining frames
			}
		}
		b.StartTimer()
		out := c.Step(now, core.Input{Kind: core.InFrame, Link: p.link(), Frame: f})
		if len(out.Sends) == 0 {
			b.Fatal("nothing is passed on")
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/infos, "ns/info")
}

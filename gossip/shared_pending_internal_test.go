package gossip

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A pendingModel queues and ends writes without a node, and knows which of them are pending.
type pendingModel struct {
	q      commands
	queue  []*command        // the writes that have not ended, oldest first
	latest map[string]uint64 // the sequence number of each key's pending write
}

func newPendingModel() *pendingModel {
	return &pendingModel{q: commands{pendingWrites: make(map[string]*pendingWrite)}, latest: make(map[string]uint64)}
}

func (m *pendingModel) write(key string) {
	c := &command{Key: key, N: m.q.next()}
	m.q.addPending(key, &pendingWrite{n: c.N})
	m.queue = append(m.queue, c)
	m.latest[key] = c.N
}

// end ends the write at index i of the queue, and moves the oldest write to its place.
func (m *pendingModel) end(i int) {
	c := m.queue[i]
	m.queue[i] = m.queue[0]
	m.queue = m.queue[1:]
	m.q.endWrite(c)
	if m.latest[c.Key] == c.N {
		delete(m.latest, c.Key)
	}
}

// TestPendingWritesMatchMap compares searches with a map, while the queue repeatedly grows to several blocks and drains.
func TestPendingWritesMatchMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	randomKey := func() string { return strconv.FormatInt(rng.Int64N(3000), 4) } // many keys are prefixes of others
	m := newPendingModel()
	for step := range 40_000 {
		isGrowing := step/5000%2 == 0
		switch {
		case len(m.queue) == 0 || isGrowing == (rng.IntN(5) > 0):
			m.write(randomKey())
		case step < 20_000:
			m.end(0)
		default:
			m.end(rng.IntN(len(m.queue)))
		}
		if step%50 != 0 {
			continue
		}

		r := keyRange{prefix: randomKey()}
		r.prefix = r.prefix[:rng.IntN(len(r.prefix)+1)]
		if rng.IntN(2) == 0 {
			r.after = r.prefix + randomKey()[1:]
		}
		limit := []int{1, 10, pendingPage, math.MaxInt}[rng.IntN(4)]
		writes, last := m.q.pendingIn(r, limit)

		var got, want []string
		for _, w := range writes {
			got = append(got, fmt.Sprint(w.key, " ", w.n))
		}
		hasAny := false
		for key, n := range m.latest {
			hasAny = hasAny || strings.HasPrefix(key, r.prefix)
			if strings.HasPrefix(key, r.prefix) && key > r.after && (last == "" || key <= last) {
				want = append(want, fmt.Sprint(key, " ", n))
			}
		}
		slices.Sort(want)
		if !slices.Equal(got, want) || len(got) > limit || last != "" && last <= r.after {
			t.Fatalf("step %d: pendingIn(%q, %d) = %q, %q, want %q", step, r, limit, got, last, want)
		}
		if got := m.q.hasPending(r.prefix); got != hasAny {
			t.Fatalf("step %d: hasPending(%q) = %t, want %t", step, r.prefix, got, hasAny)
		}
		if n := len(m.q.pendingKeys.open.keys); n > keysPerBlock {
			t.Fatalf("step %d: a search scans %d keys under the lock, want at most %d", step, n, keysPerBlock)
		}
	}
}

// TestPendingKeysFollowQueue keeps the queue from draining, while ever more keys are written so often that they stay pending.
func TestPendingKeysFollowQueue(t *testing.T) {
	const queued, rounds = 2 * keysPerBlock, 50
	m := newPendingModel()
	for round := range rounds {
		for i := range keysPerBlock {
			if i <= round {
				m.write(fmt.Sprint("hot", i))
			} else {
				m.write(fmt.Sprint(round, "/", i))
			}
			if len(m.queue) > queued {
				m.end(0)
			}
		}
	}
	if got, want := len(m.q.pendingKeys.sealed), queued/keysPerBlock; got > want {
		t.Errorf("%d queued writes keep %d sealed blocks, want at most %d", queued, got, want)
	}
}

func TestBurstLeavesNoMemory(t *testing.T) {
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	for _, test := range []struct {
		writes int
		tidies bool
	}{{writes: 5 * largeBurst}, {writes: largeBurst - 1, tidies: true}} {
		m := newPendingModel()
		before := heap()
		for i := range test.writes {
			m.write(strconv.Itoa(i))
		}
		for len(m.queue) > 0 {
			m.end(0)
		}
		m.queue = nil
		m.latest = nil
		if test.tidies {
			m.q.shrinkPending()
		}
		if got, want := heap()-before, int64(200<<10); got > want {
			t.Errorf("a burst of %d writes leaves %d bytes, want at most %d", test.writes, got, want)
		}
		runtime.KeepAlive(m)
	}
}

// pauseLoop blocks the loop of g, so that writes stay pending until the caller resumes it.
func pauseLoop(g *Gossip) (resume func()) {
	resumed := make(chan struct{})
	g.inbox.call(func() { <-resumed })
	synctest.Wait()
	return func() { close(resumed) }
}

// TestUpdateWaitsForLastQueuedVersion calls Update when the loop has processed the first of two versioned writes. Reads do not
// show the second one yet, so an Update that did not wait for it would overwrite it unseen.
func TestUpdateWaitsForLastQueuedVersion(t *testing.T) {
	inBubble(t, func(t *testing.T, g *Gossip) {
		view, err := NewKey("k", JSON[int](), nil).View(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		// Each write gets a batch of its own, which begins with a pause.
		resume := pauseLoop(g)
		for i, value := range []string{"100", "200"} {
			opts := &WriteOptions{Version: time.Now().Add(time.Duration(i-60) * time.Minute), NoWait: true}
			if err := g.Put(t.Context(), "k:x", []byte(value), opts); err != nil {
				t.Error(err)
			}
			next := pauseLoop(g)
			resume()
			synctest.Wait()
			resume = next
		}
		if got, _ := view.Get("x"); got != 100 {
			t.Errorf("between the two writes, the value is %d, want 100", got)
		}

		updated := make(chan error)
		go func() {
			updated <- view.Update(t.Context(), "x", func(n int, _ bool) (int, error) { return n + 1, nil })
		}()
		synctest.Wait()
		resume()
		if err := <-updated; err != nil {
			t.Fatal(err)
		}
		if got, _ := view.Get("x"); got != 201 {
			t.Errorf("after Update, the value is %d, want 201", got)
		}
	})
}

// TestInfosAfterMergesPages reads many pages of records and pending writes. Their densities differ between the parts of the
// key space, so that each of the two ends some pages, and some pages have only deletions.
func TestInfosAfterMergesPages(t *testing.T) {
	inBubble(t, func(t *testing.T, g *Gossip) {
		const part = 3 * pendingPage
		want := make(map[string]string)
		write := func(from, to, step int, value string) {
			for i := from; i < to; i += step {
				key := fmt.Sprintf("k:%05d", i)
				var err error
				if value == "" {
					err = g.Delete(t.Context(), key, &WriteOptions{NoWait: true})
					delete(want, key)
				} else {
					err = g.AddInfo(key, []byte(value), 0)
					want[key] = value
				}
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		write(0, 2*part, 1, "published")
		write(2*part, 4*part, 7, "published")
		synctest.Wait()

		defer pauseLoop(g)()
		write(0, part, 5, "pending")
		write(part, 2*part, 1, "")
		write(2*part, 3*part, 1, "pending")
		write(4*part, 5*part, 1, "pending")
		for _, after := range []string{"", "k:00100", "k:01000", "k:03500", "l"} {
			var got, wanted []string
			for key, info := range g.InfosAfter("k:", after) {
				got = append(got, key+"="+string(info.Value))
			}
			for _, key := range slices.Sorted(maps.Keys(want)) {
				if key > after {
					wanted = append(wanted, key+"="+want[key])
				}
			}
			if !slices.Equal(got, wanted) {
				t.Errorf("InfosAfter(%q) yields %d entries, which differ from the %d that were written", after, len(got), len(wanted))
			}
		}
	})
}

// TestShortReadsDoNotCopyQueue checks the reads that match all pending writes, but need few of them.
func TestShortReadsDoNotCopyQueue(t *testing.T) {
	inBubble(t, func(t *testing.T, g *Gossip) {
		view, err := NewKey("k", Bytes(), nil).View(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		view.Version()
		defer pauseLoop(g)()
		for i := range 10_000 {
			if err := g.AddInfo(fmt.Sprint("k:", i), nil, 0); err != nil {
				t.Fatal(err)
			}
		}

		if got := testing.AllocsPerRun(10, func() { view.Version() }); got != 0 {
			t.Errorf("Version allocates %v times, want 0", got)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range g.InfosAfter("k:", "") {
			break
		}
		runtime.ReadMemStats(&after)
		if got, want := after.TotalAlloc-before.TotalAlloc, uint64(300<<10); got > want {
			t.Errorf("the first entry of InfosAfter allocates %d bytes, want at most %d", got, want)
		}
	})
}

// TestReadsSeeWritesDuringBurst reads by prefix from several goroutines, while one writes and the loop publishes. Each read must
// see all writes that returned before it began, whether they are pending, published, or moving from one state to the other.
func TestReadsSeeWritesDuringBurst(t *testing.T) {
	inBubble(t, func(t *testing.T, g *Gossip) {
		const rounds, perRound = 3, 3 * keysPerBlock
		view, err := NewKey("k", Bytes(), nil).View(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		// Write number i stores i under suffix(i). Each round overwrites half of the keys of the previous one.
		suffix := func(i int) string { return strconv.Itoa(i - i/perRound*perRound/2) }
		values := func(infos iter.Seq2[string, Info]) iter.Seq2[string, []byte] {
			return func(yield func(string, []byte) bool) {
				infos(func(key string, info Info) bool { return yield(key[len("k:"):], info.Value) })
			}
		}
		var written atomic.Int64
		check := func(name string, read func() iter.Seq2[string, []byte]) {
			n := int(written.Load())
			seen := make(map[string]int)
			previous := ""
			for key, value := range read() {
				if key <= previous {
					t.Errorf("%s yields %q after %q", name, key, previous)
				}
				previous = key
				seen[key], _ = strconv.Atoi(string(value))
			}
			for i := range n {
				if got, ok := seen[suffix(i)]; !ok || got < i {
					t.Errorf("after %d writes, %s misses write %d", n, name, i)
					return
				}
			}
		}
		var version uint64
		var cached map[string][]byte
		reads := map[string]func() iter.Seq2[string, []byte]{
			"Infos":      func() iter.Seq2[string, []byte] { return values(g.Infos("k:")) },
			"InfosAfter": func() iter.Seq2[string, []byte] { return values(g.InfosAfter("k:", "")) },
			"View.All":   view.All,
			"a copy that follows View.Version": func() iter.Seq2[string, []byte] {
				if v := view.Version(); v != version {
					version = v
					cached = maps.Collect(view.All())
				}
				return func(yield func(string, []byte) bool) {
					for _, key := range slices.Sorted(maps.Keys(cached)) {
						if !yield(key, cached[key]) {
							return
						}
					}
				}
			},
		}
		write := func(count int) {
			for range count {
				i := int(written.Load())
				if err := g.AddInfo("k:"+suffix(i), []byte(strconv.Itoa(i)), 0); err != nil {
					t.Error(err)
				}
				written.Add(1)
			}
		}

		for range rounds {
			// The readers find several unsorted blocks, however fast the loop is.
			resume := pauseLoop(g)
			write(perRound - keysPerBlock + 1)
			var wg sync.WaitGroup
			for name, read := range reads {
				wg.Go(func() {
					for range 4 {
						check(name, read)
					}
				})
			}
			wg.Go(func() { write(keysPerBlock - 1) })
			wg.Go(resume)
			wg.Wait()
		}
	})
}

package threadtest_test

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
)

// This file has the helpers of the tests that write and read entries.

// family returns the typed key whose family has the results of the function key.
func family() gossip.Key[[]byte] { return gossip.NewKey("k", gossip.Bytes(), nil) }

// viewOf returns a View of the family without options.
func viewOf(n *grapevine.Node) *gossip.View[[]byte] { return must(family().View(n.Gossip, nil)) }

func queued() *gossip.WriteOptions { return &gossip.WriteOptions{NoWait: true} }

// mixed returns the options of a writer's write number i. Most writes are only queued, and the others keep the queue short.
func mixed(i int64) *gossip.WriteOptions {
	if i%101 == 0 || i%256 < 32 && i%3 == 0 {
		return nil
	}
	return queued()
}

// pastVersion returns a version that rises with i, and is older than any write without a version.
func pastVersion(i int64) time.Time { return time.Unix(1e9, i) }

// stampOf returns the timestamp of the entry under key, or 0 if there is none.
func stampOf(n *grapevine.Node, key string) int64 {
	e, err := n.Explain(key)
	if err != nil {
		return 0
	}
	return e.Info.Stamp.UnixNano()
}

// contents returns the numbers in the family, by key.
func contents(n *grapevine.Node) map[string]int64 {
	all := make(map[string]int64)
	for key, info := range n.Infos("k:") {
		all[key] = dec(info.Value)
	}
	return all
}

// viewContents is like contents for a View.
func viewContents(v *gossip.View[[]byte]) map[string]int64 {
	all := make(map[string]int64)
	for suffix, value := range v.All() {
		all["k:"+suffix] = dec(value)
	}
	return all
}

// A keyReader returns the number under a key of the family, or 0.
type keyReader struct {
	name string
	read func(key string) int64
}

// keyReaders returns every way to read one key.
func keyReaders(n *grapevine.Node) []keyReader {
	v := viewOf(n)
	return []keyReader{
		{"GetInfo", func(k string) int64 { return get(n, k) }},
		{"Explain", func(k string) int64 {
			e, _ := n.Explain(k)
			return dec(e.Info.Value)
		}},
		{"Infos", func(k string) int64 { return dec(maps.Collect(n.Infos(k))[k].Value) }},
		{"InfosAfter", func(k string) int64 { return dec(maps.Collect(n.InfosAfter(k, ""))[k].Value) }},
		{"View.Get", func(k string) int64 {
			value, _ := v.Get(k[len("k:"):])
			return dec(value)
		}},
		{"View.All", func(k string) int64 { return viewContents(v)[k] }},
	}
}

// pad adds enough unrelated entries that reads by prefix use an index.
func (r *race) pad(n *grapevine.Node) {
	for i := range 200 {
		r.ok(n.AddInfo(fmt.Sprint("pad:", i), nil, 0))
	}
	r.ok(n.Sync(r.Context()))
}

// churnKeys is the number of keys that churn writes.
const churnKeys = 23

// churn makes write number i of a writer that sets keys to rising numbers, and deletes them. It returns the key and its number,
// which is 0 after a deletion.
func (r *race) churn(n *grapevine.Node, i int64) (k string, value int64) {
	k = key(i % churnKeys)
	if i%5 == 0 {
		r.ok(n.Delete(r.Context(), k, mixed(i)))
		return k, 0
	}
	r.ok(n.Put(r.Context(), k, enc(i), mixed(i)))
	return k, i
}

// bursts writes count bursts of churn on the first node. It calls begin during each burst, in parallel with the writes. Once all
// nodes have the burst, it calls the result of begin with their contents.
func (r *race) bursts(nodes []*grapevine.Node, count int64, begin func(burst int64) (end func(want map[string]int64))) {
	const size = 60
	r.pad(nodes[0])
	want := make(map[string]int64)
	for burst := range count {
		var wg sync.WaitGroup
		var end func(map[string]int64)
		for j := range int64(size) {
			if j == burst*7%size {
				wg.Go(func() { end = begin(burst) })
				runtime.Gosched()
			}
			k, value := r.churn(nodes[0], burst*size+j+1)
			want[k] = value
		}
		wg.Wait()

		for _, n := range nodes {
			for k := range want {
				r.ok(n.WaitRevision(r.Context(), k, must(nodes[0].Revision(r.Context(), k))))
			}
		}
		maps.DeleteFunc(want, func(_ string, value int64) bool { return value == 0 })
		end(want)
		if r.hasFailures() {
			return // every further burst might wait for as long as patience allows
		}
	}
}

func (r *race) hasFailures() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.failed) > 0
}

// background runs f on a new goroutine. When the test ends, it waits for f, which must return once the test's context is done.
func (r *race) background(f func()) {
	var wg sync.WaitGroup
	wg.Go(f)
	r.Cleanup(wg.Wait)
}

// patient returns a context that ends with the test, or when the test has waited too long.
func (r *race) patient() context.Context {
	ctx, cancel := context.WithTimeout(r.Context(), patience)
	r.Cleanup(cancel)
	return ctx
}

// A trapClock is the system clock, except that a test can move it forward, and can run code inside one reading.
type trapClock struct {
	clock.Clock
	offset atomic.Int64
	trap   atomic.Pointer[clockTrap]
}

// A clockTrap runs f in the first reading of the clock that the given functions make.
type clockTrap struct {
	callers []string // see isCalledFrom
	before  bool     // whether f runs before the time is read
	f       func()
}

// startTrapped returns a race and one node on a trapClock. The function configure may be nil.
func startTrapped(t *testing.T, configure func(*gossip.Config)) (*race, *grapevine.Node, *trapClock) {
	r := newRace(t)
	c := &trapClock{Clock: clock.System()}
	nodes := r.nodes(1, grapevine.Config{Configure: func(cfg *gossip.Config) {
		cfg.Clock = c
		if configure != nil {
			configure(cfg)
		}
	}})
	return r, nodes[0], c
}

func (c *trapClock) Now() time.Time {
	trap := c.trap.Load()
	isSprung := trap != nil && isCalledFrom(trap.callers...) && c.trap.CompareAndSwap(trap, nil)
	if isSprung && trap.before {
		trap.f()
	}
	now := c.Clock.Now().Add(time.Duration(c.offset.Load()))
	if isSprung && !trap.before {
		trap.f()
	}
	return now
}

// isCalledFrom reports whether each of the given texts is part of the name of a function on the stack.
func isCalledFrom(names ...string) bool {
	stack, _, _ := strings.Cut(string(debug.Stack()), "\ncreated by ")
	return !slices.ContainsFunc(names, func(name string) bool { return !strings.Contains(stack, name) })
}

func (c *trapClock) advance(d time.Duration) { c.offset.Add(int64(d)) }

// whileLoopIsHeld calls f while the event loop of n is stopped in the clock, so that the writes of f stay queued.
func (r *race) whileLoopIsHeld(n *grapevine.Node, c *trapClock, f func()) {
	isHeld := make(chan struct{})
	release := make(chan struct{})
	c.trap.Store(&clockTrap{callers: []string{"gossip.(*loop)."}, f: func() {
		close(isHeld)
		<-release
	}})
	r.ok(n.AddInfo("wake", nil, 0))
	<-isHeld
	defer close(release)
	f()
}

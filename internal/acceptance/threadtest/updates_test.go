package threadtest_test

import (
	"errors"
	"maps"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
)

// updateFrame is the name of View.Update in a stack trace.
const updateFrame = "gossip.(*View[...]).Update"

// increment is a function for View.Update that leaves an absent key absent.
func increment(old []byte, found bool) ([]byte, error) {
	if !found {
		return nil, gossip.ErrNotFound
	}
	return enc(dec(old) + 1), nil
}

func TestUpdateIsAtomicBesideOtherWrites(t *testing.T) {
	for _, beside := range []string{"Update", "Put", "Delete"} {
		t.Run(beside, func(t *testing.T) {
			r, nodes := start(t, 1)
			n := nodes[0]
			r.ok(n.Put(t.Context(), "k:x", enc(0), nil))
			var updates atomic.Int64
			for range 2 {
				v := viewOf(n)
				r.loop(scaled(200), func(int64) {
					err := v.Update(t.Context(), "x", increment)
					if !errors.Is(err, gossip.ErrNotFound) && r.ok(err) {
						updates.Add(1)
					}
					runtime.Gosched()
				})
			}
			if beside == "Update" {
				r.run()
				r.want(get(n, "k:x") == updates.Load(), "%d of %d updates remain", get(n, "k:x"), updates.Load())
				return
			}

			r.loop(scaled(200), func(i int64) {
				r.ok(n.Put(t.Context(), "k:x", enc(i<<32), nil))
				r.ok(n.Sync(t.Context()))
				r.want(get(n, "k:x")>>32 == i, "Update has undone a Put")
				if beside == "Delete" {
					r.ok(n.Delete(t.Context(), "k:x", nil))
					r.ok(n.Sync(t.Context()))
					r.want(get(n, "k:x") == 0, "Update has brought a deleted key back")
				}
			})
			r.run()
			r.want(n.Stats().InfosRefused == 0, "%d writes count as refused, want 0", n.Stats().InfosRefused)
		})
	}
}

// The other write is made when Update reads the clock in order to queue its own, which is its last step that a test can delay.
// The key k:x has the value 1 at first.
func TestUpdateSeesWriteJustBeforeItsOwn(t *testing.T) {
	type setup struct {
		*race
		n     *grapevine.Node
		clock *trapClock
	}
	put := func(value int64, opts *gossip.WriteOptions) func(setup) {
		return func(s setup) { s.ok(s.n.Put(s.Context(), "k:x", enc(value), opts)) }
	}
	for _, tt := range []struct {
		name    string
		options *gossip.KeyOptions
		write   func(setup)
		want    int64
	}{
		{name: "Put", write: put(10, nil), want: 11},
		{name: "Put with NoWait", write: put(10, queued()), want: 11},
		{name: "Put with Ephemeral", write: put(10, &gossip.WriteOptions{Ephemeral: true}), want: 11},
		{name: "Put with Version", write: put(10, &gossip.WriteOptions{Version: time.Now().Add(time.Hour)}), want: 11},
		{name: "Put of the same result", options: &gossip.KeyOptions{SkipUnchanged: true}, write: put(2, nil), want: 3},
		{name: "Delete", write: func(s setup) { s.ok(s.n.Delete(s.Context(), "k:x", nil)) }},
		{name: "AddInfos", want: 11, write: func(s setup) {
			s.ok(s.n.AddInfos(s.Context(), maps.All(map[string]gossip.Info{"k:x": {Value: enc(10)}})))
		}},
		{name: "Announce", write: func(s setup) { must(s.n.Announce(s.Context(), "k:x", enc(10))) }, want: 11},
		{name: "expiry", write: func(s setup) { s.clock.advance(11 * time.Minute) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r, n, clock := startTrapped(t, nil)
			r.ok(n.Put(t.Context(), "k:x", enc(1), &gossip.WriteOptions{TTL: 10 * time.Minute}))
			v := must(gossip.NewKey("k", gossip.Bytes(), tt.options).View(n.Gossip, nil))

			write := sync.OnceFunc(func() { tt.write(setup{r, n, clock}) })
			clock.trap.Store(&clockTrap{callers: []string{updateFrame, "gossip.(*Gossip).submit"}, before: true, f: write})
			err := v.Update(t.Context(), "x", increment)
			r.want(err == nil || tt.want == 0, "Update: %v", err)
			r.want(clock.trap.Load() == nil, "Update has not read the clock where the test expects it")
			r.want(get(n, "k:x") == tt.want, "the value is %d, want %d", get(n, "k:x"), tt.want)
		})
	}
}

// Reads do not see a versioned write until the node has applied it. Update must not overwrite such a write unseen.
func TestUpdateSeesQueuedVersionedWrite(t *testing.T) {
	byValue := func(value []byte) time.Time { return pastVersion(dec(value)) }
	for name, opts := range map[string]*gossip.ViewOptions[[]byte]{"unversioned": nil, "versioned": {Version: byValue}} {
		t.Run(name, func(t *testing.T) {
			r, n, clock := startTrapped(t, nil)
			r.ok(n.Put(t.Context(), "k:x", enc(1), &gossip.WriteOptions{Version: pastVersion(1)}))
			v := must(family().View(n.Gossip, opts))

			var wg sync.WaitGroup
			r.whileLoopIsHeld(n, clock, func() {
				r.ok(n.Put(t.Context(), "k:x", enc(10), &gossip.WriteOptions{Version: pastVersion(10), NoWait: true}))
				isWaiting := make(chan struct{})
				clock.trap.Store(&clockTrap{callers: []string{updateFrame, "gossip.(*Gossip).awaitProcessed"}, f: func() { close(isWaiting) }})
				wg.Go(func() { r.ok(v.Update(t.Context(), "x", increment)) })
				<-isWaiting
			})
			wg.Wait()
			r.want(get(n, "k:x") == 11, "the value is %d, want 11", get(n, "k:x"))
		})
	}
}

// A versioned Update has succeeded even if another write replaces it before the call returns.
func TestVersionedUpdateSucceedsBeforeLaterPut(t *testing.T) {
	r, n, clock := startTrapped(t, nil)
	r.ok(n.Put(t.Context(), "k:x", enc(1), &gossip.WriteOptions{Version: pastVersion(1)}))
	v := must(family().View(n.Gossip, &gossip.ViewOptions[[]byte]{
		Version: func(value []byte) time.Time { return pastVersion(dec(value)) },
	}))
	clock.trap.Store(&clockTrap{callers: []string{updateFrame, "gossip.(*Gossip).awaitProcessed"}, f: func() {
		r.ok(n.Put(t.Context(), "k:x", enc(10), nil))
	}})
	r.ok(v.Update(t.Context(), "x", increment))
	r.want(get(n, "k:x") == 10, "the value is %d, want 10", get(n, "k:x"))
}

// A rateClock is the system clock, except that it runs a function when a write first waits for Limits.WriteRate.
type rateClock struct {
	clock.Clock
	onWait atomic.Pointer[func()]
}

func (c *rateClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	if isCalledFrom(updateFrame, "gossip.(*Gossip).submitWaiting") {
		if onWait := c.onWait.Swap(nil); onWait != nil {
			(*onWait)()
		}
	}
	return c.Clock.AfterFunc(d, f)
}

func TestUpdateSeesWriteWhileItWaitsForWriteRate(t *testing.T) {
	for _, writer := range []string{"this node", "another node"} {
		t.Run(writer, func(t *testing.T) {
			r := newRace(t)
			clock := &rateClock{Clock: clock.System()}
			nodes := r.nodes(2, grapevine.Config{Configure: func(cfg *gossip.Config) {
				cfg.Clock = clock
				cfg.Limits.WriteRate = 5
			}})
			n, other := nodes[0], nodes[0]
			if writer == "another node" {
				other = nodes[1]
			}
			r.ok(n.Put(t.Context(), "k:x", enc(1), nil))
			must(other.WaitFor(t.Context(), "k:x", nil))

			// A deletion need not wait for the rate.
			remove := func() {
				r.ok(other.Delete(t.Context(), "k:x", nil))
				r.ok(n.WaitRevision(t.Context(), "k:x", must(other.Revision(t.Context(), "k:x"))))
			}
			clock.onWait.Store(&remove)

			// The updates use up the rate, until one has to wait.
			v := viewOf(n)
			for range 1000 {
				err := v.Update(t.Context(), "x", increment)
				if clock.onWait.Load() == nil {
					r.want(errors.Is(err, gossip.ErrNotFound), "Update = %v, want ErrNotFound", err)
					r.want(get(n, "k:x") == 0, "Update has brought a deleted key back")
					return
				}
				r.ok(err)
			}
		})
	}
}

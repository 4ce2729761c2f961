package conformance_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// The plugins in this file work at first, and fail with time, load or use.

// sending returns links that pass each frame to send, with its number.
func sending(send func(l *baseLink, n int, frame []byte) error) breakLink {
	return func(_ *baseNet, l *baseLink) transport.Link {
		n := 0
		return brokenLink{Link: l, send: func(frame []byte) error { n++; return send(l, n, frame) }}
	}
}

// withSlots returns a transport that can dial 100 times, counting the dials for whose error keeps returns true.
func withSlots(keeps func(error) bool) breakTransport {
	return func(_ *baseNet, b *baseTransport) transport.Transport {
		var used atomic.Int32
		return brokenTransport{baseTransport: b, dial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			if used.Load() >= int32(scaled(100, 10)) {
				return nil, errors.New("no free slot")
			}
			l, err := b.Dial(ctx, to)
			if keeps(err) {
				used.Add(1)
			}
			return l, err
		}}
	}
}

var agingTransports = []broken{
	{caughtBy: "link-outlives-context", how: "keeps the deadline of Dial", transport: func(_ *baseNet, b *baseTransport) transport.Transport {
		return brokenTransport{baseTransport: b, dial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			l, err := b.Dial(ctx, to)
			if deadline, ok := ctx.Deadline(); ok && err == nil {
				time.AfterFunc(time.Until(deadline), func() { l.Close() })
			}
			return l, err
		}}
	}},
	{caughtBy: "sizes", how: "takes a frame for its keepalive", link: sending(func(l *baseLink, _ int, frame []byte) error {
		if string(frame) == "ping" {
			return nil
		}
		return l.Send(frame)
	})},
	{caughtBy: "duplex", how: "has one lock for Send and Recv", link: func(_ *baseNet, l *baseLink) transport.Link {
		turn := make(chan struct{}, 1)
		return brokenLink{Link: l,
			send: func(frame []byte) error { turn <- struct{}{}; defer func() { <-turn }(); return l.Send(frame) },
			recv: func() ([]byte, error) { turn <- struct{}{}; <-turn; return l.Recv() }}
	}},
	{caughtBy: "close-does-not-wait", how: "waits for a goodbye", link: func(_ *baseNet, l *baseLink) transport.Link {
		return brokenLink{Link: l, close: func() error { time.Sleep(5 * time.Second); return l.Close() }}
	}},
	{caughtBy: "close-does-not-wait", how: "waits for a blocked Send", link: func(_ *baseNet, l *baseLink) transport.Link {
		turn := make(chan struct{}, 1)
		return brokenLink{Link: l,
			send: func(frame []byte) error { turn <- struct{}{}; defer func() { <-turn }(); return l.Send(frame) },
			close: func() error {
				select {
				case turn <- struct{}{}:
					<-turn
				case <-time.After(time.Minute):
				}
				return l.Close()
			}}
	}},
	{caughtBy: "parallel-links", how: "shares a buffer among links", transport: func(_ *baseNet, b *baseTransport) transport.Transport {
		var mu sync.Mutex
		var last []byte
		return brokenTransport{baseTransport: b, link: func(l transport.Link) transport.Link {
			return brokenLink{Link: l, send: func(frame []byte) error {
				mu.Lock()
				last = frame
				mu.Unlock()
				pause()
				mu.Lock()
				frame = last
				mu.Unlock()
				return l.Send(frame)
			}}
		}}
	}},
	{caughtBy: "failed-dials", how: "keeps the slot of a failed dial", transport: withSlots(func(err error) bool { return err != nil })},
	{caughtBy: "failed-dials", how: "dials one peer at a time", transport: func(_ *baseNet, b *baseTransport) transport.Transport {
		turn := make(chan struct{}, 1)
		return brokenTransport{baseTransport: b, dial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			turn <- struct{}{}
			defer func() { <-turn }()
			return b.Dial(ctx, to)
		}}
	}},
	{caughtBy: "close-during-dials", how: "returns a link that Close has missed", transport: func(n *baseNet, b *baseTransport) transport.Transport {
		return brokenTransport{baseTransport: b, dial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			l, err := b.Dial(ctx, to)
			pause()
			if isClosed(b.closed) {
				return brokenLink{recv: func() ([]byte, error) { <-n.over; return nil, transport.ErrClosed }, close: func() error { return nil }}, nil
			}
			return l, err
		}}
	}},
	{caughtBy: "backlog", how: "forgets a link that it cannot queue", transport: func(_ *baseNet, b *baseTransport) transport.Transport {
		return brokenTransport{baseTransport: b, dial: func(_ context.Context, to transport.Addr) (transport.Link, error) {
			near, _ := newBaseLink(b, to)
			return b.own(near)
		}}
	}},
	{caughtBy: "churn", how: "keeps the slot of a closed link", transport: withSlots(func(err error) bool { return err == nil })},
	{caughtBy: "churn", how: "keeps a goroutine for each closed link", link: func(n *baseNet, l *baseLink) transport.Link {
		if l.local.String() == "0" {
			go idleWorker(n.over)
		}
		return l
	}},
	{caughtBy: "churn", how: "keeps closed links in a map", transport: func(_ *baseNet, b *baseTransport) transport.Transport {
		var links sync.Map
		return brokenTransport{baseTransport: b, link: func(l transport.Link) transport.Link {
			links.Store(l, true)
			return brokenLink{Link: l}
		}}
	}},
	{caughtBy: "churn", how: "keeps accepted links behind a wrapper", transport: func(_ *baseNet, b *baseTransport) transport.Transport {
		var links sync.Map
		return transport.Wrap(brokenTransport{baseTransport: b, accept: func() (transport.Link, error) {
			l, err := b.Accept()
			links.Store(l, true)
			return l, err
		}}, func(l transport.Link) transport.Link { return l })
	}},
	{caughtBy: "volume", how: "has a 16-bit sequence number", link: sending(func(l *baseLink, n int, frame []byte) error {
		if n == 1<<16 {
			return nil
		}
		return l.Send(frame)
	})},
	{caughtBy: "over-time", how: "keeps the deadline of its handshake", link: func(_ *baseNet, l *baseLink) transport.Link {
		time.AfterFunc(30*time.Second, l.close)
		return l
	}},
	{caughtBy: "over-time", how: "closes idle links", link: func(_ *baseNet, l *baseLink) transport.Link {
		return brokenLink{Link: l, recv: func() ([]byte, error) {
			defer time.AfterFunc(20*time.Second, l.close).Stop()
			return l.Recv()
		}}
	}},
	{caughtBy: "over-time", how: "drops a frame after a timeout", link: sending(func(l *baseLink, _ int, frame []byte) error {
		select {
		case l.out <- frame:
		case <-time.After(10 * time.Second):
		case <-l.closed:
			return transport.ErrClosed
		}
		return nil
	})},
	{caughtBy: "over-time", how: "repeats a part of a write that was slow", link: sending(func(l *baseLink, _ int, frame []byte) error {
		begin := time.Now()
		if err := l.Send(frame); err != nil || time.Since(begin) < time.Second {
			return err
		}
		return l.Send(frame[:len(frame)/2])
	})},
	{caughtBy: "over-time", how: "fails only on the frames of a node", link: sending(func(l *baseLink, n int, frame []byte) error {
		if n > 1 && bytes.Contains(frame, []byte("3/17")) {
			l.Close()
		}
		return l.Send(frame)
	})},
}

var agingStores = []brokenStoreKind{
	{"history", "forgets a key when it compacts", func(d *baseDisk) brokenStore {
		var puts atomic.Int32
		return putting(func(ctx context.Context, s baseStore, key string, value []byte) error {
			if puts.Add(1)%1000 == 0 {
				d.remove("gossip.test.13")
			}
			return s.Put(ctx, key, value)
		})(d)
	}},
	{"node", "loses the keys of a node", putting(func(ctx context.Context, s baseStore, key string, value []byte) error {
		if strings.Count(key, ".") > 1 {
			return nil
		}
		return s.Put(ctx, key, value)
	})},
	{"over-time", "lets values expire", putting(func(ctx context.Context, s baseStore, key string, value []byte) error {
		time.AfterFunc(30*time.Second, func() { s.disk.remove(key) })
		return s.Put(ctx, key, value)
	})},
}

// freezing returns a resolver that repeats its last result for ever once isOver reports true.
func freezing(isOver func(calls int, age time.Duration, err error) bool) breakResolver {
	return func(d *directory, _ <-chan struct{}) resolver.Func {
		begin, calls, isFrozen := time.Now(), 0, false
		var addrs []transport.Addr
		var err error
		return func(ctx context.Context) ([]transport.Addr, error) {
			calls++
			if !isFrozen {
				addrs, err = d.answer(ctx)
				isFrozen = isOver(calls, time.Since(begin), err)
			}
			return addrs, err
		}
	}
}

// discardingLowerIndex sets Changing to a source that restarts at every tenth change, and a resolver that then takes its
// answers for stale ones. Each lookup takes delay.
func discardingLowerIndex(delay time.Duration) func(*conformance.ResolverHarness) {
	return func(h *conformance.ResolverHarness) {
		h.Changing = func(*testing.T) (resolver.Resolver, func() []transport.Addr) {
			changes, index, known := 0, 0, 0
			return resolver.Func(func(context.Context) ([]transport.Addr, error) {
				time.Sleep(delay)
				if changes%10 >= index {
					index, known = changes%10, changes
				}
				return someAddrs(known), nil
			}), func() []transport.Addr { changes++; return someAddrs(changes) }
		}
	}
}

var agingResolvers = []brokenResolverKind{
	{caughtBy: "first-call", how: "keeps the error of a context", resolver: freezing(func(_ int, _ time.Duration, err error) bool { return err != nil })},
	{caughtBy: "recovers", how: "keeps an error", resolver: freezing(func(_ int, _ time.Duration, err error) bool { return err != nil })},
	{caughtBy: "many-changes", how: "stops following", resolver: freezing(func(calls int, _ time.Duration, _ error) bool { return calls > 32 })},
	{caughtBy: "many-changes", how: "discards a lower index", adapt: discardingLowerIndex(0)},
	{caughtBy: "many-changes", how: "is slow and discards a lower index", adapt: discardingLowerIndex(2 * time.Second)},
	{caughtBy: "over-time", how: "has a session that expires", resolver: freezing(func(_ int, age time.Duration, _ error) bool { return age > 30*time.Second })},
	{caughtBy: "many-lookups", how: "leaks a goroutine", resolver: func(d *directory, over <-chan struct{}) resolver.Func {
		return func(ctx context.Context) ([]transport.Addr, error) { go idleWorker(over); return d.answer(ctx) }
	}},
	{caughtBy: "watch-again", how: "does not report", watch: func(ctx context.Context, _ func(), _ <-chan struct{}) error {
		<-ctx.Done()
		return nil
	}},
}

// TestWrappersThatDoNotRecover checks the outages that need only the harness's Wrap.
func TestWrappersThatDoNotRecover(t *testing.T) {
	for _, keepsErrors := range []bool{false, true} {
		wrap := func(r resolver.Resolver) resolver.Resolver {
			var kept resolver.Func
			return resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
				if kept != nil {
					return kept(ctx)
				}
				addrs, err := r.Resolve(ctx)
				if len(addrs) == 0 && (err != nil) == keepsErrors {
					kept = func(context.Context) ([]transport.Addr, error) { return nil, err }
				}
				return addrs, err
			})
		}
		h := conformance.ResolverHarness{Wrap: wrap, New: baseResolvers(nil).New}
		if inBubble(t, func(t *testing.T) error { return runResolverCase(t, "recovers", h) }) == nil {
			t.Errorf("a wrapper that keeps an empty result (with an error: %t) passes", keepsErrors)
		}
	}
	err := inBubble(t, func(t *testing.T) error {
		return storeCase(t, func(s storage.Store) storage.Store {
			var last sync.Map
			return &gossipfake.Store{Base: s, PutFunc: func(ctx context.Context, key string, value []byte) error {
				if old, _ := last.Swap(key, string(value)); old == string(value) {
					return nil
				}
				return s.Put(ctx, key, value)
			}}
		})
	})
	if err == nil {
		t.Error("a wrapper that skips the repetition of a failed Put passes")
	}
}

func TestHangIsReportedEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := broken{link: func(n *baseNet, l *baseLink) transport.Link {
			return brokenLink{Link: l, send: func([]byte) error { <-n.over; return transport.ErrClosed }}
		}}.harness()
		begin := time.Now()
		err := conformance.TransportCases(h)[0].Run(t, h)
		if took := time.Since(begin); err == nil || !strings.Contains(err.Error(), "hangs") || took > 16*time.Second {
			t.Errorf("after %v: %v, want a hang after 15s", took, err)
		}
	})
}

// TestOneDiagnosis runs the suites in a child process on faults that break many cases.
func TestOneDiagnosis(t *testing.T) {
	const child = "GOSSIPTEST_ONE_DIAGNOSIS"
	if os.Getenv(child) != "" {
		t.Run("transport", func(t *testing.T) {
			conformance.TestTransport(t, broken{link: sending(func(l *baseLink, _ int, frame []byte) error { return l.Send(frame[:len(frame)/2]) })}.harness())
		})
		t.Run("store", func(t *testing.T) {
			conformance.TestStore(t, baseStores(func(d *baseDisk) brokenStore {
				return brokenStore{baseStore: baseStore{d}, del: func(context.Context, string) error { return nil }}
			}))
		})
		t.Run("resolver", func(t *testing.T) {
			conformance.TestResolver(t, baseResolvers(func(*directory, <-chan struct{}) resolver.Func { return resolver.Static(someAddrs(1)...).Resolve }))
		})
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestOneDiagnosis$", "-test.timeout=2m")
	cmd.Env = append(os.Environ(), child+"=1")
	out, _ := cmd.Output() // the child fails
	var failed []string
	for _, m := range regexp.MustCompile(`--- FAIL: TestOneDiagnosis/(\w+/\S+)`).FindAllSubmatch(out, -1) {
		failed = append(failed, string(m[1]))
	}
	if got, want := strings.Join(failed, " "), "transport/frames store/delete resolver/answer"; got != want {
		t.Errorf("the failed cases are %q, want %q:\n%s", got, want, out)
	}
}

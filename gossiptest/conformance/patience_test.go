package conformance_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// The plugins in this file keep their contracts, but their clients need time to connect, recover or shut down.

const (
	resolverContract = "../../resolver/resolver.go"
	storeContract    = "../../storage/storage.go"
)

// A downtime makes the calls of a client fail for a while. The zero value is up.
type downtime struct{ end atomic.Int64 }

func (d *downtime) begin(length time.Duration) { d.end.Store(time.Now().Add(length).UnixNano()) }

func (d *downtime) err() error {
	if time.Now().UnixNano() < d.end.Load() {
		return errDown
	}
	return nil
}

// A reconnecting describes a Watcher whose calls fail while its client has no connection.
type reconnecting struct {
	atStart   time.Duration // the time that the first connection takes
	at        int32         // the change that restarts the source, or 0
	down      time.Duration // the time for which that interrupts Watch
	resolves  bool          // Resolve keeps working
	announces bool          // Watch calls changed when it has connected
	endsEach  bool          // Watch returns an error after each report, like a long poll
	staysMute bool          // Watch reports nothing after the restart
	again     int32         // the number of changes after which the source restarts again, or 0
	handshake time.Duration // the time in which a call of Watch neither fails nor sees a change
	lasts     time.Duration // the time after which the source ends each call of Watch, or 0
}

func (r reconnecting) changing(*testing.T) (resolver.Resolver, func() []transport.Addr) {
	var connection downtime
	var version atomic.Int32
	connection.begin(r.atStart)
	list := func() []transport.Addr { return someAddrs(1 + int(version.Load())%7) }
	resolve := func(ctx context.Context) ([]transport.Addr, error) {
		if err := errors.Join(ctx.Err(), connection.err()); err != nil && (ctx.Err() != nil || !r.resolves) {
			return nil, err
		}
		return list(), nil
	}
	watch := func(ctx context.Context, changed func()) error {
		if r.lasts > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, r.lasts)
			defer cancel()
		}
		if connection.err() == nil {
			time.Sleep(r.handshake)
		}
		seen := version.Load()
		if r.announces {
			seen = -1
		}
		for ctx.Err() == nil && connection.err() == nil {
			isMute := r.staysMute && version.Load() >= r.at
			if now := version.Load(); now != seen && !isMute {
				seen = now
				changed()
				if r.endsEach {
					break
				}
			}
			select {
			case <-time.After(50 * time.Millisecond):
			case <-ctx.Done():
			}
		}
		return errDown
	}
	return &gossipfake.Resolver{ResolveFunc: resolve, WatchFunc: watch}, func() []transport.Addr {
		n := version.Load() + 1
		if r.again > 0 {
			n = (n-1)%r.again + 1
		}
		if n == r.at {
			connection.begin(r.down)
		}
		version.Add(1)
		return list()
	}
}

func (r reconnecting) harness() conformance.ResolverHarness {
	return conformance.ResolverHarness{Lag: 10 * time.Second, Changing: r.changing,
		New: func(t *testing.T) resolver.Resolver { made, _ := r.changing(t); return made }}
}

func TestWatcherMayFailWithinLag(t *testing.T) {
	const almostLag = 9500 * time.Millisecond
	for how, r := range map[string]reconnecting{
		"connects slowly":         {atStart: almostLag, announces: true},
		"reconnects":              {at: 2, down: almostLag, announces: true},
		"reconnects silently":     {at: 2, down: almostLag},
		"fails only in Watch":     {at: 2, down: almostLag, resolves: true},
		"reconnects late":         {at: 10, down: almostLag, announces: true},
		"fails after each report": {endsEach: true},
		"restarts regularly":      {at: 10, again: 10, down: almostLag, resolves: true},
		"restarts early too":      {at: 2, again: 10, down: almostLag, resolves: true},
		"has short sessions":      {lasts: 100 * time.Millisecond, announces: true},
	} {
		if testing.Short() && how != "reconnects" {
			continue
		}
		h := r.harness()
		for _, c := range conformance.ResolverCases(h) {
			t.Run(how+"/"+c.Name, func(t *testing.T) {
				if err := inBubble(t, func(t *testing.T) error { return c.Run(t, h) }); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// TestWatcherMaySubscribeSlowly lets both callers of Watch miss the first change, for which each gets the default Lag.
func TestWatcherMaySubscribeSlowly(t *testing.T) {
	h := reconnecting{handshake: 100 * time.Millisecond}.harness()
	h.Lag = 0
	if err := inBubble(t, func(t *testing.T) error { return runResolverCase(t, "watch-reports", h) }); err != nil {
		t.Error(err)
	}
}

// TestWatcherMustStopFailing uses a Watch that calls changed before it finds that its source rejects it.
func TestWatcherMustStopFailing(t *testing.T) {
	h := reconnecting{}.harness()
	h.Changing = func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
		r, change := reconnecting{}.changing(t)
		watch := func(_ context.Context, changed func()) error { changed(); return errDown }
		return &gossipfake.Resolver{ResolveFunc: r.Resolve, WatchFunc: watch}, change
	}
	for _, name := range []string{"watch-reports", "watch-again"} {
		err := inBubble(t, func(t *testing.T) error { return runResolverCase(t, name, h) })
		wantRule(t, err, "It must call changed", resolverContract)
	}
}

func TestRestartFindsForgottenWatch(t *testing.T) {
	harness := func(atStart, down time.Duration) conformance.ResolverHarness {
		h := baseResolvers(nil)
		h.Flaky = func(t *testing.T) (resolver.Resolver, func(bool)) {
			var connection downtime
			connection.begin(atStart)
			watch := func(ctx context.Context, _ func()) error {
				for ctx.Err() == nil && connection.err() == nil {
					time.Sleep(10 * time.Millisecond)
				}
				return errDown
			}
			d := &directory{addrs: someAddrs(1)}
			return &gossipfake.Resolver{ResolveFunc: d.answer, WatchFunc: watch}, func(isFailing bool) {
				d.isDown.Store(isFailing)
				connection.begin(down)
			}
		}
		return h
	}
	run := func(h conformance.ResolverHarness) error {
		return inBubble(t, func(t *testing.T) error { return runResolverCase(t, "outage", h) })
	}
	wantRule(t, run(harness(0, time.Hour)), "It must call changed", resolverContract)
	if err := run(harness(0, 20*time.Second)); err != nil {
		t.Errorf("a Watcher that backs off: %v", err)
	}
	if err := run(harness(time.Hour, time.Hour)); err != nil {
		t.Errorf("a harness whose Flaky has a source that cannot be watched: %v", err)
	}
}

func TestWatcherMustResume(t *testing.T) {
	for how, r := range map[string]reconnecting{
		"fails for good":  {at: 2, down: time.Hour, resolves: true},
		"returns as mute": {at: 2, down: time.Second, resolves: true, staysMute: true},
	} {
		for _, name := range []string{"watch-reports", "watch-again"} {
			t.Run(how+"/"+name, func(t *testing.T) {
				err := inBubble(t, func(t *testing.T) error { return runResolverCase(t, name, r.harness()) })
				wantRule(t, err, "It must call changed", resolverContract)
			})
		}
	}
}

func TestResolverMayBackOff(t *testing.T) {
	h := baseResolvers(nil)
	h.Flaky = func(*testing.T) (resolver.Resolver, func(bool)) {
		var connection downtime
		resolve := func(context.Context) ([]transport.Addr, error) {
			if err := connection.err(); err != nil {
				return nil, err
			}
			return someAddrs(2), nil
		}
		return resolver.Func(resolve), func(bool) { connection.begin(20 * time.Second) }
	}
	for _, name := range []string{"outage", "recovers"} {
		if err := inBubble(t, func(t *testing.T) error { return runResolverCase(t, name, h) }); err != nil {
			t.Error(err)
		}
	}
}

// TestSourceIsRestored matters for a harness whose resolvers share one server.
func TestSourceIsRestored(t *testing.T) {
	d := &directory{addrs: someAddrs(1)}
	h := baseResolvers(nil)
	h.Flaky = func(*testing.T) (resolver.Resolver, func(bool)) { return resolver.Func(d.answer), d.isDown.Store }
	for _, name := range []string{"outage", "recovers", "many-lookups"} {
		if err := inBubble(t, func(t *testing.T) error { return runResolverCase(t, name, h) }); err != nil || d.isDown.Load() {
			t.Errorf("case %s returned %v, and the source is failing: %t", name, err, d.isDown.Load())
		}
	}
}

// guarded returns a store that passes each call through guard.
func guarded(s storage.Store, guard func(ctx context.Context, call func() error) error) storage.Store {
	return &gossipfake.Store{
		GetFunc: func(ctx context.Context, key string) (value []byte, err error) {
			err = guard(ctx, func() (err error) { value, err = s.Get(ctx, key); return err })
			return value, err
		},
		PutFunc: func(ctx context.Context, key string, value []byte) error {
			return guard(ctx, func() error { return s.Put(ctx, key, value) })
		},
		DeleteFunc: func(ctx context.Context, key string) error {
			return guard(ctx, func() error { return s.Delete(ctx, key) })
		},
		ListFunc: func(ctx context.Context, prefix string) (keys []string, err error) {
			err = guard(ctx, func() (err error) { keys, err = s.List(ctx, prefix); return err })
			return keys, err
		},
	}
}

// guardedStores returns a harness with only Open and Flaky, whose stores share guard. It calls restarted after each outage.
func guardedStores(guard func(ctx context.Context, call func() error) error, restarted func()) conformance.StoreHarness {
	base := baseStores(nil)
	return conformance.StoreHarness{
		Open: func(t *testing.T, dir string) storage.Store { return guarded(base.Open(t, dir), guard) },
		Flaky: func(t *testing.T, dir string) (storage.Store, func(bool)) {
			s, setFailing := base.Flaky(t, dir)
			return guarded(s, guard), func(isFailing bool) {
				setFailing(isFailing)
				if !isFailing {
					restarted()
				}
			}
		},
	}
}

func TestStoreMayReconnect(t *testing.T) {
	for name, length := range map[string]time.Duration{"context-ends": 200 * time.Millisecond, "too-long": time.Second, "outage": 12 * time.Second} {
		t.Run(name, func(t *testing.T) {
			var connection downtime
			h := guardedStores(func(ctx context.Context, call func() error) error {
				pause()
				if err := connection.err(); err != nil {
					return errors.Join(ctx.Err(), err)
				}
				err := call()
				if err != nil && !errors.Is(err, storage.ErrNotFound) { // a cancellation or a rejected request costs the connection
					connection.begin(length)
				}
				return err
			}, func() { connection.begin(length) })
			if err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, name, h) }); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestStoreMayFailOnEachIdleConnection(t *testing.T) {
	var last time.Time
	dead := 0
	h := guardedStores(func(_ context.Context, call func() error) error {
		if !last.IsZero() && time.Since(last) > 30*time.Second {
			dead = 6
		}
		last = time.Now()
		dead--
		if dead > 0 && dead%2 == 1 {
			return errDown
		}
		return call()
	}, nil)
	if err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, "over-time", h) }); err != nil {
		t.Error(err)
	}
}

func TestRestartFindsForgottenScript(t *testing.T) {
	var isForgotten atomic.Bool
	h := guardedStores(func(_ context.Context, call func() error) error {
		if isForgotten.Load() {
			return errors.New("no such script")
		}
		return call()
	}, func() { isForgotten.Store(true) })
	wantRule(t, inBubble(t, func(t *testing.T) error { return runStoreCase(t, "outage", h) }), "A failure must not outlast", storeContract)
}

// TestRestartFindsForgottenStatement uses stores that prepare the statement of one method at its first call.
func TestRestartFindsForgottenStatement(t *testing.T) {
	for _, method := range []string{"Get", "Delete", "List"} {
		base := baseStores(nil)
		h := conformance.StoreHarness{Open: base.Open, Flaky: func(t *testing.T, dir string) (storage.Store, func(bool)) {
			s, setFailing := base.Flaky(t, dir)
			var isDown, isPrepared, isForgotten atomic.Bool
			lazy := guarded(s, func(_ context.Context, call func() error) error {
				if isForgotten.Load() {
					return errors.New("no such statement")
				}
				isPrepared.CompareAndSwap(false, !isDown.Load())
				return call()
			})
			mixed := &gossipfake.Store{GetFunc: lazy.Get, PutFunc: s.Put, DeleteFunc: s.Delete, ListFunc: s.List}
			switch method {
			case "Delete":
				mixed.GetFunc, mixed.DeleteFunc = s.Get, lazy.Delete
			case "List":
				mixed.GetFunc, mixed.ListFunc = s.Get, lazy.List
			}
			return mixed, func(isFailing bool) {
				setFailing(isFailing)
				isDown.Store(isFailing)
				isForgotten.Store(isPrepared.Load())
			}
		}}
		t.Run(method, func(t *testing.T) {
			err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, "outage", h) })
			wantRule(t, err, "A failure must not outlast", storeContract)
		})
	}
}

func TestGoroutineMayNotSleepThroughClose(t *testing.T) {
	_, err := reportTransportCase(t, "goroutines", baseHarness(func(_ *baseNet, b *baseTransport) transport.Transport {
		go func() {
			for !isClosed(b.closed) {
				time.Sleep(time.Second)
			}
		}()
		return b
	}))
	wantRule(t, err, "When Close returns, every goroutine", transportContract)
}

// TestGoroutineMayWaitForTheKernel needs a real socket, whose deadline stands for a late report from the kernel.
func TestGoroutineMayWaitForTheKernel(t *testing.T) {
	h := baseHarness(func(_ *baseNet, b *baseTransport) transport.Transport {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		go l.Accept()
		return brokenTransport{baseTransport: b, close: func() error {
			return errors.Join(b.Close(), l.SetDeadline(time.Now().Add(600*time.Millisecond)))
		}}
	})
	cases := conformance.TransportCases(h)
	c := cases[slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == "goroutines" })]
	if err := c.Run(t, h); err != nil {
		t.Error(err)
	}
}

func TestTransportMayTakeItsTime(t *testing.T) {
	for name, wrap := range map[string]breakTransport{
		"goroutines": func(_ *baseNet, b *baseTransport) transport.Transport { // the client's reader has yet to wake up
			return brokenTransport{baseTransport: b, close: func() error {
				go time.Sleep(50 * time.Millisecond)
				return b.Close()
			}}
		},
		"failed-dials": func(_ *baseNet, b *baseTransport) transport.Transport { // a handshake is slow, and may outlast its Dial
			return brokenTransport{baseTransport: b, dial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
				go time.Sleep(20 * time.Second)
				select {
				case <-time.After(4 * time.Second):
				case <-ctx.Done():
				}
				return b.Dial(ctx, to)
			}}
		},
		"many-links": func(_ *baseNet, b *baseTransport) transport.Transport { // a full backlog takes a moment to drain
			var backlog downtime
			var dials atomic.Int32
			return brokenTransport{baseTransport: b, dial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
				if dials.Add(1) == 20 {
					backlog.begin(100 * time.Millisecond)
				}
				if err := backlog.err(); err != nil {
					return nil, err
				}
				return b.Dial(ctx, to)
			}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := baseHarness(wrap)
			h.Links = 60
			if _, err := reportTransportCase(t, name, h); err != nil {
				t.Error(err)
			}
		})
	}
}

package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestRegisterCallbackErrors(t *testing.T) {
	g, err := gossip.New(config(gossiptest.NewNetwork(nil, nil), 1))
	if err != nil {
		t.Fatal(err)
	}
	_, err = g.RegisterCallback("(", func(string, []byte) {})
	if !errors.Is(err, gossip.ErrConfig) {
		t.Errorf("RegisterCallback of a bad pattern = %v, want ErrConfig", err)
	}
	if _, err := g.RegisterCallback("", nil); !errors.Is(err, gossip.ErrConfig) {
		t.Errorf("RegisterCallback of nil = %v, want ErrConfig", err)
	}
}

func TestCallbackGetsKnownInfosThenChanges(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		for _, key := range []string{"k:2", "k:3", "k:1", "other"} {
			mustAdd(t, g, key, "old")
		}
		nodetest.MustDelete(t, g, "k:3")
		var c nodetest.Calls
		nodetest.Register(t, g, gossip.MakePrefixPattern("k"), c.Add)
		c.Want(t, "k:1=old", "k:2=old")
		mustAdd(t, g, "k:0", "new")
		c.Want(t, "k:0=new")
		mustAdd(t, g, "k:0", "newer")
		c.Want(t, "k:0=newer")
		mustAdd(t, g, "k:0", "newer") // the value is unchanged, so there is no call
		mustAdd(t, g, "other", "new")
		nodetest.MustDelete(t, g, "k:0")
		c.Want(t)
		mustAdd(t, g, "k:0", "newer") // same value, but the key was deleted in between
		c.Want(t, "k:0=newer")
	})
}

func TestCallbackIsNotCalledForExpiry(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		var c nodetest.Calls
		nodetest.Register(t, g, "k", c.Add)
		if err := g.AddInfo("k", []byte("v"), time.Second); err != nil {
			t.Fatal(err)
		}
		c.Want(t, "k=v")
		pass(time.Minute)
		c.Want(t)
		mustAdd(t, g, "k", "v")
		c.Want(t, "k=v")
	})
}

func TestCallbackRegisteredBeforeRun(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		var c nodetest.Calls
		mustAdd(t, g, "k1", "v")
		nodetest.Register(t, g, "^k", c.Add)
		mustAdd(t, g, "k2", "v")
		c.Want(t)
		stop := g.Start(t.Context())
		c.Want(t, "k1=v", "k2=v")
		mustStop(t, stop)
	})
}

// TestSlowCallbackGetsLatestOfEachKey blocks one callback. Other callbacks must not be delayed, and once unblocked
// it must receive only the latest value of each key.
func TestSlowCallbackGetsLatestOfEachKey(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		pass(time.Second)
		var slow, quick nodetest.Calls
		free := make(chan struct{})
		nodetest.Register(t, a, "^k", func(key string, content []byte) {
			slow.Add(key, content)
			<-free
		})
		nodetest.Register(t, a, "^k", quick.Add)
		for i := range 100 {
			mustAdd(t, b, fmt.Sprint("k", i%3), fmt.Sprint(i))
			pass(20 * time.Millisecond)
		}
		slow.Want(t, "k0=0")
		if got := len(quick.All); got != 100 {
			t.Errorf("the quick callback was called %d times, want 100", got)
		}
		close(free)
		slow.Want(t, "k1=97", "k2=98", "k0=99")
		if got := a.Stats(); got.CallbacksCoalesced != 96 || got.Callbacks != 104 {
			t.Errorf("Stats counts %d calls and %d coalesced, want 104 and 96", got.Callbacks,
				got.CallbacksCoalesced)
		}
	})
}

// TestSlowCallbackSkipsDeletedKeys deletes an entry that is queued for a blocked callback. The callback must not
// receive it.
func TestSlowCallbackSkipsDeletedKeys(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		var c nodetest.Calls
		free := make(chan struct{})
		nodetest.Register(t, g, "^k", func(key string, content []byte) {
			c.Add(key, content)
			<-free
		})
		mustAdd(t, g, "k0", "v")
		pass(0)
		mustAdd(t, g, "k1", "v")
		mustAdd(t, g, "k2", "v")
		nodetest.MustDelete(t, g, "k1")
		pass(0)
		close(free)
		c.Want(t, "k0=v", "k2=v")
	})
}

// TestCallbackIsCalledAgainAfterPanic makes a callback panic or call runtime.Goexit. It must still receive later
// changes, and other callbacks must be unaffected.
func TestCallbackIsCalledAgainAfterPanic(t *testing.T) {
	for _, tt := range []struct {
		name string
		end  func()
	}{
		{name: "panic", end: func() { panic("boom") }},
		{name: "Goexit", end: runtime.Goexit},
	} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			cfg := config(net, 1)
			var log nodetest.Log
			cfg.Logger = log.Logger(slog.LevelDebug)
			g := start(t, cfg)
			var bad, good nodetest.Calls
			for i := range 4 {
				mustAdd(t, g, fmt.Sprint("k", i), "v")
			}
			nodetest.Register(t, g, "^k", func(key string, content []byte) {
				bad.Add(key, content)
				if key != "k1" {
					tt.end()
				}
			})
			nodetest.Register(t, g, "^k", good.Add)
			bad.Want(t, "k0=v", "k1=v", "k2=v", "k3=v")
			good.Want(t, "k0=v", "k1=v", "k2=v", "k3=v")
			mustAdd(t, g, "k9", "v")
			bad.Want(t, "k9=v")
			good.Want(t, "k9=v")
			if got := g.Stats().CallbackPanics; got != 4 {
				t.Errorf("%s: Stats counts %d, want 4", tt.name, got)
			}
			if got := strings.Count(log.String(), "callback panicked"); got != 4 {
				t.Errorf("%s: logged %d times, want 4:\n%s", tt.name, got, &log)
			}
		})
	}
}

// TestCallbackMayCallGossipUnderLock calls the node from a callback while holding a lock that another goroutine
// also holds while it calls the node. This must not deadlock.
func TestCallbackMayCallGossipUnderLock(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		var mu sync.Mutex // a lock of the application
		var c nodetest.Calls
		nodetest.Register(t, g, "^in", func(key string, content []byte) {
			mu.Lock()
			defer mu.Unlock()
			mustAdd(t, g, strings.Replace(key, "in", "out", 1), string(content))
			nodetest.Register(t, g, "^"+key+"$", c.Add)
		})
		mu.Lock()
		mustAdd(t, g, "in1", "v")
		wantInfo(t, g, "in1", "v")
		mu.Unlock()
		c.Want(t, "in1=v")
		wantInfo(t, g, "out1", "v")
	})
}

// TestCallbacksReportLagSinceStart blocks a callback that was registered before Start. Callbacks must report how
// long it has been behind.
func TestCallbacksReportLagSinceStart(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		blocked := make(chan struct{})
		mustAdd(t, g, "slow", "v")
		nodetest.Register(t, g, "^slow", func(string, []byte) { <-blocked })
		pass(time.Second)
		stop := g.Start(t.Context())
		pass(time.Minute)
		if got := g.Callbacks(); len(got) != 1 || got[0].Behind < time.Minute-time.Second {
			t.Errorf("Callbacks = %v, want one that is a minute behind", got)
		}
		close(blocked)
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
}

// TestCallbacksReportLag registers a blocked callback, an unread watch and a fast callback. Callbacks must report
// the lag of each, the slowest first.
func TestCallbacksReportLag(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		g := start(t, config(network, 1))
		blocked := make(chan struct{})
		if _, err := g.RegisterCallback("^slow", func(string, []byte) { <-blocked }); err != nil {
			t.Fatal(err)
		}
		if _, err := g.RegisterCallback("", func(string, []byte) {}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		if _, err := g.Watch(ctx, "slow", nil); err != nil {
			t.Fatal(err)
		}
		mustAdd(t, g, "quick", "v")
		pass(time.Minute)
		want := func(want ...gossip.CallbackStatus) {
			t.Helper()
			if got := g.Callbacks(); fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("Callbacks = %v, want %v", got, want)
			}
		}
		want(gossip.CallbackStatus{Name: `callback ""`}, gossip.CallbackStatus{Name: `callback "^slow"`},
			gossip.CallbackStatus{Name: `watch "slow"`})

		mustAdd(t, g, "slow", "v")
		pass(time.Second)
		mustAdd(t, g, "slow", "w") // queued behind the blocked call
		pass(time.Second)
		want(gossip.CallbackStatus{Name: `callback "^slow"`, Behind: 2 * time.Second},
			gossip.CallbackStatus{Name: `watch "slow"`, Behind: 2 * time.Second},
			gossip.CallbackStatus{Name: `callback ""`})

		cancel()
		blocked <- struct{}{} // unblocks the first call
		synctest.Wait()
		want(gossip.CallbackStatus{Name: `callback "^slow"`, Behind: time.Second},
			gossip.CallbackStatus{Name: `callback ""`})
		close(blocked)
		synctest.Wait()
		want(gossip.CallbackStatus{Name: `callback ""`}, gossip.CallbackStatus{Name: `callback "^slow"`})
	})
}

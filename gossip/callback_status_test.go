package gossip_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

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

package main

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/jonboulle/clockwork"
	clocktesting "k8s.io/utils/clock/testing"
)

// eachClock runs f as a subtest for each adapter.
func eachClock(t *testing.T, f func(t *testing.T, newClock func() clock.Manual)) {
	t.Run("clockwork", func(t *testing.T) {
		f(t, func() clock.Manual { return Clockwork(clockwork.NewFakeClock()) })
	})
	t.Run("k8s", func(t *testing.T) {
		f(t, func() clock.Manual { return KubernetesClock(clocktesting.NewFakeClock(time.Now())) })
	})
}

func TestClocks(t *testing.T) {
	eachClock(t, func(t *testing.T, newClock func() clock.Manual) {
		conformance.TestClock(t, conformance.ClockHarness{
			New:     func(*testing.T) clock.Clock { return newClock() },
			Advance: func(c clock.Clock, d time.Duration) { c.(clock.Manual).Advance(d) },
		})
	})
}

func TestClocksExpireAnEntry(t *testing.T) {
	eachClock(t, func(t *testing.T, newClock func() clock.Manual) {
		clk := newClock()
		network := gossiptest.NewNetwork(clk, nil)
		a := gossiptest.StartNode(t, network, grapevine.Config{Name: "a"})
		b := gossiptest.StartNode(t, network, grapevine.Config{Name: "b"})
		if err := a.Put(t.Context(), "key", []byte("value"), &gossip.WriteOptions{TTL: 10 * time.Second}); err != nil {
			t.Fatal(err)
		}
		gossiptest.Advance(t, clk, 9*time.Second)
		if _, err := b.GetInfo("key"); err != nil {
			t.Errorf("a second before the entry expires, the peer's GetInfo returned %v", err)
		}
		gossiptest.Advance(t, clk, 2*time.Second)
		if value, err := b.GetInfo("key"); err == nil {
			t.Errorf("a second after the entry has expired, the peer's GetInfo returned %q", value)
		}
	})
}

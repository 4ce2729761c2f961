package discoverytest

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

func TestDeniedLobbyIsNamed(t *testing.T) {
	for _, denied := range sample(0, "publish", "subscribe") {
		t.Run(denied, func(t *testing.T) {
			run(t, func(w *world) {
				w.quirks.Store(&quirks{denied: denied})
				first := w.launch(spec{})
				second := w.launch(spec{})
				w.RunFor(2 * time.Minute)
				w.wantText("CheckReady", first.CheckReady(), "cannot listen for other nodes", lobby, errDenied.Error())
				if strings.Contains(first.CheckReady().Error(), "bootstrap") {
					w.Errorf("CheckReady = %v, want no advice to bootstrap", first.CheckReady())
				}
				w.wantText("the log", first.log.Records("cannot listen for other nodes on the broker", slog.LevelWarn), errDenied.Error())

				w.quirks.Store(new(quirks))
				nodes := []*node{first, second}
				w.wantWhole(time.Minute, nodes)
				w.check(errors.Join(first.Bootstrap(), first.result(), second.result()))
				w.wantRecovery(nodes)
			})
		})
	}
}

// A broker that allows each process one connection ends the older one, with or without an error. A node can learn that only by trying.
func TestOneConnection(t *testing.T) {
	for _, isSilent := range sample(1, false, true) {
		t.Run(fmt.Sprint("silent=", isSilent), func(t *testing.T) {
			runOn(t, func(w *world) {
				q := &quirks{isSingle: true, isSilent: isSilent}
				if !isSilent { // a late and silent end takes longer to notice than the links last
					q.endDelay = pick[time.Duration](w, 0, 500, 1000, 1500) * time.Millisecond
				}
				w.quirks.Store(q)
				nodes := w.form(3, spec{change: func(c *grapevine.Config) { c.Seeds = append(c.Seeds, network+":pod-1") }})
				w.idle(80 * time.Minute)
				for _, n := range nodes {
					w.wantText("the log", n.log.Records("cannot listen for other nodes on the broker", slog.LevelWarn), "allows only one", "client ID")
					_, connects := n.client.count()
					// Until a late end, the listeners answer each other, which makes a trial inconclusive.
					isDisturbed := connects > 2 || n.log.Count("no connection") > 0
					if isDisturbed && q.endDelay == 0 || connects > 10 || n.log.Count("ping timeout") > 0 {
						w.Errorf("%s has connected %d times, or has lost a link or its broker", n.name, connects)
					}
				}
				w.wantRecovery(nodes)

				n := w.launch(spec{name: "alone", isCutOff: true, timeout: time.Minute})
				w.wantText("the error", n.result(), "no other node answers", "allows only one")
				w.wantText("the log", n.log, "cannot listen for other nodes on the broker")
			}, gossiptest.FanOut)
		})
	}
}

// Two nodes that have no link find each other without a restart once the broker allows a second connection.
func TestOneConnectionIsTriedAgain(t *testing.T) {
	shortrun.Skip(t, "it waits for an hour, and TestOneConnection has such a broker too")
	runOn(t, func(w *world) {
		w.quirks.Store(&quirks{isSingle: true})
		nodes := w.disturbTrial(func(*node) {})
		for _, n := range nodes {
			w.wantText("the log", n.log, "allows only one")
		}
		w.quirks.Store(new(quirks))
		w.hosts.Heal()
		w.wantWhole(time.Hour+mergeLimit, nodes)
		w.wantRecovery(nodes)
	}, gossiptest.FanOut)
}

// An outage during the first attempt to listen must not pass for a broker that allows only one connection.
func TestOutageDuringTrial(t *testing.T) {
	run(t, func(w *world) {
		first := w.launch(spec{})
		second := w.launch(spec{})
		delay := w.Rand().N(200 * time.Millisecond)
		for range 10 {
			w.awaitListener(first, second)
			w.RunFor(delay)
			w.stopBrokerFor(50 * time.Millisecond)
		}
		nodes := []*node{first, second}
		w.wantWhole(time.Minute, nodes)
		if first.log.Count("allows only one")+second.log.Count("allows only one") > 0 {
			w.Error("a node blames its adapter")
		}
		w.check(errors.Join(first.Bootstrap(), first.result(), second.result()))
		w.wantRecovery(nodes)
	})
}

// The calls of a node go unanswered if its connection has died without an error, and a new connection then works beside the dead one.
func TestSilentRestartOfBroker(t *testing.T) {
	run(t, func(w *world) {
		w.quirks.Store(&quirks{isSilent: true})
		nodes := w.form(4, spec{})
		w.stopBrokerFor(0)
		w.RunFor(time.Minute)
		for _, n := range nodes {
			if n.log.Count("cannot listen") > 0 {
				w.Errorf("%s blames its adapter", n.name)
			}
		}
		w.split(nodes)
		w.wantRecovery(nodes)
	})
}

// disturbTrial starts two nodes that cannot reach each other, and calls fault for each just after its first listener has connected.
func (w *world) disturbTrial(fault func(*node)) (nodes []*node) {
	w.Helper()
	for i := range 2 {
		n := w.launch(spec{name: fmt.Sprint("lone-", i), bootstraps: true, isCutOff: true})
		w.awaitListener(n)
		fault(n)
		w.check(n.result())
		w.RunFor(time.Minute)
		nodes = append(nodes, n)
	}
	return nodes
}

// Only the usual connection fails, as in a failover to the server that the listener has just reached.
func TestResetDuringTrial(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.disturbTrial(func(n *node) { w.broker.Disconnect(n.name) })
		for _, n := range nodes {
			w.wantText("the log", n.log.Records("no connection to the broker", slog.LevelWarn), notConnected)
			if n.log.Count("cannot listen") > 0 {
				w.Errorf("%s blames its adapter", n.name)
			}
		}
		w.hosts.Heal()
		w.wantRecovery(nodes)
	})
}

// A listener whose trial has had no result must still be replaced when it loses its subscription.
func TestStallDuringTrial(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.disturbTrial(func(n *node) { w.pauseFor(3500*time.Millisecond, n) })
		w.broker.Disconnect(lobby)
		w.hosts.Heal()
		w.wantRecovery(nodes)
	})
}

// Another listener can take the subscription of the one that is on trial, or its messages.
func TestResetBesideAnotherListener(t *testing.T) {
	run(t, func(w *world) {
		var nodes []*node
		for range 3 {
			nodes = append(nodes, w.launch(spec{bootstraps: true}))
		}
		// The others do not hear this node for a while, so one of them listens too.
		listener := w.awaitListener(nodes...)
		w.RunFor(w.Rand().N(100 * time.Millisecond))
		w.quirks.Store(&quirks{isSilent: true})
		w.broker.Disconnect(listener.name)
		w.RunFor(time.Minute)
		for _, n := range nodes {
			w.check(n.result())
			if n.log.Count("allows only one") > 0 {
				w.Errorf("%s blames its adapter", n.name)
			}
		}
		w.wantRecovery(nodes)
	})
}

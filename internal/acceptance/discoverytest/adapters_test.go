package discoverytest

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
)

func TestDeniedLobbyIsNamed(t *testing.T) {
	t.Parallel()
	for _, denied := range []string{"publish", "subscribe"} {
		t.Run(denied, func(t *testing.T) {
			run(t, func(w *world) {
				w.locked(func() { w.denies = func(verb, inbox string) bool { return verb == denied && inbox == lobby } })
				first, firstResult := w.launch(spec{})
				second, secondResult := w.launch(spec{})
				time.Sleep(2 * time.Minute)
				w.wantText("CheckReady", first.CheckReady(), "cannot listen for other nodes", lobby, errDenied.Error())
				if strings.Contains(first.CheckReady().Error(), "bootstrap") {
					w.t.Errorf("CheckReady = %v, want no advice to bootstrap", first.CheckReady())
				}
				w.wantText("the log", first.log.Records("cannot listen for other nodes on the broker", slog.LevelWarn), errDenied.Error())

				w.locked(func() { w.denies = nil })
				nodes := []*node{first, second}
				w.wantWhole(time.Minute, nodes)
				w.check(errors.Join(first.Bootstrap(), <-firstResult, <-secondResult))
				w.wantRecovery(nodes)
			})
		})
	}
}

// A broker that allows each process one connection ends the older one, with or without an error. A node can learn that only by trying.
func TestOneConnection(t *testing.T) {
	t.Parallel()
	for _, isSilent := range []bool{false, true} {
		t.Run(fmt.Sprint("silent=", isSilent), func(t *testing.T) {
			runOn(t, func(w *world) {
				w.locked(func() {
					w.isSilent = isSilent
					if !isSilent { // a late and silent end takes longer to notice than the links last
						w.endDelay = time.Duration(w.seed%4) * 500 * time.Millisecond
					}
				})
				nodes := w.form(3, spec{change: func(c *grapevine.Config) { c.Seeds = append(c.Seeds, network+":pod-1") }})
				time.Sleep(80 * time.Minute)
				for _, n := range nodes {
					w.wantText("the log", n.log.Records("cannot listen for other nodes on the broker", slog.LevelWarn), "allows only one", "client ID")
					var connects int
					w.locked(func() { connects = w.connects[[2]string{n.name, n.name}] })
					// Until a late end, the listeners answer each other, which makes a trial inconclusive.
					isDisturbed := connects > 2 || n.log.Count("no connection") > 0
					if isDisturbed && w.endDelay == 0 || connects > 10 || n.log.Count("ping timeout") > 0 {
						w.t.Errorf("%s has connected %d times, or has lost a link or its broker", n.name, connects)
					}
				}
				w.wantRecovery(nodes)

				w.locked(func() { w.side["alone"] = 1 })
				n, result := w.launch(spec{name: "alone", timeout: time.Minute})
				w.wantText("the error", <-result, "no other node answers", "allows only one")
				w.wantText("the log", n.log, "cannot listen for other nodes on the broker")
			}, oneClient)
		})
	}
}

// Two nodes that have no link find each other without a restart once the broker allows a second connection.
func TestOneConnectionIsTriedAgain(t *testing.T) {
	t.Parallel()
	runOn(t, func(w *world) {
		nodes := w.disturbTrial(func(*node) {})
		for _, n := range nodes {
			w.wantText("the log", n.log, "allows only one")
		}
		w.locked(func() {
			w.kind = fanOut
			clear(w.side)
		})
		w.wantWhole(time.Hour+mergeLimit, nodes)
		w.wantRecovery(nodes)
	}, oneClient)
}

// An outage during the first attempt to listen must not pass for a broker that allows only one connection.
func TestOutageDuringTrial(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		first, firstResult := w.launch(spec{})
		second, secondResult := w.launch(spec{})
		for range 10 {
			for len(w.listeners()) == 0 {
				time.Sleep(time.Millisecond)
			}
			time.Sleep(time.Duration(w.seed) * 10 * time.Millisecond)
			w.stopFor(50 * time.Millisecond)
		}
		nodes := []*node{first, second}
		w.wantWhole(time.Minute, nodes)
		if first.log.Count("allows only one")+second.log.Count("allows only one") > 0 {
			w.t.Error("a node blames its adapter")
		}
		w.check(errors.Join(first.Bootstrap(), <-firstResult, <-secondResult))
		w.wantRecovery(nodes)
	})
}

// The calls of a node go unanswered if its connection has died without an error, and a new connection then works beside the dead one.
func TestSilentRestartOfBroker(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		w.locked(func() { w.isSilent = true })
		nodes := w.form(4, spec{})
		w.stopFor(0)
		time.Sleep(time.Minute)
		for _, n := range nodes {
			if n.log.Count("cannot listen") > 0 {
				w.t.Errorf("%s blames its adapter", n.name)
			}
		}
		w.split(nodes)
		w.wantRecovery(nodes)
	})
}

// disturbTrial starts two nodes that cannot reach each other, and calls fault for each just after its first listener has connected.
func (w *world) disturbTrial(fault func(*node)) (nodes []*node) {
	w.t.Helper()
	for i := range 2 {
		name := fmt.Sprint("lone-", i)
		w.locked(func() { w.side[name] = i + 1 })
		n, result := w.launch(spec{name: name, bootstraps: true})
		for !slices.Contains(w.listeners(), name) {
			time.Sleep(time.Millisecond)
		}
		fault(n)
		w.check(<-result)
		time.Sleep(time.Minute)
		nodes = append(nodes, n)
	}
	return nodes
}

// Only the usual connection fails, as in a failover to the server that the listener has just reached.
func TestResetDuringTrial(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		nodes := w.disturbTrial(func(n *node) {
			w.locked(func() { w.end(func(c *client) bool { return c.inbox == n.name }) })
		})
		for _, n := range nodes {
			w.wantText("the log", n.log.Records("no connection to the broker", slog.LevelWarn), errDown.Error())
			if n.log.Count("cannot listen") > 0 {
				w.t.Errorf("%s blames its adapter", n.name)
			}
		}
		w.locked(func() { clear(w.side) })
		w.wantRecovery(nodes)
	})
}

// A listener whose trial has had no result must still be replaced when it loses its subscription.
func TestStallDuringTrial(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		nodes := w.disturbTrial(func(n *node) { w.pauseFor(3500*time.Millisecond, []*node{n}) })
		w.locked(func() {
			w.end(func(c *client) bool { return c.inbox == lobby })
			clear(w.side)
		})
		w.wantRecovery(nodes)
	})
}

// Another listener can take the subscription of the one that is on trial, or its messages.
func TestResetBesideAnotherListener(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		var nodes []*node
		var results []<-chan error
		for range 3 {
			n, result := w.launch(spec{bootstraps: true})
			nodes, results = append(nodes, n), append(results, result)
		}
		for len(w.listeners()) == 0 {
			time.Sleep(time.Millisecond)
		}
		// The others do not hear this node for a while, so one of them listens too.
		name := w.listeners()[0]
		time.Sleep(time.Duration(w.seed) * 5 * time.Millisecond)
		w.locked(func() {
			w.isSilent = true
			w.end(func(c *client) bool { return c.inbox == name })
		})
		time.Sleep(time.Minute)
		for i, n := range nodes {
			w.check(<-results[i])
			if n.log.Count("allows only one") > 0 {
				w.t.Errorf("%s blames its adapter", n.name)
			}
		}
		w.wantRecovery(nodes)
	})
}

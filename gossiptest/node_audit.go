package gossiptest

// This file detects tests outside a simulation whose faults or clocks have had no effect.

import (
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/sim/nethook"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
	"github.com/grapevine-go/grapevine/transport"
)

// An audit follows the nodes that this package runs for one test, and reports the warnings about them when the test ends.
type audit struct {
	t         testing.TB
	goroutine string // the ID of the goroutine running the test
	watchdog  clockWatchdog

	mu          sync.Mutex // guards the following fields
	nodes       []auditedNode
	networks    []*nethook.Network
	weathers    []*Weather
	hasAdvanced bool // whether the test has passed a positive duration to Advance

	// lastStart is the time at which the latest node was added, if the test runs in a bubble, and timesAtStart holds the
	// times of the manual clocks then. Earlier changes of those clocks may have been made by StartNode, and not by the test.
	lastStart    time.Time
	timesAtStart []time.Time
}

type auditedNode struct {
	clock  clock.Clock
	manual clock.Manual // nil if the clock is not manual
	cancel func()       // makes the node stop
}

// audits holds the audit of each running test that has started a node, by the ID of the test's goroutine. It has to be a
// package variable, because the nodes, networks and clocks of a test need not refer to each other, which is one of the mistakes
// to detect. The key is not the testing.TB, because a test may pass several wrappers of it.
var audits sync.Map

// auditOf returns the audit of the test that runs on the given goroutine. A new audit ends after the cleanups that the test
// registers later, so call auditOf before starting a node.
func auditOf(t testing.TB, goroutine string) *audit {
	t.Helper()
	a := &audit{t: t, goroutine: goroutine}
	a.watchdog.audit = a
	if earlier, ok := audits.LoadOrStore(goroutine, a); ok {
		return earlier.(*audit)
	}
	t.Cleanup(func() {
		t.Helper()
		audits.Delete(goroutine)
		a.watchdog.stop()
		for _, w := range slices.Concat(a.faultWarnings(), a.clockWarnings()) {
			reportWarning(t, w)
		}
	})
	return a
}

// addNode adds a node that has started. The transport tr leads to its in-memory network, if it has one.
func (a *audit) addNode(node *hook.Node, tr transport.Transport, cancel func()) {
	ep, hasNetwork := layerOf[nethook.Endpoint](tr)
	wrapped, hasWeather := layerOf[*wrappedTransport](node.Transport)
	manual := manualClock(node)

	a.mu.Lock()
	a.nodes = append(a.nodes, auditedNode{clock: node.Clock, manual: manual, cancel: cancel})
	if hasNetwork && !slices.Contains(a.networks, ep.HookNetwork()) {
		a.networks = append(a.networks, ep.HookNetwork())
		ep.HookNetwork().Tests.Add(1)
	}
	if hasWeather && !slices.Contains(a.weathers, wrapped.w) {
		a.weathers = append(a.weathers, wrapped.w)
		wrapped.w.misses.tests.Add(1)
	}
	a.mu.Unlock()

	if manual == nil {
		return
	}
	a.watchdog.start()
	if isInBubble() { // in real time, a warning about sleeping would depend on the load of the machine
		times := a.manualTimes()
		a.mu.Lock()
		defer a.mu.Unlock()
		a.lastStart, a.timesAtStart = time.Now(), times
	}
}

func (a *audit) nodeList() []auditedNode {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.nodes)
}

// manualTimes returns the time of each node that has a manual clock.
func (a *audit) manualTimes() (times []time.Time) {
	for _, n := range a.nodeList() {
		if n.manual != nil {
			times = append(times, n.manual.Now())
		}
	}
	return times
}

// endHang stops the nodes of a test that is blocked in one of them.
func (a *audit) endHang() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.timesAtStart = nil // the test has not slept, although time has passed
	for _, n := range a.nodes {
		n.cancel()
	}
}

// faultWarnings returns the warnings about the networks and Weathers that no other running test uses.
func (a *audit) faultWarnings() (list []nethook.Warning) {
	add := func(warnings []nethook.Warning, creator string) {
		for _, w := range warnings {
			w.IsAdvisory = w.IsAdvisory || creator != a.goroutine // a later subtest may start the node that a fault names
			list = append(list, w)
		}
	}
	for _, n := range a.networks {
		if n.Tests.Add(-1) == 0 {
			add(n.TakeWarnings(), n.Creator)
		}
	}
	for _, w := range a.weathers {
		if w.misses.tests.Add(-1) == 0 {
			add(w.takeWarnings(), w.misses.creator)
		}
	}
	return list
}

// longSleep is the time in a bubble after which the test has probably meant to move its manual clock.
const longSleep = 30 * time.Second

// clockWarnings returns the warnings about nodes whose clock is not the one that the test has moved. They are advisory. A test may
// use a manual clock only to hold back frames or only for its own code, and may sleep to show that real time has no effect.
func (a *audit) clockWarnings() (list []nethook.Warning) {
	add := func(text string) { list = append(list, nethook.Warning{Text: text, IsAdvisory: true}) }
	hasManualNetwork := slices.ContainsFunc(a.networks, func(n *nethook.Network) bool {
		_, isManual := plugin.As[clock.Manual](n.Clock)
		return isManual
	})
	onSystemClock := 0
	for _, n := range a.nodes {
		if reflect.TypeOf(n.clock) == reflect.TypeOf(clock.System()) { // the values hold functions, so == would panic
			onSystemClock++
		}
	}

	const remedy = "; set Config.Clock, or pass the clock to NewNetwork and use StartNode"
	switch {
	case onSystemClock > 0 && hasManualNetwork:
		add("the network has a manual clock, but a node uses the system clock, which Advance does not move" + remedy)
	case onSystemClock > 0 && onSystemClock == len(a.nodes) && a.hasAdvanced:
		add("the test calls Advance, but its nodes use the system clock, which Advance does not move" + remedy)
	}
	if slept := time.Since(a.lastStart); a.timesAtStart != nil && slept >= longSleep &&
		slices.EqualFunc(a.timesAtStart, a.manualTimes(), time.Time.Equal) {
		add(fmt.Sprintf("%v passed in the bubble, but no time on the manual clock of the nodes; call Advance instead of sleeping", slept))
	}
	return list
}

// auditAdvance is called when Advance has moved clk. Only a Clock can tell that nothing at all uses it. For other clocks, the audit
// can only tell that the nodes do not.
func auditAdvance(t testing.TB, clk any) {
	t.Helper()
	if c, ok := clk.(*Clock); ok && !c.isUsed.Load() {
		if !c.isSuspected.Swap(true) {
			isShared := c.creator != goroutines.ID() // a later subtest may use the clock
			t.Cleanup(func() {                       // the test may still pass the clock to a node
				t.Helper()
				if !c.isUsed.Load() {
					reportWarning(t, nethook.Warning{IsAdvisory: isShared, Text: "Advance moved a clock that nothing uses; " +
						"set Config.Clock, or pass the clock to NewNetwork and use StartNode"})
				}
			})
		}
		return
	}
	if a, ok := audits.Load(goroutines.ID()); ok {
		a := a.(*audit)
		a.mu.Lock()
		defer a.mu.Unlock()
		a.hasAdvanced = true
	}
}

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
	networks    orderedSet[*nethook.Network]
	weathers    orderedSet[*Weather]
	hasAdvanced bool // whether the test has passed a positive duration to Advance

	// latest describes the start of the last node with a manual clock, if the test runs in a bubble. Earlier changes of that clock
	// may have been made by StartNode, and not by the test.
	latest nodeStart
}

type nodeStart struct {
	clock             clock.Manual // nil if there is no such node
	onClock, inBubble time.Time
}

// An orderedSet holds distinct values in the order in which they were added.
type orderedSet[T comparable] struct {
	list []T
	has  map[T]bool
}

// add adds v, and reports whether it is new.
func (s *orderedSet[T]) add(v T) bool {
	if s.has[v] {
		return false
	}
	if s.has == nil {
		s.has = make(map[T]bool)
	}
	s.has[v], s.list = true, append(s.list, v)
	return true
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
	if own, ok := layerOf[nethook.Endpoint](node.Transport); hasNetwork && (!ok || own.HookNetwork() != ep.HookNetwork()) {
		ep.HookNetwork().OtherTransports.Add(1)
	}

	a.mu.Lock()
	a.nodes = append(a.nodes, auditedNode{clock: node.Clock, manual: manual, cancel: cancel})
	if hasNetwork && a.networks.add(ep.HookNetwork()) {
		ep.HookNetwork().Tests.Add(1)
	}
	if hasWeather && a.weathers.add(wrapped.w) {
		wrapped.w.misses.tests.Add(1)
	}
	a.mu.Unlock()

	if manual == nil {
		return
	}
	a.watchdog.start()
	if isInBubble() { // in real time, a warning about sleeping would depend on the load of the machine
		start := nodeStart{clock: manual, onClock: manual.Now(), inBubble: time.Now()}
		a.mu.Lock()
		defer a.mu.Unlock()
		a.latest = start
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
	a.latest = nodeStart{} // the test has not slept, although time has passed
	for _, n := range a.nodes {
		n.cancel()
	}
}

// faultWarnings returns the warnings about the networks and Weathers that no other running test uses.
func (a *audit) faultWarnings() (list []nethook.Warning) {
	for _, n := range a.networks.list {
		if n.Tests.Add(-1) == 0 {
			list = append(list, n.TakeWarnings(a.goroutine)...)
		}
	}
	for _, w := range a.weathers.list {
		if w.misses.tests.Add(-1) == 0 {
			list = append(list, w.takeWarnings()...)
		}
	}
	return list
}

const clockRemedy = "; if nodes should follow the manual clock, set Config.Clock, or pass the clock to NewNetwork and use StartNode"

// longSleep is the time in a bubble after which the test has probably meant to move its manual clock.
const longSleep = 30 * time.Second

// clockWarnings returns the warnings about nodes whose clock is not the one that the test has moved. A correct test may use a
// manual clock only to hold back frames or only for its own code, and may sleep to show that real time has no effect.
func (a *audit) clockWarnings() (list []nethook.Warning) {
	add := func(text string) { list = append(list, nethook.Warning{Text: text}) }
	hasManualNetwork := slices.ContainsFunc(a.networks.list, func(n *nethook.Network) bool {
		_, isManual := plugin.As[clock.Manual](n.Clock)
		return isManual
	})
	onSystemClock := 0
	for _, n := range a.nodes {
		if reflect.TypeOf(n.clock) == reflect.TypeOf(clock.System()) { // the values hold functions, so == would panic
			onSystemClock++
		}
	}

	switch {
	case onSystemClock > 0 && hasManualNetwork:
		add("the network has a manual clock, but a node uses the system clock, which Advance does not move" + clockRemedy)
	case onSystemClock > 0 && onSystemClock == len(a.nodes) && a.hasAdvanced:
		add("the test calls Advance, but its nodes use the system clock, which Advance does not move" + clockRemedy)
	}
	s := a.latest
	if slept := time.Since(s.inBubble); s.clock != nil && !a.hasAdvanced && slept >= longSleep && s.clock.Now().Equal(s.onClock) {
		add(fmt.Sprintf("%v passed in the bubble, but no time on the manual clock of the nodes; "+
			"if time should pass for the nodes, call Advance instead of sleeping", slept))
	}
	return list
}

// auditAdvance is called when Advance has moved clk. Only a Clock can tell that nothing at all uses it. For other clocks, the audit
// can only tell that the nodes do not.
func auditAdvance(t testing.TB, clk any) {
	t.Helper()
	if c, ok := clk.(*Clock); ok && !c.isUsed.Load() {
		if !c.isSuspected.Swap(true) {
			t.Cleanup(func() { // the test may still pass the clock to a node
				t.Helper()
				if !c.isUsed.Load() {
					reportWarning(t, nethook.Warning{Text: "Advance moved a clock that nothing uses: no code has read it or set a timer on it" + clockRemedy})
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

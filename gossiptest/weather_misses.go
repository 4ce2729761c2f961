package gossiptest

// This file detects the faults of a Weather that have had no effect.

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/sim/nethook"
)

// weatherMisses holds what a Weather has seen since its warnings were last taken. Weather.mu guards all fields except the first.
type weatherMisses struct {
	tests atomic.Int64 // as in nethook.Network

	scheduled fault.Schedule // the faults passed to Faults
	imposed   fault.Schedule // the faults passed to Begin
	hasBegun  bool           // whether any scheduled fault has begun
	escape    string         // the warning about the first restarted node that has escaped a fault

	named map[simhook.NodeName]*wrappedTransport // the latest transport of each node
}

var _ simhook.NameRecorder = (*wrappedTransport)(nil)

// RecordName notices that a node has restarted at another address, which gives it a new number, during one of its faults.
func (t *wrappedTransport) RecordName(name simhook.NodeName) {
	if name == "" {
		return
	}
	w, m := t.w, &t.w.misses
	w.lock()
	defer w.unlock()
	old := m.named[name]
	if m.named == nil {
		m.named = make(map[simhook.NodeName]*wrappedTransport)
	}
	m.named[name] = t
	if old == nil || !old.closed || old.node == t.node || m.escape != "" {
		return
	}
	for i := range w.faults.Len() {
		if f := w.faults.Fault(i); w.faults.Active(i) && (f.Concerns(old.node) || slices.Contains(f.To, old.node)) {
			m.escape = fmt.Sprintf("node %q has escaped the Weather's %v fault by restarting at another address, as number %d; "+
				"if the fault should outlast a restart, let the node listen at the same address, or begin the fault again", name, f.Kind, t.node)
			return
		}
	}
}

// takeWarnings returns the warnings about the faults since the last call.
func (w *Weather) takeWarnings() (list []nethook.Warning) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := &w.misses
	add := func(format string, args ...any) {
		list = append(list, nethook.Warning{Text: fmt.Sprintf(format, args...)})
	}
	for _, mistake := range faultMistakes(m.scheduled, m.imposed, len(w.nodes)) {
		add("in a Weather, %s: %s. A Weather affects only links between wrapped transports, of which it has %d",
			mistake.what, mistake.detail, len(w.nodes))
	}
	if len(list) == 0 && len(m.scheduled) > 0 && !m.hasBegun {
		add("no scheduled fault of a Weather began, such as %v; its times are measured from NewWeather, on WeatherOptions.Clock", m.scheduled[0])
	}
	if m.escape != "" {
		add("%s", m.escape)
	}
	m.scheduled, m.imposed, m.escape = nil, nil, ""
	return list
}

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

// weatherMisses holds what a Weather has seen since its warnings were last taken. Weather.mu guards all fields except the first two.
type weatherMisses struct {
	tests   atomic.Int64 // as in nethook.Network
	creator string       // as in nethook.Network

	scheduled fault.Schedule // the faults passed to Faults
	imposed   fault.Schedule // the faults passed to Begin
	hasBegun  bool           // whether any scheduled fault has begun
	escapes   []string       // the warnings about restarted nodes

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
	if old == nil || !old.closed || old.node == t.node {
		return
	}
	for i := range w.faults.Len() {
		if f := w.faults.Fault(i); w.faults.Active(i) && (f.Concerns(old.node) || slices.Contains(f.To, old.node)) {
			m.escapes = append(m.escapes, fmt.Sprintf("node %q has escaped the Weather's %v fault by restarting at another address, "+
				"as number %d; let it listen at the same address, or begin the fault again", name, f.Kind, t.node))
			return
		}
	}
}

// takeWarnings returns the warnings about the faults since the last call.
func (w *Weather) takeWarnings() (list []nethook.Warning) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := &w.misses
	for _, idle := range idleFaults(m.scheduled, m.imposed, len(w.nodes)) {
		list = append(list, nethook.Warning{IsAdvisory: !idle.failsIfConstant, Text: fmt.Sprintf(
			"in a Weather, %s: %s. A Weather affects only links between wrapped transports, of which it has %d", idle.what, idle.detail, len(w.nodes))})
	}
	if len(list) == 0 && len(m.scheduled) > 0 && !m.hasBegun {
		list = append(list, nethook.Warning{IsAdvisory: true, Text: fmt.Sprintf(
			"no scheduled fault of a Weather began, such as %v; its times are measured from NewWeather, on WeatherOptions.Clock", m.scheduled[0])})
	}
	for _, text := range m.escapes {
		list = append(list, nethook.Warning{IsAdvisory: true, Text: text})
	}
	m.scheduled, m.imposed, m.escapes = nil, nil, nil
	return list
}

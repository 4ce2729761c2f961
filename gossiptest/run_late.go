package gossiptest

// This file decides whether nodes wait for an earlier cluster that has no node yet. DESIGN.md gives the reasons.

import (
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// lateRemedies take the decision out of the simulator's hands.
const lateRemedies = "If its hosts are servers, let them prepare in Config.Setup instead of before they create their nodes. " +
	"If they are clients, create their cluster after that of the servers"

// previewText explains a failure that a preview may have caused.
const previewText = "Run was holding the test back, and ending the goroutines that create nodes, to see whether an earlier cluster " +
	"creates one. " + lateRemedies

// run executes one run, after its preview if it needs one.
func (r *runner) run(a attempt) outcome {
	r.t.Helper()
	hadFailed := r.t.Failed()
	o := r.runOnce(a)
	if o.isPreview {
		if !hadFailed && r.t.Failed() {
			r.t.Logf("gossiptest: the test failed while %s", previewText)
		}
		a.awaited = append([]int{}, o.earlier.Late...)
		return r.run(a)
	}
	if text := earlierText(o.earlier); text != "" && !hadFailed && r.t.Failed() {
		r.t.Logf("gossiptest:\n%s", text)
	}
	return o
}

// lateWarnings returns the warning about a cluster that has created nodes without being awaited, if there is one.
func lateWarnings(e simhost.EarlierGroups) []warning {
	if len(e.Late) == 0 {
		return nil
	}
	return []warning{{what: "nodes did not wait for an earlier cluster", advisory: true,
		detail: fmt.Sprintf("the cluster of %s created its first node after them. %s", simhost.Name(e.Late[0]), lateRemedies)}}
}

// earlierText returns the line of a failure report about clusters that had no node when a later one created its first, or "".
func earlierText(e simhost.EarlierGroups) string {
	switch omitted := slices.Concat(e.Late, e.Idle); {
	case len(omitted) > 0:
		return fmt.Sprintf("  nodes did not wait for the cluster of %s, which had no node yet. %s\n", simhost.Name(omitted[0]), lateRemedies)
	case len(e.Awaited) > 0:
		return fmt.Sprintf("  nodes waited for the cluster of %s, which had no node yet. %s\n", simhost.Name(e.Awaited[0]), lateRemedies)
	}
	return ""
}

// earlierHangText is like earlierText for a run that hangs, and whose locks may therefore be held.
func (r *runner) earlierHangText(a attempt) string {
	if r.current.Load().world.IsPreview() {
		return "\n" + previewText + "\n"
	}
	return earlierText(simhost.EarlierGroups{Awaited: a.awaited})
}

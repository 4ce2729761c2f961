package gossiptest

// This file detects faults that do not do what they appear to say, whatever the code under test is. A table of faults or a
// random draw produces such faults in correct tests too, so the warnings are advisory.

import (
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/activefaults"
)

// faultMistakes returns the warnings about faults on a network with the given number of nodes, at most one for each mistake and kind of
// fault. The scheduled faults last for their duration, and the imposed ones until the test ends them.
func faultMistakes(scheduled, imposed fault.Schedule, nodes int) (list []warning) {
	add := func(f fault.Fault, mistake, format string, args ...any) {
		what := fmt.Sprintf("a fault of kind %v %s", f.Kind, mistake)
		if !slices.ContainsFunc(list, func(w warning) bool { return w.what == what }) {
			list = append(list, warning{what: what, detail: fmt.Sprintf(format, args...), advisory: true})
		}
	}
	for _, f := range scheduled {
		if lastsNoTime(f) {
			add(f, "lasted no time", "%v; if it should have an effect, set Fault.For", f)
		}
	}
	for _, f := range slices.Concat(scheduled, imposed) {
		switch {
		case separatesNothing(f, nodes):
			add(f, "separated no nodes", "it has only one side, the nodes %v; if it should have an effect, leave some nodes on the other side", f.Nodes)
		case ignoresNodes(f, nodes):
			add(f, "ignored its Nodes and To", "%v affected every link in both directions; to affect only some links, use Rule, or a fault such as OneWay or LinkRate", f)
		case ignoresTo(f, nodes):
			add(f, "ignored its To", "%v; only OneWay, LinkRate and MTU use that field", f)
		}
	}
	return list
}

// distinct returns the number of nodes in the lists.
func distinct(lists ...[]int) int {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return len(slices.Compact(all))
}

// lastsNoTime reports whether f needs a duration, but has none set. A host that goes down for no time still restarts.
func lastsNoTime(f fault.Fault) bool {
	return f.For == 0 && !activefaults.StopsNodes(f.Kind)
}

func usesTo(k fault.Kind) bool { return k == fault.OneWay || k == fault.LinkRate || k == fault.MTU }

func affectsEveryLink(k fault.Kind) bool {
	return slices.Contains([]fault.Kind{fault.Loss, fault.Burst, fault.Datagrams, fault.Duplicate, fault.Reorder}, k)
}

// separatesNothing reports whether f acts between two sets of nodes, but has no two nodes to act between.
func separatesNothing(f fault.Fault, nodes int) bool {
	if f.Kind == fault.Partition || f.Kind == fault.Flap {
		return distinct(f.Nodes) == nodes
	}
	return usesTo(f.Kind) && len(f.To) > 0 && distinct(f.Nodes, f.To) == 1
}

// ignoresNodes reports whether f affects every link in both directions, although its fields appear to spare some.
func ignoresNodes(f fault.Fault, nodes int) bool {
	isPartial := func(list []int) bool { return len(list) > 0 && distinct(list) < nodes }
	isOnlyLink := nodes == 2 && len(f.To) == 0
	return affectsEveryLink(f.Kind) && (isPartial(f.Nodes) || isPartial(f.To)) && !isOnlyLink
}

// ignoresTo reports whether f has no use for the nodes in To. That makes no difference if To lists all other nodes.
func ignoresTo(f fault.Fault, nodes int) bool {
	return len(f.To) > 0 && !usesTo(f.Kind) && !affectsEveryLink(f.Kind) && distinct(f.Nodes, f.To) < nodes
}

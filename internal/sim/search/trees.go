package search

import (
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// Parameters of testTrees, which runs after all faults have ended.
const (
	// linkTime is the time allowed for nodes to reconnect and to close most surplus links, which they start doing
	// 5s after the last change.
	linkTime = 12 * time.Second
	// minWrites is the minimum number of updates that a node writes before the update that is checked for
	// duplicates, so that the node's broadcast tree has formed.
	minWrites = 8
	// measuredWrites is the number of consecutive updates in each attempt of writeUndisturbed. The last update is
	// checked for duplicates if nothing else changed during the attempt.
	measuredWrites = 3
	maxTries       = 10 // maximum number of attempts in writeUndisturbed
	writerStep     = 5  // every fifth node is a writer
)

// testTrees checks that the broadcast trees have recovered from the faults. Several nodes each write a few warm-up
// updates, followed by one that must arrive without duplicates. Afterward, all nodes must converge again.
func (r *run) testTrees() error {
	r.wrote = make([]int, r.Nodes)
	r.s.Observe(func(st sim.Step) {
		if st.Links {
			r.changes++
		}
		r.wrote[st.Node] += len(st.Wrote)
	})
	r.s.RunFor(linkTime)
	var origins []int
	for i := 0; i < r.Nodes; i += writerStep {
		origins = append(origins, i)
	}
	for range minWrites - measuredWrites + 1 {
		for _, i := range origins {
			if err := r.writeUpdate(i); err != nil {
				return err
			}
		}
	}
	lossy := r.losesDatagrams()
	for _, i := range origins {
		calm, err := r.writeUndisturbed(i)
		if calm && !lossy && r.hasDuplicates(i) {
			// A former parent is pruned only by its first duplicate. It sends none as long as its former child advertises
			// each update first, so that duplicate can come long after the tree has settled. It must not recur.
			calm, err = r.writeUndisturbed(i)
		}
		if err == nil {
			err = r.err()
		}
		if err != nil {
			return err
		}
		switch {
		case lossy:
		case !calm:
			r.disturbed++
		default:
			if err := r.checker.Once(updateKey(i)); err != nil {
				return err
			}
		}
	}
	if r.disturbed == len(origins) {
		return fmt.Errorf("search: %v after all faults ended, links or parents are still changing, or nodes are still writing", r.s.Now()-r.For)
	}
	if err := r.settle(); err != nil {
		return err
	}
	if err := r.checker.Links(); err != nil {
		return err
	}
	return r.checker.Trees(origins...)
}

// writeUndisturbed writes updates at node until a series of measuredWrites updates goes undisturbed, and reports
// whether it succeeded within maxTries. A series is undisturbed if no link opens or closes, the node writes nothing
// else (such as the sentinel), and its broadcast tree does not change. Otherwise the last update may legitimately
// arrive twice. For example, adverts of the previous update can make a node switch to a better parent while
// the next one is in flight.
func (r *run) writeUndisturbed(node int) (calm bool, err error) {
	for range maxTries {
		before, wrote := r.changes, r.wrote[node]
		var was, is [][2]int
		for range measuredWrites {
			was, is = is, r.tree(node)
			if err := r.writeUpdate(node); err != nil {
				return false, err
			}
		}
		if r.Zones > 0 && !slices.Equal(is, r.tree(node)) {
			continue // a link that was slow has been measured again, and now counts as leading to a nearby zone
		}
		if r.changes == before && r.wrote[node] == wrote+measuredWrites && slices.Equal(was, is) {
			return true, nil
		}
	}
	return false, nil
}

// hasDuplicates reports whether the latest update of a writer has arrived more often than once per parent.
func (r *run) hasDuplicates(writer int) bool {
	most := r.Nodes - 1
	for _, parents := range r.tree(writer) {
		if parents[0] >= 0 {
			most++
		}
	}
	u, _ := r.s.Update(updateKey(writer))
	return u.Copies > most
}

// tree returns each node's two parents in the broadcast tree of the given writer, in ascending order. A missing
// parent is -1.
func (r *run) tree(of int) [][2]int {
	parents := make([][2]int, r.Nodes)
	for i := range parents {
		parents[i] = [2]int{-1, -1}
		r.s.Origins(i, func(o sim.Origin) bool {
			found := o.Node == of && o.Incarnation == r.s.Incarnation(of)
			if found { // sort, because Parent and Second swap depending on which delivered first
				parents[i] = [2]int{min(o.Parent, o.Second), max(o.Parent, o.Second)}
			}
			return !found
		})
	}
	return parents
}

func updateKey(node int) string { return fmt.Sprint("after/", node) }

// writeUpdate writes a new value at node and runs the simulation long enough for it to propagate.
func (r *run) writeUpdate(node int) error {
	r.updates++
	err := r.s.Add(node, updateKey(node), fmt.Append(nil, r.updates), 0)
	if err == nil {
		r.s.RunFor(time.Duration(10+4*r.Zones) * r.s.Latency()) // a write passes through labeled zones in turn
	}
	return err
}

// losesDatagrams reports whether the schedule drops frames permanently, which a real link must never do.
func (r *run) losesDatagrams() bool {
	return slices.ContainsFunc(r.Faults, func(f fault.Fault) bool { return f.Kind == fault.Datagrams })
}

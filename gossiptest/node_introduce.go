package gossiptest

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/sim/nethook"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A resident is a node that NewNode or StartNode has started on a network. It may have stopped since.
type resident struct {
	g       *gossip.Gossip
	addr    transport.Addr
	cfg     gossip.Config
	dir     string // the Dir of a grapevine.Config
	hasView bool   // whether the node is a grapevine.Node, whose member list follows its replica with a delay
}

// A storeKey identifies the store that a node takes over from one that has stopped.
type storeKey struct{ dir, name string }

// residents returns the nodes that are running on network, sorted by address. It forgets those that have stopped, apart from their
// stores, so that a start does not get slower with each restart.
func residents(network *Network) (running []*resident) {
	shared := nethook.Of(network)
	var all []*resident
	for _, r := range shared.Nodes.Range {
		all = append(all, r.(*resident))
	}
	slices.SortFunc(all, func(a, b *resident) int { return cmp.Compare(a.addr.String(), b.addr.String()) })
	for _, r := range all {
		if !isDone(r.g.Done()) {
			running = append(running, r)
			continue
		}
		if r.dir != "" && r.cfg.Name != "" {
			shared.Stores.Store(storeKey{r.dir, r.cfg.Name}, r.cfg.Store)
		}
		shared.Nodes.Delete(r.addr)
	}
	return running
}

// networkResolver marks the resolver of a network, so that it can be recognized after the test has modified a Config.
type networkResolver struct{ resolver.Resolver }

// These durations are on the test's own clock, which also runs while a manual clock stands still.
const (
	introduceTimeout = 5 * time.Second        // how long introduce waits in total; see goroutines.Stopwatch
	introduceRecheck = 100 * time.Millisecond // how often it reconsiders which nodes to wait for
)

// introduce adds r to the residents of network, and waits until r and the other nodes of its cluster know each other.
//
// A timeout does not fail the test, because a test may keep nodes apart on purpose in ways that are not visible here,
// for example with a Weather or with limits.
func introduce(t testing.TB, network *Network, r *resident) {
	t.Helper()
	nethook.Of(network).Nodes.Store(r.addr, r)
	if r.hasView {
		nethook.Of(network).HadStartNode.Store(true)
	} else {
		nethook.Of(network).HadNewNode.Store(true)
	}
	ctx, cancel := goroutines.WithTimeout(context.Background(), introduceTimeout)
	defer cancel()
	_ = r.g.Sync(ctx) // lets r publish its descriptor; if r has stopped instead, the test's cleanup reports that
	for {
		cluster := r.cluster(network)
		i := slices.IndexFunc(cluster, func(other *resident) bool { return !r.awaitKnows(ctx, other) || !other.awaitKnows(ctx, r) })
		if i < 0 {
			return
		}
		if ctx.Err() != nil {
			t.Logf("gossiptest: nodes %d and %d do not know each other after %v",
				r.g.GetNodeID(), cluster[i].g.GetNodeID(), introduceTimeout)
			return
		}
	}
}

// cluster returns r and the nodes that gossip from r can reach now.
func (r *resident) cluster(network *Network) []*resident {
	found := []*resident{r}
	rest := slices.DeleteFunc(residents(network), func(other *resident) bool { return other == r })
	for i := 0; i < len(found); i++ {
		from := found[i]
		peers := slices.Concat(from.g.Incoming(), from.g.Outgoing())
		// A node that keeps the sentinel or has a manual clock gets here before it has dialed anyone.
		isJoining := from == r && len(peers) == 0
		rest = slices.DeleteFunc(rest, func(to *resident) bool {
			isPeer := slices.Contains(peers, to.g.GetNodeID()) || isJoining && r.willDial(to)
			if !isPeer || !nethook.Of(network).Connects(from.addr, to.addr) {
				return false
			}
			found = append(found, to)
			return true
		})
	}
	return found
}

// willDial reports whether other is a seed that r can join.
func (r *resident) willDial(other *resident) bool {
	isDefault := func(res resolver.Resolver) bool { _, ok := res.(networkResolver); return ok }
	return slices.ContainsFunc(r.cfg.Resolvers, isDefault) && r.cfg.ClusterID == other.cfg.ClusterID && !other.cfg.DialOnly
}

// awaitKnows waits up to introduceRecheck for r to know other, and reports whether it does. It waits for events
// instead of polling, so that no virtual time passes unless the nodes need it.
func (r *resident) awaitKnows(ctx context.Context, other *resident) bool {
	ctx, cancel := context.WithTimeout(ctx, introduceRecheck)
	defer cancel()
	var err error
	if !r.knows(other) {
		_, err = r.g.WaitFor(ctx, gossip.MakeNodeIDKey(other.g.GetNodeID()), func(gossip.Info) bool { return r.knows(other) })
	}
	if err == nil && r.hasView {
		err = r.g.Sync(ctx)
	}
	if err != nil {
		<-ctx.Done() // keeps the caller from spinning if r has stopped
	}
	return err == nil
}

// knows reports whether r has the current descriptor of other, and does not consider that node failed. It also returns
// true if either node is not a member, because it has no ID or has left.
func (r *resident) knows(other *resident) bool {
	want := other.descriptorOf(other)
	if want == nil || r.descriptorOf(r) == nil {
		return true
	}
	id := other.g.GetNodeID()
	run := hook.Of(r.g).Incarnation(uint64(id)) // tells a restarted node from its predecessor
	return run != 0 && run == hook.Of(other.g).Incarnation(uint64(id)) && bytes.Equal(r.descriptorOf(other), want)
}

// descriptorOf returns the encoded descriptor of other in the replica of r, or nil if r does not have it.
func (r *resident) descriptorOf(other *resident) []byte {
	encoded, _ := r.g.GetInfo(gossip.MakeNodeIDKey(other.g.GetNodeID()))
	return encoded
}

func isDone(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

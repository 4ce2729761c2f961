// Package counter provides a cluster-wide counter that any node can add to without coordination.
//
// It is a grow-only counter (a G-counter): each run of each node publishes its own share under its own key, and the
// value is the sum of the shares. A restarted node starts a new share, so it cannot overwrite or repeat what it
// counted before, even if it has lost its disk and cannot reach the cluster.
//
// # What a crash loses
//
// A node that leaves or stops publishes its final share first. A node that crashes loses the additions that had
// reached neither another node nor its Store: those of the last 250 ms or so if it was connected, and otherwise those
// since it was cut off. To keep them through a partition, or through a restart of all nodes, persist the prefix
// name+":" (see [gossip.Config.KeepInfos]).
//
// # Cost
//
// Every run that adds to a counter leaves one small entry behind, and [Counter.Value] reads them all. Shares are
// never merged, because no node can know that it has seen the final value of another run's share. If nodes restart
// very often, put a period in the name, such as "hits:2026-12", and delete the keys of past periods.
package counter

import (
	"math"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
)

// A Counter is one node's handle on a cluster-wide count. It is safe for concurrent use and need not be closed.
type Counter struct {
	g      *gossip.Gossip
	prefix string
	own    *gossip.Tally
}

// New returns the counter with the given name on node g, which need not be running yet. The counter uses keys that
// consist of the name, a colon and 16 hexadecimal digits. Counters with the same name on the same node are
// interchangeable. The error wraps [gossip.ErrBadKey] if the name is empty or does not yield a valid key.
func New(g *gossip.Gossip, name string) (*Counter, error) {
	own, err := g.Tally(name)
	if err != nil {
		return nil, err
	}
	return &Counter{g: g, prefix: name + ":", own: own}, nil
}

// Add adds n to the counter. It never blocks, and most calls only update an integer in memory. Additions made after
// the node has left or begun to stop do not reach other nodes. While the cluster is at its [gossip.Limits], other
// nodes may not see new additions; the node logs a warning, and publishes them once there is room.
func (c *Counter) Add(n uint64) { c.own.Add(n) }

// Value returns the sum of this node's additions and those that it has heard of, or [math.MaxUint64] if the sum is
// larger. It never counts an addition twice, and never decreases while the node runs unless the counter's keys are
// deleted. After a restart, it is complete once the node has joined the cluster. It never blocks.
func (c *Counter) Value() uint64 {
	sum := c.own.Count()
	for key, info := range c.g.Infos(c.prefix) {
		if key == c.own.Key() || !isRun(key[len(c.prefix):]) {
			continue
		}
		if share, err := strconv.ParseUint(string(info.Value), 10, 64); err == nil {
			sum += min(share, math.MaxUint64-sum)
		}
	}
	return sum
}

// isRun reports whether suffix identifies a run. It keeps the shares of "hits:eu" out of the counter "hits".
func isRun(suffix string) bool {
	return len(suffix) == 16 && strings.Trim(suffix, "0123456789abcdef") == ""
}

// Package counter provides a cluster-wide counter that any node can add to without coordination:
//
//	hits, err := counter.New(node.Gossip, "hits")
//
// The counter cannot be decremented, but it can expire or be reset with [Counter.Delete]. It is a G-counter: each run
// of each node, from its start to its stop, publishes the sum of its own additions under its own key. That sum is the
// run's share, and the counter's value is the sum of all shares. A restarted node starts a new share, so it cannot
// overwrite or repeat what it counted before, even if it has lost its disk and cannot reach the cluster.
//
// # What a crash loses
//
// A node that leaves or stops publishes its final share first, unless it has no capacity for the share. A node that
// crashes loses the additions that had reached neither another node nor its Store. If the node was connected, those are
// the additions of about the last [gossip.Timers.Counter], which is 250 ms by default, and any that a limit such as
// [gossip.Limits.WriteRate] has held back; see [Counter.Err]. Otherwise they are all additions since the node was cut off.
//
// To keep additions through a crash during a partition, or through a restart of all nodes, give the nodes a store. If
// [gossip.Config.KeepInfos] is set, it must cover the prefix name+":". A crash can then still lose the additions
// that the node has not published, and those that it has published in the last two seconds or so.
//
// # Cost
//
// Every run that adds to a counter leaves one small entry behind, until the counter is deleted or the share
// expires. [Counter.Value] reads all of these entries. Shares are never merged, because no node can know that it
// has seen the final value of another run's share. If nodes are replaced routinely, as pods are, put a period in
// the name, such as "hits:2026-12", and use [NewExpiring]. The cost then depends only on the runs within one TTL. A
// name without entries takes no memory, so a program may create a Counter for each request.
//
// Each publication of a share is a write that every node receives. If nodes keep adding to many counters, such as one for
// each tenant, raise [gossip.Timers.Counter].
package counter

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// A Counter is one node's handle on a cluster-wide count. It is safe for concurrent use and need not be closed.
type Counter struct {
	g      *gossip.Gossip
	prefix string
	own    hook.Tally
}

// New returns the counter with the given name on node g, which need not be running yet. The counter uses keys that
// consist of the name, a colon and 16 hexadecimal digits. Counters with the same name on the same node are
// interchangeable. The error wraps [gossip.ErrBadKey] if the name is empty, does not yield a valid key, or can yield a
// reserved one, as "node" does.
func New(g *gossip.Gossip, name string) (*Counter, error) { return NewExpiring(g, name, 0) }

// NewExpiring is like [New], but the counter removes itself, and leaves no tombstone. Each addition counts for at least
// ttl, and the counter is gone ttl after the last addition on any node. A later addition starts from zero.
//
// Each node's share expires on its own, ttl after the node has published its last addition, so the value may fall in
// steps. To count exactly, put a period in the name, and choose a ttl that covers the period and the time for which you
// read it afterward.
//
// A ttl of zero means that the counter never expires. The ttl only affects additions made through the returned Counter,
// so readers need not know it. The error also wraps [gossip.ErrConfig] if ttl is neither zero nor at least one second.
func NewExpiring(g *gossip.Gossip, name string, ttl time.Duration) (*Counter, error) {
	own, err := hook.Of(g).Tallies.Open(name, ttl)
	if err != nil {
		return nil, err
	}
	return &Counter{g: g, prefix: name + ":", own: own}, nil
}

// Add adds n to the counter. It never blocks, and most calls only update an integer in memory. Additions made after
// the node has left or begun to stop do not reach other nodes. Additions may use the capacity that
// [gossip.Limits] reserves for running the cluster. If that is exhausted too, other nodes see them only once capacity
// is freed; see [Counter.Err].
func (c *Counter) Add(n uint64) { c.own.Add(n) }

// Err returns the reason why this node cannot publish its latest additions, or nil if it has published them or is about
// to. The error wraps [gossip.ErrLimit] if a limit refuses them. The node then keeps trying until it stops or their TTL
// ends, and [gossip.Gossip.Shutdown] returns an error if they are still unpublished. The error wraps
// [gossip.ErrNoNodeID] if the node has no ID yet, or [gossip.ErrStopped] if the additions were made after the node had
// left or stopped. Err never blocks.
func (c *Counter) Err() error { return hook.Of(c.g).Tallies.Refusal(c.own.Key()) }

// Delete resets the counter to zero on all nodes, by deleting every share that this node has heard of. Each share leaves
// a tombstone. Later additions count from zero. An addition that another node makes concurrently may or may not be
// deleted, and all nodes agree on the outcome. An addition counts as concurrent until its node has published it; see
// [gossip.Timers.Counter].
//
// If another node is cut off during the deletion, the additions that it makes afterward are kept, provided that it
// is still running when the partition heals. It may lose the earliest of them if it has published its share more
// than 30 times. If a node has restarted with the tombstone, it may lose those of up to twice [gossip.Timers.MaxSkew], and
// if a node was suspended with the tombstone, those of up to a minute.
//
// The deleted count can come back if its tombstones are evicted (see [gossip.Limits.Tombstones]), or if a share is younger
// than the difference between the two nodes' clocks. Nodes correct that difference while they are connected. If an uncorrected
// difference exceeds a minute, or MaxSkew after a restart with the tombstone, the last additions before the deletion can come back.
//
// Delete blocks until this node has accepted the deletions, and returns the errors of [gossip.Gossip.Delete]. After an
// error, some shares may remain, and it is safe to call Delete again.
func (c *Counter) Delete(ctx context.Context) error {
	var keys []string
	if c.own.Count() != 0 { // the share may have no entry yet
		keys = append(keys, c.own.Key())
	}
	for key := range c.g.Infos(c.prefix) {
		if c.isOtherShare(key) {
			keys = append(keys, key)
		}
	}
	for _, key := range keys {
		if err := c.g.Delete(ctx, key, nil); err != nil {
			return fmt.Errorf("delete counter: %w", err)
		}
	}
	return nil
}

// Value returns the sum of this node's additions and those that it has heard of, or [math.MaxUint64] if the sum is
// larger. It never counts an addition twice, and never decreases while the node runs unless shares are
// deleted or expire. After a restart, it is complete once the node has joined the cluster. It never blocks,
// and takes time in proportion to the number of keys that begin with the name and a colon. Those include the shares of
// "hits:eu" if the name is "hits", so name a total "hits:all" if it has many such parts.
func (c *Counter) Value() uint64 {
	sum := c.own.Count()
	for key, info := range c.g.Infos(c.prefix) {
		if !c.isOtherShare(key) {
			continue
		}
		if share, err := strconv.ParseUint(string(info.Value), 10, 64); err == nil {
			sum += min(share, math.MaxUint64-sum)
		}
	}
	return sum
}

// isOtherShare reports whether key, which begins with c.prefix, is the share of another run. It keeps the shares of
// "hits:eu" out of the counter "hits".
func (c *Counter) isOtherShare(key string) bool {
	run := key[len(c.prefix):]
	return key != c.own.Key() && len(run) == 16 && strings.Trim(run, "0123456789abcdef") == ""
}

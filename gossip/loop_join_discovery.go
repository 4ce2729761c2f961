package gossip

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/node/seeds"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// On a message broker, the seed "*" leads to any other node. To the core it is a load balancer. But unlike a load balancer, the
// transport knows which node it has chosen, can choose another one, and hears the names of nodes between dials. See
// "Any node on a broker" in docs/internals/protocol.md.

const (
	// A node avoids up to maxRefusers nodes that have refused it, each for refusalLifetime. It then tries that node again, because
	// keys and certificates can change without a restart.
	maxRefusers     = 8
	refusalLifetime = 30 * time.Second

	// refusalPatience is how long after its first result the seed may take to lead to another node, before a refusal fails the start. Even
	// a node that is alone announces itself within that time. Half of it suffices if several nodes have refused this one.
	refusalPatience = 30 * time.Second

	// mergeInterval is the least time between two dials by heard, which anyone on the broker can cause.
	mergeInterval = 2 * time.Second
)

func isAnyNode(a transport.Addr) bool { return a.String() == plugin.AnyNode }

// discovery is the node's side of the seed "*". It does nothing until the transport has resolved that seed, because another transport
// may give the address a meaning of its own. It is owned by the loop.
type discovery struct {
	loopEnv
	core      *coreRef
	step      func(core.Input)
	state     *statusDraft
	resolvers *seeds.Finder
	members   *memberAddresses

	seed     transport.Addr
	beganAt  int64     // monotonic time of the seed's first result
	refusers []refuser // oldest first
	dialAt   int64     // monotonic time from which heard may dial again

	isHearing atomic.Bool // whether a call of heard is queued; any goroutine may use it
}

// A refuser is a node that has refused this one at the monotonic time at.
type refuser struct {
	name string
	at   int64
}

// withSearch returns the context for a dial of the seed. The transport calls found with the name of the node that it has chosen.
func (d *discovery) withSearch(ctx context.Context, dial core.Dial, found func(name string)) context.Context {
	d.seed = remote.FromWire(dial.Addr)
	isHidden := d.cfg.DialOnly || d.self() == 0
	return plugin.WithSearch(ctx, plugin.Search{
		IsHidden:  isHidden,
		Timeout:   d.cfg.Timers.Dial,
		Avoid:     d.avoided(),
		IsRoutine: dial.IsProbe && d.state.hasLink() && !isHidden,
		Found:     found,
		Heard: func(name string) {
			if d.isHearing.CompareAndSwap(false, true) {
				d.inbox.call(func() { d.heard(name) })
			}
		},
	})
}

// noteResult records the node to which a dial of the seed has led, or the zero address if the transport has chosen none.
func (d *discovery) noteResult(node transport.Addr) {
	s := d.state
	if !s.searches {
		if node.IsZero() {
			return
		}
		s.searches, d.beganAt = true, d.now().Mono
	}
	isOther := func(a wire.Addr) bool { return a != remote.ToWire(d.addr) }
	d.setAlone(node == d.addr && !s.hasLink() && !slices.ContainsFunc(d.members.sorted(), isOther))
	s.publish()
}

// setAlone records whether the seed leads to no other node, and no other member is alive. The seed then counts as an empty result of a
// resolver, so the node is not Partitioned.
func (d *discovery) setAlone(isAlone bool) {
	var vacant wire.Addr
	if isAlone {
		vacant = remote.ToWire(d.seed)
	}
	d.state.isAlone = isAlone
	d.resolvers.SetVacant(vacant)
}

// avoided returns the names of the nodes whose refusal has not expired.
func (d *discovery) avoided() (names []string) {
	now := d.now().Mono
	d.refusers = slices.DeleteFunc(d.refusers, func(r refuser) bool { return now-r.at >= int64(refusalLifetime) })
	for _, r := range d.refusers {
		names = append(names, r.name)
	}
	return names
}

// refusedBy records that a dial has ended because one of the two nodes has a wrong key, cluster ID or the like. It dials the seed
// again immediately, whereas the core backs off from it for eight seconds.
func (d *discovery) refusedBy(node transport.Addr, err error) {
	if !d.state.searches || isAnyNode(node) {
		return
	}
	d.state.refusal, d.state.refusedAt = fmt.Errorf("link to %v refused: %w", node, err), d.now().Mono
	d.noteResult(node)
	if slices.Contains(d.avoided(), node.String()) || len(d.refusers) == maxRefusers {
		return
	}
	d.refusers = append(d.refusers, refuser{name: node.String(), at: d.now().Mono})
	d.jobs.Post(func() {
		in := core.Input{Kind: core.InJoin, Addrs: []wire.Addr{remote.ToWire(d.seed)}}
		if d.state.hasLink() {
			in.Kind = core.InProbe
		}
		d.step(in)
	})
}

// mayFindAnother reports whether it is too early to conclude from refusals that this node is the misconfigured one.
func (d *discovery) mayFindAnother() bool {
	patience := refusalPatience
	if len(d.refusers) > 1 {
		patience /= 2
	}
	return d.clock.LastStep()-d.beganAt < int64(patience)
}

// heard links to a node that the transport has heard of, unless it is a member, so that two partitions merge.
func (d *discovery) heard(name string) {
	d.isHearing.Store(false)
	now := d.now().Mono
	if now < d.dialAt || slices.Contains(d.avoided(), name) {
		return
	}
	if addrs := d.core.UnknownAddrs([]wire.Addr{{Network: d.seed.Network(), Address: name}}); len(addrs) > 0 {
		d.dialAt = now + int64(mergeInterval)
		d.step(core.Input{Kind: core.InJoin, Addrs: addrs})
	}
}

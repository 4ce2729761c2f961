package gossip

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/callport"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/liveness"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/seeds"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file connects package callport to the node.

// maxQueuedRoutes is the maximum number of tickets and other routes that may wait for the writer of a link.
const maxQueuedRoutes = 63

var callErrors = &callport.Errors{
	Barred:       ErrBarred,
	Corrupt:      ErrCorrupt,
	DialOnly:     ErrDialOnly,
	Limit:        ErrLimit,
	NoHello:      errNoHello,
	OtherCluster: ErrOtherCluster,
	Stopped:      ErrStopped,
	Timeout:      func(d time.Duration) error { return timeoutError(d) },
	Refused: func(p nodelog.Peer, why wire.Refusal, byPeer bool) error {
		return &RefusedError{
			Peer:   Peer{NodeID: NodeID(p.NodeID), Name: p.Name, Addr: p.Addr, Dialed: true},
			ByPeer: byPeer,
			Reason: cmp.Or(callRefusal(why, byPeer), routineReason(why)),
		}
	},
	NeedsOperator: func(why wire.Refusal) bool { return refusalErrors[why] != nil },
}

func (g *Gossip) newCallPort() *callport.Port {
	return callport.New(callport.Config{
		Transport:       g.cfg.Transport,
		Name:            g.cfg.Name,
		DialOnly:        g.cfg.DialOnly,
		Ping:            g.cfg.Timers.Ping,
		DialTimeout:     g.cfg.Timers.Dial,
		Limits:          g.limits.peers,
		AllowsPlaintext: g.allowsPlaintext,
		Clock:           &g.clock,
		Scheduler:       g.sched,
		Extensions:      hook.Of(g),
		Members:         callMembers{g.liveness, &g.clock, g.NodeName},
		Errors:          callErrors,
		Stopped:         g.stopped,
		Self:            g.nodeID.Load,
		IsWarming:       g.warmingUp.Load,
		Identity: func() (string, uint64) {
			s := g.snapshot.Load()
			return s.cluster, s.incarnation
		},
		RefusalOf: func(a callport.Applicant) wire.Refusal {
			return g.refusalOf(&link{addr: a.Addr, dialed: a.Dialed, names: a.Names, isPlaintext: a.IsPlaintext}, a.Frame)
		},
		Post:    g.inbox.call,
		Report:  g.report,
		Refused: g.callRefused,
	})
}

// callRefusal returns the error for the refusal of a call connection, or nil if the refusal is routine.
func callRefusal(why wire.Refusal, byPeer bool) error {
	if why == wire.Misbehaved && !byPeer {
		return fmt.Errorf("%w: its handshake has no node ID, or confuses request and response", ErrMisbehaved)
	}
	return refusalErrors[why]
}

// callRefused counts and reports the refusal of an incoming call connection, if it needs an operator's attention.
func (v *env) callRefused(p nodelog.Peer, why wire.Refusal) {
	if reason := callRefusal(why, false); reason != nil {
		err := &RefusedError{Peer: Peer{NodeID: NodeID(p.NodeID), Name: p.Name, Addr: p.Addr}, Reason: reason}
		v.stats.refused.add(why)
		v.report(nodelog.Event{
			Level:  slog.LevelWarn,
			Text:   "call connection refused",
			Peer:   p,
			Err:    err,
			Notify: v.cfg.Observer.refused(err),
		})
	}
}

// callMembers implements callport.Members. It is safe for concurrent use.
type callMembers struct {
	liveness *liveness.Tracker
	clock    *jobs.Clock
	nodeName func(NodeID) string
}

func (m callMembers) Name(id uint64) string   { return m.nodeName(NodeID(id)) }
func (m callMembers) IsAlive(id uint64) bool  { return m.liveness.IsAlive(id) }
func (m callMembers) IsBarred(id uint64) bool { return m.liveness.IsBarred(id) }

func (m callMembers) Incarnation(id uint64) uint64 {
	incarnation, _ := m.liveness.LiveIncarnation(id, m.clock.Now())
	return incarnation
}

func (m callMembers) Descriptor(id uint64) *NodeDescriptor { return m.liveness.Descriptor(id) }

// callLoop implements callport.Loop.
type callLoop struct {
	*seeds.Finder
	links *links
}

func (c callLoop) After(d time.Duration, f func()) { c.links.jobs.After(d, f) }

func (c callLoop) LinkTo(id uint64) (callport.GossipLink, bool) {
	k := c.links.to(NodeID(id))
	if k == nil {
		return callport.GossipLink{}, false
	}
	return callport.GossipLink{Router: k, Node: uint64(k.node), Dialed: k.dialed, Addr: k.addr, Names: k.names, Caps: k.caps}, true
}

func (c callLoop) Peers() (ids []uint64) {
	for _, k := range c.links.state.links {
		if k.Admitted {
			ids = append(ids, k.Node)
		}
	}
	return ids
}

func (c callLoop) IsCutOff(since int64) bool {
	for _, k := range c.links.open {
		if k.heardAt > since && k.openedAt <= since {
			return false
		}
	}
	return true
}

// SendRoute implements callport.Router. It leaves room for a frame of the core, so that links.send never blocks.
func (k *link) SendRoute(route wire.Route) error {
	switch {
	case k.closing:
		return callport.ErrLinkClosed
	case k.out.len() >= maxQueuedRoutes:
		return callport.ErrCongested
	}
	k.sentRoute = true
	k.out.put(wire.AppendRoute(nil, route))
	return nil
}

// Context implements callport.Router.
func (k *link) Context(parent context.Context) context.Context {
	if k.ctx == nil {
		k.ctx, k.cancel = context.WithCancel(parent)
	}
	return k.ctx
}

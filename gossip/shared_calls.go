package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/callport"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/liveness"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file connects package callport to the node.

var callErrors = &callport.Errors{
	Barred:       ErrBarred,
	Corrupt:      ErrCorrupt,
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
	IsDialRefusal: func(err error) bool { return refusedByTransport(err) || errors.Is(err, endpoint.ErrWithoutTLS) },
}

func (g *Gossip) newCallPort() *callport.Port {
	return callport.New(callport.Config{
		Transport:       g.transport,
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

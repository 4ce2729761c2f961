package rollcall

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	// PatiencePings is the number of ping intervals after which a round ends the requests that have no deadline.
	PatiencePings = 120

	// suspectPings is for how many ping intervals after its failure a removed member is still reported as failed.
	suspectPings = 3600

	// maxTrials is the number of requests with IsTrial that one round serves. Each is followed by writes, which the next round
	// then has to wait for. The duration of that round thus shows whether the links keep up.
	maxTrials = 128

	// membersPerPing stretches the time between attempts, which is one ping interval plus one for this many members. It
	// bounds the rate at which answers reach the caller.
	membersPerPing = 500
)

// A Request asks whether all members have a write. Concurrent requests share their rounds.
type Request struct {
	// Holds names the write. It implies all earlier writes of the same origin. The zero Mark stands for this node's latest write.
	Holds wire.Mark

	IsTrial     bool         // the request only measures whether and how fast the members answer
	HasDeadline bool         // the request may wait for more than PatiencePings
	Done        func(Result) // called once, on the event loop, unless the request is abandoned

	abandoned atomic.Bool
	caller    atomic.Pointer[caller]
}

// Abandon withdraws q, and returns the members that the node was last waiting for. It may be called on any goroutine. The
// result must not be modified.
func (q *Request) Abandon() (awaited []uint64) {
	q.abandoned.Store(true)
	if c := q.caller.Load(); c != nil {
		if ids := c.awaited.Load(); ids != nil {
			return *ids
		}
	}
	return nil
}

// A Result is the outcome of a round. Its slices are sorted by node ID, and must not be modified.
//
// Unless TimedOut is set, every member that is not in Failed has persisted the write, and this node has
// received the writes that those members had made by then.
type Result struct {
	TimedOut bool
	Took     int64    // the duration of the round, in nanoseconds
	Awaited  []uint64 // the members that the round was last waiting for
	Failed   []Member // the failed members that have not answered, including those that have been removed since
}

// caller is the state of a node's own roll calls. It makes one at a time.
type caller struct {
	number uint64
	queued []*Request

	// suspects holds the members that were suspected when a round last saw them. Another node may remove a failed member, which
	// must not make the member look as if it had left.
	suspects map[uint64]Member

	own      *round // the round in progress, or nil
	served   []*Request
	answers  map[uint64]wire.Answer // by member
	repeatAt int64                  // when the next attempt is due

	awaited atomic.Pointer[[]uint64]
}

// Call queues q. It is served by a round that begins after the call.
func (n *Node) Call(q *Request) {
	q.caller.Store(&n.caller)
	n.queued = append(n.queued, q)
	if n.own == nil {
		n.begin()
	}
}

func isAbandoned(q *Request) bool { return q.abandoned.Load() }

// begin starts a round for the first queued request, if there is one, and for all others that concern the same origin.
func (n *Node) begin() {
	if n.queued = slices.DeleteFunc(n.queued, isAbandoned); len(n.queued) == 0 {
		n.queued = nil
		n.awaited.Store(nil)
		return
	}
	self, trials := n.host.Self(), 0
	markOf := func(q *Request) wire.Mark {
		if q.Holds.NodeID == 0 {
			return self
		}
		return q.Holds
	}
	holds := markOf(n.queued[0])
	n.queued = slices.DeleteFunc(n.queued, func(q *Request) bool {
		m := markOf(q)
		if m.NodeID != holds.NodeID || m.Incarnation != holds.Incarnation || q.IsTrial && trials == maxTrials {
			return false
		}
		if q.IsTrial {
			trials++
		}
		holds.Seq, n.served = max(holds.Seq, m.Seq), append(n.served, q)
		return true
	})
	n.number++
	now := n.host.Now()
	n.own = &round{query: wire.RollCall{Caller: self.NodeID, Incarnation: self.Incarnation, Round: n.number, Holds: holds}, began: now}
	n.answers, n.repeatAt = map[uint64]wire.Answer{}, now
	n.soon(n.own)
}

// collect records answers to the round in progress. A node that is not known as a member yet answers again after the next attempt.
func (n *Node) collect(answers []wire.Answer) {
	for _, a := range answers {
		old := n.answers[a.NodeID]
		if _, isMember := n.host.Member(a.NodeID); isMember && a.Incarnation >= old.Incarnation {
			n.answers[a.NodeID] = a
		}
	}
}

// lead advances the node's own round.
func (n *Node) lead() {
	r, now, self := n.own, n.host.Now(), n.host.Self()
	n.served = slices.DeleteFunc(n.served, isAbandoned)
	if len(n.served) == 0 || self.NodeID != r.query.Caller || self.Incarnation != r.query.Incarnation {
		n.queued = append(n.served, n.queued...)
		n.finish()
		return
	}
	isRepeated := now >= n.repeatAt
	if isRepeated {
		r.query.Attempt++
	}
	n.takePart(r)
	r.unsent = nil
	result, members := n.tally(now)
	if isRepeated {
		n.repeatAt = now + n.ping + n.ping*int64(members)/membersPerPing
	}
	result.Took = now - r.began
	if len(result.Awaited) == 0 {
		if last := n.awaited.Load(); last != nil {
			result.Awaited = *last
		}
		for _, q := range n.served {
			q.Done(result)
		}
		n.finish()
		return
	}
	awaited := result.Awaited
	n.awaited.Store(&awaited)
	if result.TimedOut = result.Took >= PatiencePings*n.ping; result.TimedOut {
		givesUp := func(q *Request) bool {
			if !q.HasDeadline && !isAbandoned(q) {
				q.Done(result)
			}
			return !q.HasDeadline
		}
		n.served, n.queued = slices.DeleteFunc(n.served, givesUp), slices.DeleteFunc(n.queued, givesUp)
	}
	n.poll(r)
}

// finish completes the node's own round, and begins the next.
func (n *Node) finish() {
	n.own.end()
	n.own, n.served, n.answers = nil, nil, nil
	n.begin()
}

// tally sorts the members by what they have answered, and counts them. The round is over if it awaits none.
func (n *Node) tally(now int64) (result Result, members int) {
	r := n.own
	if !r.holds || !n.host.HasJoined() {
		return Result{Awaited: []uint64{r.query.Caller}}, 0
	}
	noteWait := func(a wire.Answer) {
		if a.Waits && a.Peer != 0 {
			result.Awaited = append(result.Awaited, a.Peer)
		} else if a.Waits {
			result.Awaited = append(result.Awaited, a.NodeID) // a peer without an ID can only be found through this member
		}
	}
	noteWait(r.answer)
	for m := range n.host.Members() {
		members++
		if m.IsSuspected {
			n.suspects[m.ID] = m
		} else {
			delete(n.suspects, m.ID)
		}
		a, hasAnswered := n.answers[m.ID]
		hasAnswered = hasAnswered && a.Incarnation >= m.Incarnation
		switch {
		case m.ID == r.query.Caller:
		case m.IsSuspected && m.FailsAt <= now:
			if !hasAnswered {
				result.Failed = append(result.Failed, m)
			}
		case hasAnswered && n.host.Has(a.Mark):
			noteWait(a)
		default:
			result.Awaited = append(result.Awaited, m.ID)
		}
	}
	for id, m := range n.suspects {
		switch _, isMember := n.host.Member(id); {
		case isMember:
		case n.host.HasLeft(id, m.Incarnation) || m.FailsAt <= now-suspectPings*n.ping:
			delete(n.suspects, id)
		case n.answers[id].NodeID == 0:
			m.FailsAt = min(m.FailsAt, now)
			n.suspects[id], result.Failed = m, append(result.Failed, m)
		}
	}
	slices.Sort(result.Awaited)
	result.Awaited = slices.Compact(result.Awaited)
	slices.SortFunc(result.Failed, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return result, members
}

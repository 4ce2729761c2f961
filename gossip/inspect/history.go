package inspect

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// A History records the last hour of membership and link events for [Options.History]. It stays empty until the
// application connects it to a node:
//
//	history := new(inspect.History)
//	cfg.Observer = &gossip.Observer{LinkDown: history.LinkDown}
//	…
//	go history.Follow(ctx, view)
//
// The zero value is ready to use. A History is safe for concurrent use.
type History struct {
	mu     sync.Mutex    // guards the fields below
	events []event       // holds at most maxEvents events of each kind
	cutAt  time.Time     // the time of the newest event that maxEvents has pushed out
	view   *members.View // nil until Follow is called
}

// An event is a row in the page's event table. Events of the same kind that happen to different nodes within one
// second share a row.
type event struct {
	Time  time.Time `json:"time"` // when the event happened to the first node
	Kind  string    `json:"kind"` // "joined", "left", "failed", "recovered" or "link_down"
	Nodes []peer    `json:"nodes"`
	More  bool      `json:"more"` // Nodes was truncated to maxEventNodes
}

type peer struct {
	ID   gossip.NodeID `json:"id"`
	Name string        `json:"name,omitempty"`
}

// Text returns the page's label for the kind of event.
func (e event) Text() string {
	if e.Kind == "link_down" {
		return "link closed"
	}
	return e.Kind
}

const (
	historyTime = time.Hour

	// maxEvents is the maximum number of events of each kind in a History. The limit is per kind so that a flapping
	// link cannot push member failures out of the history.
	maxEvents     = 100
	maxEventNodes = 8
)

// Follow records an event whenever a member joins, leaves, fails or recovers. It blocks until ctx is done or the
// view stops.
//
// Once Follow has been called, the page also lists failed members that only the view remembers, because their
// descriptors (the entries that describe them) are gone. An example is a member that did not rejoin after a restart
// of the whole cluster.
func (h *History) Follow(ctx context.Context, view *members.View) {
	h.mu.Lock()
	h.view = view
	h.mu.Unlock()
	for e := range view.Watch(ctx) {
		switch e.Kind {
		case members.Joined, members.Left, members.Failed:
		case members.Recovered:
			if e.Was.State != members.StateFailed { // skip a member that was only suspected and never failed
				continue
			}
		default:
			continue
		}
		h.add(e.Member.Since, e.Kind.String(), peer{e.Member.NodeID, e.Member.Name})
	}
}

// LinkDown records that the link to p has closed. Use it as the LinkDown function of a [gossip.Observer].
func (h *History) LinkDown(p gossip.Peer) { h.add(time.Now(), "link_down", peer{p.NodeID, p.Name}) }

func (h *History) add(at time.Time, kind string, node peer) {
	now := time.Now()
	isOld := func(e event) bool { return now.Sub(e.Time) > historyTime }
	// Ignore an event that is older than historyTime. View.Watch starts by replaying past changes, however old they
	// are.
	if isOld(event{Time: at}) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = slices.DeleteFunc(h.events, isOld)
	same, first := 0, 0 // number of events of this kind, and index of the oldest
	for i := range h.events {
		e := &h.events[i]
		if e.Kind != kind {
			continue
		}
		if at.Sub(e.Time).Abs() < time.Second && !slices.Contains(e.Nodes, node) {
			if e.More = e.More || len(e.Nodes) == maxEventNodes; !e.More {
				e.Nodes = append(e.Nodes, node)
			}
			return
		}
		same++
		if same == 1 {
			first = i
		}
	}
	if same == maxEvents {
		if at := h.events[first].Time; at.After(h.cutAt) {
			h.cutAt = at
		}
		h.events = slices.Delete(h.events, first, first+1)
	}
	h.events = append(h.events, event{Time: at, Kind: kind, Nodes: []peer{node}})
}

// last returns the events of the hour before now, newest first, and whether some are missing. h may be nil.
func (h *History) last(now time.Time) (all []event, isCut bool) {
	if h == nil {
		return nil, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range h.events {
		if now.Sub(e.Time) <= historyTime {
			e.Nodes = slices.Clone(e.Nodes)
			all = append(all, e)
		}
	}
	slices.SortStableFunc(all, func(a, b event) int { return b.Time.Compare(a.Time) })
	return all, now.Sub(h.cutAt) <= historyTime
}

// members returns the View passed to Follow. It returns nil if h is nil or Follow has not been called.
func (h *History) members() *members.View {
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.view
}

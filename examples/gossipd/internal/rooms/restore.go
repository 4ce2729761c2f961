package rooms

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// A node takes any local write or deletion of a key as the end of its announcements. "gossipd delete --all", an import or the
// status page would thus remove users without their gateway knowing. The code in this file restores their keys, well within
// the delay of a leave.

// restoreInterval is the longest time until a lost key is noticed.
const restoreInterval = time.Second

// keyOf returns the key that package presence announces for a seat on a node.
func keyOf(st seat, node gossip.NodeID) string {
	return fmt.Sprintf("%s:%s:%s:%d", rosterName, url.QueryEscape(st.room), url.QueryEscape(st.user), uint64(node))
}

// seatOf returns the seat of a key that keyOf has returned. For any other key, the result is arbitrary.
func seatOf(key string) (st seat) {
	room, rest, _ := strings.Cut(strings.TrimPrefix(key, rosterName+":"), ":")
	user, _, _ := strings.Cut(rest, ":")
	st.room, _ = url.QueryUnescape(room)
	st.user, _ = url.QueryUnescape(user)
	return st
}

// guardSeats raises a doubt whenever the key of a session's user may have been deleted or overwritten, until ctx is done.
func (s *Service) guardSeats(ctx context.Context) {
	ss := &s.sessions
	// Without Every, a key that is deleted just after it was announced would not be reported.
	opts := &gossip.WatchOptions{Every: true, Redundant: true}
	for sleep(ctx, restoreInterval) { // repeats only if the node's command queue was full
		changes, err := s.node.Watch(ctx, rosterName+":", opts)
		ss.doubts.Add(1) // for the time before the watch
		if err != nil {
			continue
		}
		for e := range changes {
			isLost := e.Kind == gossip.Deleted || e.Kind == gossip.Expired || !e.Info.Announced
			if e.Dropped > 0 || isLost && ss.isHeld(seatOf(e.Key)) {
				ss.doubts.Add(1)
			}
		}
		return
	}
}

func (ss *sessions) isHeld(st seat) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.held[st] > 0
}

// keepSeats restores the keys of a session's users after each doubt, until the session has ended.
func (s *Service) keepSeats(n *Session) {
	var checked uint64
	for sleep(n.ctx, restoreInterval/2) {
		if doubts := s.sessions.doubts.Load(); doubts != checked && s.restoreSeats(n) {
			checked = doubts
		}
	}
}

// restoreSeats announces each user of n again whose key is not an announcement, and reports whether that has succeeded.
func (s *Service) restoreSeats(n *Session) bool {
	if !n.takeTurn(n.ctx) {
		return false
	}
	defer n.endTurn()

	var hasFailed atomic.Bool
	inParallel(s.sessions.seatsOf(n), func(st seat) {
		if e, err := s.node.Explain(keyOf(st, s.node.GetNodeID())); err == nil && e.Info.Announced {
			return
		}
		o, _ := s.sessions.occupantOf(n, st)
		if o.Update(n.ctx, []byte(o.value)) != nil {
			hasFailed.Store(true)
		}
	})
	return !hasFailed.Load()
}

package rooms

import (
	"context"
	"iter"
	"net/url"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip/presence"
)

const (
	// listedUserCost and listedRoomCost are the approximate numbers of bytes that a snapshot holds for each user, apart
	// from the value, and for each room.
	listedUserCost, listedRoomCost = 160, 448

	// catchUpTime is how long a follower must have waited for changes, in total, to count as having none queued.
	catchUpTime = time.Second
)

// Values holds the users' values by room and user.
type Values = map[string]map[string][]byte

// A Change is a change that the roster reports.
type Change = presence.Event[[]byte]

// Follow returns the users of a room, or of all rooms if room is empty, and their changes until ctx is done. Stop calls end,
// which must cancel ctx.
func (s *Service) Follow(ctx context.Context, end func(), room string) (Values, iter.Seq[Change], error) {
	roster, err := s.rosterFor(ctx, end)
	if err != nil {
		return nil, nil, err
	}
	if room == "" {
		return roster.FollowAll(ctx)
	}
	users, changes, err := roster.Follow(ctx, room)
	return Values{room: users}, changes, err
}

// Measure estimates the size in bytes of a snapshot of a room, or of all rooms if room is empty.
func (s *Service) Measure(room string) (size int) {
	prefix := rosterName + ":"
	if room != "" {
		prefix += url.QueryEscape(room) + ":"
	}
	last := ""
	for key, info := range s.node.InfosAfter(prefix, "") {
		size += listedUserCost + len(info.Value)
		if name := seatOf(key).room; name != last {
			size += listedRoomCost
			last = name
		}
	}
	return size
}

// MarkWhenSettled passes lines to yield, and inserts [api.Replayed] once s has settled and the consumer has caught up.
// A slow consumer could otherwise get the mark ahead of a join that preceded it. The function cancel must end lines.
func (s *Service) MarkWhenSettled(lines iter.Seq[api.Presence], cancel func(), yield func(api.Presence) bool) {
	next := make(chan api.Presence)
	var reading sync.WaitGroup
	reading.Go(func() {
		defer close(next)
		for line := range lines {
			next <- line
		}
	})
	defer func() {
		cancel()
		for range next {
		}
		reading.Wait()
	}()

	// The timer runs only while the consumer waits, so it also expires in a room that is never quiet.
	timer := time.NewTimer(catchUpTime)
	timer.Stop()
	defer timer.Stop()
	settled := s.settled
	remaining, isCatchingUp := catchUpTime, false
	for {
		start := time.Now()
		if isCatchingUp {
			timer.Reset(remaining)
		}
		line, ok := api.Presence{Event: api.Replayed}, true
		select {
		case <-settled:
			settled = nil
			isCatchingUp = true
			continue
		case <-timer.C:
			isCatchingUp = false
		case line, ok = <-next:
			timer.Stop()
			if isCatchingUp {
				remaining -= time.Since(start)
			}
		}
		if !ok || !yield(line) {
			return
		}
	}
}

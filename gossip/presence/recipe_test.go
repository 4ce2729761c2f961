package presence_test

// This file is a minimal roster that uses the same keys directly. It is the oracle for the package, so do not improve it.

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// enterRoom shows the user in the room until leave is called or the node stops. Call it once for each connection.
func enterRoom(ctx context.Context, node *grapevine.Node, room, user string) (leave func(), err error) {
	key := fmt.Sprintf("room:%s:%s:%d", url.QueryEscape(room), url.QueryEscape(user), node.GetNodeID())
	return node.Announce(ctx, key, nil)
}

// parseRoomKey returns the names in a key that enterRoom has written. It returns false for any other key.
func parseRoomKey(key string) (room, user string, ok bool) {
	parts := strings.Split(key, ":")
	if len(parts) != 4 {
		return "", "", false
	}
	room, roomErr := url.QueryUnescape(parts[1])
	user, userErr := url.QueryUnescape(parts[2])
	return room, user, roomErr == nil && userErr == nil
}

const (
	// leaveDelay is how long a key still counts after it has disappeared. When a user moves to another node, the
	// withdrawal of the old key can arrive before the new key does.
	leaveDelay = 3 * time.Second

	// maxIsolation is how long a node postpones all leaves after it has lost its last link. The node is probably cut off,
	// and the other nodes' users are still there. The wait must end, because the node may be the only survivor.
	maxIsolation = time.Minute

	// Both times are counted in ticks instead of being read from a clock, so they do not elapse while the process is paused.
	rosterTick = 250 * time.Millisecond
)

// A roomChange reports that a user has joined or left a room.
type roomChange struct {
	room, user string
	joined     bool
	replay     bool // the user had joined before follow was called
}

// A roster lists the users in all rooms. The zero value is empty until follow fills it. It is safe for concurrent use.
type roster struct {
	mu    sync.Mutex        // guards rooms
	rooms map[string]byUser // has no empty rooms, and no users without keys
}

// byUser holds the set of keys of each user in a room.
type byUser map[string]map[string]bool

// users returns the users in a room, in sorted order.
func (r *roster) users(room string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.rooms[room]))
}

// count returns the number of users in a room.
func (r *roster) count(room string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.rooms[room])
}

// follow keeps r up to date until ctx is done or the node stops. Call it once, when the node is ready. After each change of
// r, it calls report on the caller's goroutine. The joins and leaves of a user in a room alternate. If report is slow, brief
// visits and absences are skipped.
func (r *roster) follow(ctx context.Context, node *grapevine.Node, report func(roomChange)) error {
	// Without the option Every, a watch merges the changes of a key instead of dropping any.
	watch, err := node.WatchBatches(ctx, "room:", nil)
	if err != nil {
		return err
	}
	batches, ticks := make(chan []gossip.Event), make(chan struct{}, 1)
	go func() {
		defer close(batches)
		for batch := range watch {
			batches <- batch
		}
	}()
	timer := node.Clock().AfterFunc(rosterTick, func() { ticks <- struct{}{} })
	defer timer.Stop()

	absent := map[string]time.Duration{} // for how long each key that still counts has been gone
	var patience time.Duration           // what remains of maxIsolation
	for {
		select {
		case batch, ok := <-batches:
			if !ok {
				return nil
			}
			for _, e := range batch {
				if e.Kind == gossip.Deleted || e.Kind == gossip.Expired {
					absent[e.Key] = 0
					continue
				}
				delete(absent, e.Key)
				if room, user, ok := parseRoomKey(e.Key); ok && r.add(room, user, e.Key) {
					report(roomChange{room: room, user: user, joined: true, replay: e.Replay})
				}
			}
		case <-ticks:
			timer.Reset(rosterTick)
			if len(node.Status().Links) > 0 {
				patience = maxIsolation
			} else if patience > 0 {
				patience -= rosterTick
				continue
			}
			for _, key := range overdue(absent) {
				if room, user, ok := parseRoomKey(key); ok && r.remove(room, user, key) {
					report(roomChange{room: room, user: user})
				}
			}
		}
	}
}

// overdue adds a tick to the time of each absent key. It removes the keys that exceed leaveDelay, and returns them in order.
func overdue(absent map[string]time.Duration) (keys []string) {
	for key := range absent {
		absent[key] += rosterTick
		if absent[key] > leaveDelay {
			delete(absent, key)
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// add records a key of the user, and reports whether the user is new in the room.
func (r *roster) add(room, user, key string) (joined bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rooms == nil {
		r.rooms = map[string]byUser{}
	}
	if r.rooms[room] == nil {
		r.rooms[room] = byUser{}
	}
	if joined = r.rooms[room][user] == nil; joined {
		r.rooms[room][user] = map[string]bool{}
	}
	r.rooms[room][user][key] = true
	return joined
}

// remove forgets a key of the user, and reports whether it was the user's last key in the room.
func (r *roster) remove(room, user, key string) (left bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	keys := r.rooms[room][user]
	left = keys[key] && len(keys) == 1
	delete(keys, key)
	if left {
		delete(r.rooms[room], user)
	}
	if len(r.rooms[room]) == 0 {
		delete(r.rooms, room)
	}
	return left
}

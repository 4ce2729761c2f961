package presence

import (
	"net/url"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
)

// A seat is a user in a room.
type seat struct{ room, user string }

// makeKey returns the key of a node's entry for a seat. All nodes must agree on the format, and they are upgraded
// one at a time, so it must not change.
func makeKey(prefix string, s seat, node gossip.NodeID) string {
	return prefix + url.QueryEscape(s.room) + ":" + url.QueryEscape(s.user) + ":" + strconv.FormatUint(uint64(node), 10)
}

// parseKey is the inverse of makeKey. It returns false for any key that makeKey does not return, so that no two keys stand
// for the same entry.
func parseKey(prefix, key string) (s seat, node gossip.NodeID, ok bool) {
	room, rest, _ := strings.Cut(strings.TrimPrefix(key, prefix), ":")
	user, id, _ := strings.Cut(rest, ":")
	s.room, _ = url.QueryUnescape(room) // The comparison below catches all errors.
	s.user, _ = url.QueryUnescape(user)
	n, _ := strconv.ParseUint(id, 10, 64)
	return s, gossip.NodeID(n), makeKey(prefix, s, gossip.NodeID(n)) == key
}

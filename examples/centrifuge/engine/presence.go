package engine

import (
	"context"
	"reflect"
	"sync"

	"github.com/centrifugal/centrifuge"
	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/presence"
)

// A presenceManager is a centrifuge.PresenceManager. Centrifuge lists connections, so each client is a user of the roster.
type presenceManager struct {
	node     *grapevine.Node
	roster   *presence.Roster[centrifuge.ClientInfo]
	sessions sync.Map // from subscription to session
}

type subscription struct{ channel, clientID string }

type session struct {
	*presence.Session[centrifuge.ClientInfo]
	info centrifuge.ClientInfo
}

// AddPresence writes only if info has changed. Centrifuge repeats the call every 25 seconds, but a session does not expire.
func (m *presenceManager) AddPresence(channel, clientID string, info *centrifuge.ClientInfo) error {
	key := subscription{channel, clientID}
	if old, ok := m.sessions.Load(key); ok && reflect.DeepEqual(old.(session).info, *info) {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	entered, err := m.roster.Enter(ctx, shorten(channel), clientID, *info)
	if err != nil {
		return err
	}
	old, replaced := m.sessions.Swap(key, session{entered, *info})
	if replaced {
		old.(session).Leave()
	}
	return nil
}

func (m *presenceManager) RemovePresence(channel, clientID, _ string) error {
	old, found := m.sessions.LoadAndDelete(subscription{channel, clientID})
	if found {
		old.(session).Leave()
	}
	return nil
}

// Presence omits a client as soon as its session has ended. The roster would list it for three more seconds to hide a
// reconnection, but a client that reconnects has a new ID.
func (m *presenceManager) Presence(channel string) (map[string]*centrifuge.ClientInfo, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := m.node.Sync(ctx); err != nil { // Otherwise a join or leave message could overtake the roster.
		return nil, err
	}

	room := shorten(channel)
	clients := make(map[string]*centrifuge.ClientInfo)
	for id, info := range m.roster.List(room) {
		if len(m.roster.Nodes(room, id)) > 0 {
			clients[id] = &info
		}
	}
	return clients, nil
}

func (m *presenceManager) PresenceStats(channel string) (centrifuge.PresenceStats, error) {
	clients, err := m.Presence(channel)
	users := make(map[string]bool)
	for _, info := range clients {
		users[info.UserID] = true
	}
	return centrifuge.PresenceStats{NumClients: len(clients), NumUsers: len(users)}, err
}

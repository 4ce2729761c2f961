// Package engine connects the nodes of a github.com/centrifugal/centrifuge server through Grapevine instead of Redis.
//
// Each channel is a topic of events, and a room of a roster. There is no history, so a client cannot recover the
// messages that it has missed.
package engine

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/centrifugal/centrifuge"
	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
)

// timeout limits each call into the node, because centrifuge passes no context.
const timeout = 5 * time.Second

// Attach makes cf use node as its broker, controller and presence manager. Call it once, in grapevine.Config.Setup, and
// call cf.Run after grapevine.Start has returned. Shut cf down before the node, so that its clients' leaves are published.
func Attach(cf *centrifuge.Node, node *grapevine.Node) error {
	roster, err := presence.New(node.Gossip, "centrifuge", gossip.JSON[centrifuge.ClientInfo](), nil)
	if err != nil {
		return err
	}
	b := &broker{cf: cf, node: node, topics: make(map[string]context.CancelFunc)}
	cf.SetBroker(b)
	cf.SetController(b)
	cf.SetPresenceManager(&presenceManager{node: node, roster: roster})
	return nil
}

// shorten returns a name for a channel that fits in a topic or a key. A hash has 64 characters, so it cannot be mistaken
// for a name that was short enough.
func shorten(channel string) string {
	if len(channel) < 64 {
		return channel
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(channel)))
}

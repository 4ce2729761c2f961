package main

import (
	"net/http/httptest"
	"sync"
	"testing"

	"example.com/centrifuge/engine"
	"github.com/centrifugal/centrifuge"
	"github.com/grapevine-go/grapevine"
)

func TestGapDisconnectsOnlyItsRoom(t *testing.T) {
	// Centrifuge asks for the batch configuration while it delivers a message, which lets the test stall the lobby.
	var stall sync.RWMutex
	cf, err := centrifuge.New(centrifuge.Config{GetChannelBatchConfig: func(channel string) centrifuge.ChannelBatchConfig {
		if channel == "lobby" {
			stall.RLock()
			defer stall.RUnlock()
		}
		return centrifuge.ChannelBatchConfig{}
	}})
	check(t, err)
	cf.OnConnect(func(c *centrifuge.Client) {
		c.OnSubscribe(func(_ centrifuge.SubscribeEvent, reply centrifuge.SubscribeCallback) {
			reply(centrifuge.SubscribeReply{}, nil)
		})
	})
	attach := func(node *grapevine.Node) error { return engine.Attach(cf, node) }
	node, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "chat", Listen: "127.0.0.1:0", Setup: attach})
	check(t, err)
	web := httptest.NewServer(routes(cf))
	defer (&server{node: node, cf: cf, http: web.Config}).stop()
	check(t, cf.Run())
	ann := enter(t, web.Listener.Addr().String(), "ann", "lobby")
	bob := enter(t, web.Listener.Addr().String(), "bob", "other")

	publish := func(room string) {
		if _, err := cf.Publish(room, encode("hello")); err != nil {
			t.Error(err)
		}
	}
	stall.Lock()
	for range 2100 { // more than twice as many as a topic retains, because a subscription reads ahead
		publish("lobby")
	}
	stall.Unlock()
	if got, want := receive(t, ann.reconnects), centrifuge.DisconnectInsufficientState.Code; got != want {
		t.Errorf("the connection ended with code %d, want %d", got, want)
	}

	publish("other")
	bob.hear(t, "server: hello")
	if len(bob.reconnects) > 0 {
		t.Error("a client in another room was disconnected")
	}
}

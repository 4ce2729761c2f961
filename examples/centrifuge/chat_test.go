package main

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/centrifugal/centrifuge"
	client "github.com/centrifugal/centrifuge-go"
	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
)

func TestAnyChannelName(t *testing.T) {
	servers := startServers(t, 2)
	long := strings.Repeat("é", 127)
	for _, room := range []string{"lobby", "a:b/c #%+*", "~event:", strings.Repeat(":", 63), long + "a", long + "b"} {
		ann := enter(t, servers[0].http.Addr, "ann", room)
		bob := enter(t, servers[1].http.Addr, "bob", room)
		ann.say(t, room)
		bob.hear(t, "ann: "+room)
		got, err := bob.Presence(t.Context())
		if err != nil || len(got.Clients) != 2 {
			t.Errorf("Presence(%q) = %v, %v, want two clients", room, got.Clients, err)
		}
	}

	// Centrifuge limits only the names that clients choose.
	room := strings.Repeat("\xff", 5000)
	ann := enter(t, servers[0].http.Addr, "carol", "lobby")
	for _, c := range servers[0].cf.Hub().UserConnections("carol") {
		check(t, c.Subscribe(room, centrifuge.WithEmitPresence(true)))
	}
	ann.say(t, "still connected")
	stats, err := servers[0].cf.PresenceStats(room)
	if err != nil || stats.NumClients != 1 {
		t.Errorf("PresenceStats of a long name = %v, %v, want one client", stats, err)
	}
}

func TestOrderOfOneServer(t *testing.T) {
	servers := startServers(t, 2)
	ann := enter(t, servers[0].http.Addr, "ann", "lobby")
	bob := enter(t, servers[1].http.Addr, "bob", "lobby")
	for i := range 100 {
		ann.say(t, fmt.Sprint("line\n", i))
	}
	for i := range 100 {
		ann.hear(t, fmt.Sprint("ann: line\n", i))
		bob.hear(t, fmt.Sprint("ann: line\n", i))
	}
}

// The page lists the room at each join and leave, so presence must already agree with them.
func TestPresenceAgreesWithJoinsAndLeaves(t *testing.T) {
	servers := startServers(t, 2)
	ann := enter(t, servers[0].http.Addr, "ann", "lobby")
	receive(t, ann.joins)
	expect := func(clients int) {
		t.Helper()
		got, err := servers[0].cf.PresenceStats("lobby")
		if want := (centrifuge.PresenceStats{NumClients: clients, NumUsers: 1}); err != nil || got.PresenceStats != want {
			t.Fatalf("PresenceStats = %+v, %v, want %+v", got, err, want)
		}
	}
	for range 20 {
		tab := enter(t, servers[1].http.Addr, "ann", "lobby")
		receive(t, ann.joins)
		expect(2)
		tab.conn.Close()
		receive(t, ann.leaves)
		expect(1)
	}
}

func TestNewServerListsTheRoomImmediately(t *testing.T) {
	first := startServers(t, 1)[0]
	enter(t, first.http.Addr, "ann", "lobby")
	second, err := start(t.Context(), "127.0.0.1:0", grapevine.Config{Cluster: "chat", Listen: "127.0.0.1:0", Seeds: []string{first.node.Addr()}})
	check(t, err)
	defer second.stop()
	if got, err := second.cf.PresenceStats("lobby"); err != nil || got.NumClients != 1 {
		t.Errorf("PresenceStats = %+v, %v, want one client", got, err)
	}
}

func TestGracefulStopLeavesALoneServer(t *testing.T) {
	servers := startServers(t, 2)
	ann := enter(t, servers[0].http.Addr, "ann", "lobby")
	bob := enter(t, servers[1].http.Addr, "bob", "lobby")
	check(t, servers[1].stop())
	if got, want := receive(t, bob.reconnects), centrifuge.DisconnectShutdown.Code; got != want {
		t.Errorf("the connection ended with code %d, want %d", got, want)
	}
	if got := receive(t, ann.leaves); got != "bob" {
		t.Errorf("%s has left, want bob", got)
	}
	eventually(t, "the server is alone", func() bool { return len(servers[0].node.Members()) == 1 })
	ann.say(t, "anyone?")
	ann.hear(t, "ann: anyone?")
}

func TestDrainingServersStillDeliver(t *testing.T) {
	servers := startServers(t, 2)
	for _, s := range servers {
		check(t, s.node.SetDraining(true))
	}
	ann := enter(t, servers[0].http.Addr, "ann", "lobby")
	bob := enter(t, servers[1].http.Addr, "bob", "lobby")
	ann.say(t, "hello")
	bob.hear(t, "ann: hello")
}

func TestCommandsReachOtherServers(t *testing.T) {
	servers := startServers(t, 2)
	ann := enter(t, servers[1].http.Addr, "ann", "lobby")
	check(t, servers[0].cf.Disconnect("ann"))
	eventually(t, "ann is disconnected", func() bool { return ann.conn.State() == client.StateDisconnected })
}

func TestRefusals(t *testing.T) {
	s := startServers(t, 1)[0]
	for _, option := range []centrifuge.PublishOption{centrifuge.WithHistory(10, time.Minute), centrifuge.WithIdempotencyKey("k")} {
		if _, err := s.cf.Publish("lobby", encode("x"), option); !errors.Is(err, centrifuge.ErrorNotAvailable) {
			t.Errorf("Publish with an unsupported option = %v, want %v", err, centrifuge.ErrorNotAvailable)
		}
	}
	if _, err := s.cf.Publish("lobby", make([]byte, events.MaxPayload)); !errors.Is(err, gossip.ErrTooLarge) {
		t.Errorf("Publish of 64 KiB = %v, want %v", err, gossip.ErrTooLarge)
	}

	ann := enter(t, s.http.Addr, "ann", "lobby")
	for _, data := range []string{`1`, `{}`, `{"text":{}}`, string(encode(strings.Repeat("x", maxText+1)))} {
		if _, err := ann.Publish(t.Context(), []byte(data)); err == nil {
			t.Errorf("Publish(%.20s) succeeded, want an error", data)
		}
	}
	if _, err := ann.conn.Publish(t.Context(), "other", encode("x")); err == nil {
		t.Error("Publish in another room succeeded, want an error")
	}
	if _, err := ann.conn.Presence(t.Context(), "other"); err == nil {
		t.Error("Presence of another room succeeded, want an error")
	}
	longest := strings.Repeat("é", maxText)
	ann.say(t, longest)
	ann.hear(t, "ann: "+longest)

	for _, name := range []string{"", "%ff", strings.Repeat("x", maxName+1)} {
		w := httptest.NewRecorder()
		s.http.Handler.ServeHTTP(w, httptest.NewRequest("GET", "/ws?name="+name, nil))
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "the name") {
			t.Errorf("GET /ws?name=%s = %d %q, want a refusal of the name", name, w.Code, w.Body)
		}
	}
}

package main

import (
	"cmp"
	"encoding/json"
	"net/url"
	"testing"
	"time"

	client "github.com/centrifugal/centrifuge-go"
	"github.com/grapevine-go/grapevine"
)

// patience is how long a test waits for something that must happen.
const patience = 90 * time.Second

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func receive[T any](t *testing.T, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(patience):
		t.Fatal("timed out waiting to receive")
		panic("unreachable")
	}
}

// startServers starts a cluster of n servers in this process.
func startServers(t *testing.T, n int) []*server {
	t.Helper()
	var servers []*server
	cfg := grapevine.Config{Cluster: "chat", Listen: "127.0.0.1:0"}
	for range n {
		s, err := start(t.Context(), "127.0.0.1:0", cfg)
		check(t, err)
		t.Cleanup(func() { s.stop() })
		servers = append(servers, s)
		cfg.Seeds = append(cfg.Seeds, s.node.Addr())
	}
	return servers
}

// newClient returns a client that has not connected yet.
func newClient(t *testing.T, addr, name string, cfg client.Config) *client.Client {
	cfg.HandshakeTimeout = patience
	cfg.WriteTimeout = patience
	cfg.ReadTimeout = cmp.Or(cfg.ReadTimeout, patience)
	c := client.NewJsonClient("ws://"+addr+"/ws?name="+url.QueryEscape(name), cfg)
	t.Cleanup(c.Close)
	return c
}

func encode(text string) []byte {
	data, _ := json.Marshal(message{Text: text})
	return data
}

func decode(data []byte) string {
	var m message
	json.Unmarshal(data, &m) // An empty text fails the caller's comparison.
	return m.Text
}

// A user is a client in one room.
type user struct {
	*client.Subscription
	conn          *client.Client
	messages      chan string // as "name: text"
	joins, leaves chan string // the names of users
	reconnects    chan uint32 // the codes with which the connection has ended
}

// enter returns once a new client has subscribed to a room.
func enter(t *testing.T, addr, name, room string) *user {
	t.Helper()
	const enough = 5000 // for all events of a test
	u := &user{
		conn:       newClient(t, addr, name, client.Config{}),
		messages:   make(chan string, enough),
		joins:      make(chan string, enough),
		leaves:     make(chan string, enough),
		reconnects: make(chan uint32, enough),
	}
	u.conn.OnConnecting(func(e client.ConnectingEvent) {
		if e.Code != 0 {
			u.reconnects <- e.Code
		}
	})

	var err error
	u.Subscription, err = u.conn.NewSubscription(room)
	check(t, err)
	subscribed := make(chan bool, enough)
	u.OnSubscribed(func(client.SubscribedEvent) { subscribed <- true })
	u.OnPublication(func(e client.PublicationEvent) {
		from := "server"
		if e.Info != nil {
			from = e.Info.User
		}
		u.messages <- from + ": " + decode(e.Data)
	})
	u.OnJoin(func(e client.JoinEvent) { u.joins <- e.User })
	u.OnLeave(func(e client.LeaveEvent) { u.leaves <- e.User })
	check(t, u.Subscribe())
	check(t, u.conn.Connect())
	receive(t, subscribed)
	return u
}

func (u *user) say(t *testing.T, text string) {
	t.Helper()
	_, err := u.Publish(t.Context(), encode(text))
	check(t, err)
}

func (u *user) hear(t *testing.T, want string) {
	t.Helper()
	if got := receive(t, u.messages); got != want {
		t.Fatalf("received %q, want %q", got, want)
	}
}

//go:build unix

package main

// These tests check what the seed "*" requires of a server.

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const (
	sharedInbox  = "_any_"
	cannotListen = "cannot listen for other nodes on the broker"
)

// newGroup returns a group without stores, and its log.
func newGroup(t *testing.T, broker msgtransport.Broker) (group, *journal) {
	t.Helper()
	keys, err := transport.NewKeyring([]byte(demoKey))
	check(t, err)
	log := new(journal)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the nodes have logged:\n%s", log)
		}
	})
	return group{broker: broker, keys: keys, logger: slog.New(slog.NewTextHandler(log, nil))}, log
}

// awaitLine waits until one line of the log has all of the given texts.
func (j *journal) awaitLine(t *testing.T, texts ...string) {
	t.Helper()
	eventually(t, func() error {
		for line := range strings.Lines(j.String()) {
			if containsAll(line, texts...) {
				return nil
			}
		}
		return fmt.Errorf("the log has no line with %q", texts)
	})
}

func containsAll(s string, texts ...string) bool {
	for _, text := range texts {
		if !strings.Contains(s, text) {
			return false
		}
	}
	return true
}

// restrict limits a client to the inboxes that match pattern, in which "*" matches all. PostgreSQL has no permissions for
// channels, so it limits the sessions instead. The result is the client's broker, which it reaches at addr.
func (s *server) restrict(t *testing.T, addr, pattern string, sessions int) msgtransport.Broker {
	t.Helper()
	url := s.kind.url(addr)
	switch s.kind {
	case kindMQTT:
		config, err := os.ReadFile(filepath.Join(s.dir, "config"))
		check(t, err)
		s.kill()
		s.writeFile(t, "acl", "user grapevine\ntopic readwrite grapevine/demo/"+strings.ReplaceAll(pattern, "*", "#")+"\n")
		s.writeFile(t, "config", string(config)+"acl_file acl\n")
		s.start(t)
	case kindRedis:
		s.redis(t, "ACL", "SETUSER", "default", "resetchannels", "&grapevine:demo:"+pattern, "-@all", "+publish", "+subscribe")
	case kindPostgres:
		execSQL(t, openPool(t, s.addr), fmt.Sprintf("CREATE ROLE app LOGIN PASSWORD '%s' CONNECTION LIMIT %d", password, sessions))
		url = strings.Replace(url, "grapevine", "app", 1)
	}
	b, err := parseBackend(url, cluster)
	check(t, err)
	return b.broker
}

// TestPermissions checks the permissions and the numbers of connections that the README lists.
func TestPermissions(t *testing.T) {
	t.Parallel()
	names := []string{"a", "b"}
	connections := map[kind]int{kindMQTT: len(names) + 1, kindRedis: 2*len(names) + 2, kindPostgres: 2*len(names) + 2}
	eachKind(t, func(t *testing.T, k kind) {
		t.Parallel()
		s := startServer(t, k)
		p := startProxy(t, s, nil)
		g, _ := newGroup(t, s.restrict(t, p.addr, "*", connections[k]))
		ctx := patient(t)
		nodes := startTogether(t, names, func(name string) (node, error) { return g.startNode(ctx, name) })
		check(t, greet(ctx, nodes, "hello", nil))
		check(t, agree(ctx, nodes, "hello"))
		eventually(t, func() error { // both nodes may listen at first
			if got := int(p.open.Load()); got != connections[k] {
				return fmt.Errorf("the nodes have %d connections, want %d", got, connections[k])
			}
			return nil
		})
	})
}

// TestSharedInboxDenied lets a node use only its own inbox, and checks that its readiness and its log name the cause.
func TestSharedInboxDenied(t *testing.T) {
	t.Parallel()
	causes := map[kind]string{
		kindMQTT:     "check the permissions", // mosquitto accepts the subscription, and silently drops the messages
		kindRedis:    "NOPERM",
		kindPostgres: "too many connections",
	}
	eachKind(t, func(t *testing.T, k kind) {
		t.Parallel()
		s := startServer(t, k)
		g, log := newGroup(t, s.restrict(t, s.addr, "a", 2))
		ctx, cancel := context.WithCancel(patient(t))
		defer cancel()
		links, err := msgtransport.Listen(ctx, transport.MakeAddr("broker", "a"), g.broker, &streamtransport.Options{TLS: g.keys.TLS()})
		check(t, err)
		waiting, failed := make(chan *grapevine.Node, 1), make(chan error, 1)
		go func() { // unlike the nodes of the program, this one does not bootstrap, and so Start waits
			_, err := grapevine.Start(ctx, grapevine.Config{Cluster: cluster, Name: "a", Transport: links, Seeds: []string{"broker:*"},
				Logger: g.logger, Setup: func(n *grapevine.Node) error { waiting <- n; return nil }})
			failed <- err
		}()
		var n *grapevine.Node
		select {
		case n = <-waiting:
		case err := <-failed:
			t.Fatalf("Start = %v, want it to wait", err)
		}
		want := []string{cannotListen, sharedInbox, causes[k]}
		eventually(t, func() error {
			if err := n.CheckReady(); !containsAll(fmt.Sprint(err), want...) {
				return fmt.Errorf("CheckReady = %v, want an error with %q", err, want)
			}
			return nil
		})
		log.awaitLine(t, want...)
		cancel()
		if err := <-failed; !containsAll(fmt.Sprint(err), want...) {
			t.Errorf("Start = %v, want an error with %q", err, want)
		}
	})
}

// TestFixedClientID gives each node one client ID for all of its connections, so mosquitto closes the first connection when
// the node opens a second.
func TestFixedClientID(t *testing.T) {
	t.Parallel()
	s := startServer(t, kindMQTT)
	g, log := newGroup(t, msgtransport.Broker{})
	ctx := patient(t)
	connects := map[string]*atomic.Int64{"a": {}, "b": {}, "c": {}} // for the node's own inbox
	nodes := startTogether(t, []string{"a", "b", "c"}, func(name string) (node, error) {
		broker := MQTT(mqtt.NewClientOptions().AddBroker(s.url()).SetClientID(name), cluster)
		connect := broker.Connect
		broker.Connect = func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
			if inbox == name {
				connects[name].Add(1)
			}
			return connect(ctx, inbox, deliver)
		}
		links, err := msgtransport.Listen(ctx, transport.MakeAddr("broker", name), broker, &streamtransport.Options{TLS: g.keys.TLS()})
		if err != nil {
			return node{}, err
		}
		n, err := grapevine.Start(ctx, grapevine.Config{Cluster: cluster, Name: name, Transport: links,
			Seeds: []string{"broker:*", "broker:a"}, Logger: g.logger, Setup: (*grapevine.Node).Bootstrap})
		return node{Node: n, name: name}, err
	})
	log.awaitLine(t, cannotListen, "leave the client ID empty")

	// The rounds outlast the pause between two beacons, after which a node might try to listen again.
	for round := range 13 {
		greeting := fmt.Sprint("round ", round)
		check(t, greet(patient(t), nodes, greeting, nil))
		check(t, agree(patient(t), nodes, greeting))
		time.Sleep(time.Second)
	}
	for _, n := range nodes {
		if got := connects[n.name].Load() - 1; got > 1 {
			t.Errorf("node %s has reconnected %d times, want at most once", n.name, got)
		}
		if got := len(n.Members()); got != len(nodes) {
			t.Errorf("node %s has %d members, want %d", n.name, got, len(nodes))
		}
	}
}

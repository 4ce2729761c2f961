package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func openResolver(t *testing.T, url string) *Resolver {
	t.Helper()
	r, err := OpenResolver(url, "test", hurried)
	check(t, err)
	t.Cleanup(r.Close)
	return r
}

// register repeats Register, because the suite breaks the connections of the harness too.
func register(t *testing.T, r *Resolver, addr transport.Addr) (withdraw func() error) {
	t.Helper()
	eventually(t, func() (err error) {
		withdraw, err = r.Register(t.Context(), addr)
		return err
	})
	return withdraw
}

// lists returns an error unless r returns exactly the addresses in want.
func lists(ctx context.Context, r *Resolver, want ...transport.Addr) error {
	got, err := r.Resolve(ctx)
	if err != nil {
		return err
	}
	isMissing := func(a transport.Addr) bool { return !slices.Contains(got, a) }
	if len(got) != len(want) || slices.ContainsFunc(want, isMissing) {
		return fmt.Errorf("Resolve = %v, want %v", got, want)
	}
	return nil
}

// restartEmpty restarts the broker without its data.
func (b *broker) restartEmpty(t *testing.T) {
	b.stop()
	check(t, os.RemoveAll(b.dir))
	eventually(t, b.start)
}

// A registry is a broker, and the nodes that have registered with it.
type registry struct {
	broker    *broker
	nodes     *Resolver
	addrs     []transport.Addr
	withdraws []func() error
}

func newRegistry(t *testing.T, addrs ...transport.Addr) *registry {
	g := &registry{broker: startBroker(t)}
	g.nodes = openResolver(t, g.broker.url())
	for _, addr := range addrs {
		g.push(t, addr)
	}
	return g
}

func (g *registry) push(t *testing.T, addr transport.Addr) {
	g.withdraws = append(g.withdraws, register(t, g.nodes, addr))
	g.addrs = append(g.addrs, addr)
}

func (g *registry) pop(t *testing.T) {
	last := len(g.addrs) - 1
	eventually(t, g.withdraws[last])
	g.withdraws = g.withdraws[:last]
	g.addrs = g.addrs[:last]
}

// change makes the nth change: it adds, replaces or removes the last address, or removes all of them.
func (g *registry) change(t *testing.T, n int) []transport.Addr {
	if n%10 == 0 {
		g.broker.restartEmpty(t)
		eventually(t, func() error { return lists(t.Context(), g.nodes, g.addrs...) })
	}
	if n%3 != 1 && len(g.addrs) > 1 {
		g.pop(t)
	}
	if n%3 != 0 || len(g.addrs) <= 1 {
		g.push(t, transport.MakeAddr("nats", fmt.Sprint("added-", n)))
	}
	for n%10 == 7 && len(g.addrs) > 0 {
		g.pop(t)
	}
	return slices.Clone(g.addrs)
}

func TestResolver(t *testing.T) {
	want := []transport.Addr{
		transport.MakeAddr("tcp", "127.0.0.1:7946"),
		transport.MakeAddr("tcp", "[::1]:7946"),
		transport.MakeAddr("tcp", "localhost:7946"),
	}
	for i := range 100 {
		want = append(want, transport.MakeAddr("nats", fmt.Sprint("node-", i)))
	}
	conformance.TestResolver(t, conformance.ResolverHarness{
		Want: want,
		New:  func(t *testing.T) resolver.Resolver { return openResolver(t, newRegistry(t, want...).broker.url()) },
		Nobody: func(t *testing.T) resolver.Resolver {
			g := newRegistry(t, want[0])
			g.pop(t)
			return openResolver(t, g.broker.url())
		},
		Failing: func(t *testing.T) resolver.Resolver {
			b := startBroker(t)
			r := openResolver(t, b.url())
			b.stop()
			eventually(t, func() error { // another process may have borrowed the port
				return b.startWith(&server.Options{JetStream: true, Authorization: "unknown to the resolver"})
			})
			return r
		},
		Silent: func(t *testing.T) resolver.Resolver {
			url, stall := startStallingProxy(t, startBroker(t))
			defer stall()
			return openResolver(t, url)
		},
		Flaky: func(t *testing.T) (resolver.Resolver, func(bool)) {
			b := newRegistry(t, want...).broker
			return openResolver(t, b.url()), b.setFailing(t)
		},
		Changing: func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
			g := newRegistry(t, want...)
			r := openResolver(t, g.broker.proxiedURL(t))
			n := 0
			return r, func() []transport.Addr {
				n++
				return g.change(t, n)
			}
		},
		Timeout: 5 * patience,
	})
}

// TestDeadNodeExpires checks that Watch reports the expiry of an address, and that a living node's address outlasts it.
func TestDeadNodeExpires(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for an address to expire")
	}
	t.Parallel()
	living, dead := transport.MakeAddr("nats", "living"), transport.MakeAddr("nats", "dead")
	g := newRegistry(t, living)
	crashing := openResolver(t, g.broker.url())
	register(t, crashing, dead)
	crashing.Close()
	check(t, lists(t.Context(), g.nodes, living, dead))

	ctx, cancel := context.WithTimeout(t.Context(), seedTTL+refreshInterval+patience)
	defer cancel()
	var lookups sync.WaitGroup
	defer lookups.Wait()
	err := g.nodes.Watch(ctx, func() {
		lookups.Go(func() {
			if lists(ctx, g.nodes, living) == nil {
				cancel()
			}
		})
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Watch = %v without a report that only the living node remains", err)
	}
}

// TestResolverOutlastsOneServer stops the server of a cluster that leads the stream.
func TestResolverOutlastsOneServer(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for elections")
	}
	t.Parallel()
	brokers := startBrokerCluster(t, 3)
	old, added := transport.MakeAddr("nats", "old"), transport.MakeAddr("nats", "added")
	r := openResolver(t, brokers[0].url())
	register(t, r, old)
	eventually(t, func() error {
		for _, b := range brokers {
			if b.server.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, r.stream) {
				b.stop()
				return nil
			}
		}
		return errors.New("the stream has no leader")
	})
	register(t, r, added)
	eventually(t, func() error { return lists(t.Context(), r, old, added) })
}

// TestReplicas checks that the stream gets one replica only on a broker that is not clustered.
func TestReplicas(t *testing.T) {
	t.Parallel()
	addr := transport.MakeAddr("nats", "a")
	wantReplicas := func(t *testing.T, r *Resolver, want int) {
		t.Helper()
		register(t, r, addr)
		var stream jetstream.Stream
		eventually(t, func() (err error) {
			stream, err = r.js.Stream(t.Context(), r.stream)
			return err
		})
		if got := stream.CachedInfo().Config.Replicas; got != want {
			t.Errorf("the stream has %d replicas, want %d", got, want)
		}
	}

	t.Run("one server", func(t *testing.T) {
		wantReplicas(t, openResolver(t, startBroker(t).url()), 1)
	})
	t.Run("three servers with one down", func(t *testing.T) {
		if testing.Short() {
			t.Skip("the test waits for elections")
		}
		brokers := startBrokerCluster(t, 3)
		brokers[2].stop()
		wantReplicas(t, openResolver(t, brokers[0].url()), 3)
	})

	// Two servers refuse three replicas, as three servers before version 2.12 do while one is down.
	t.Run("two servers", func(t *testing.T) {
		r := openResolver(t, startBrokerCluster(t, 2)[0].url())
		eventually(t, func() error {
			_, err := r.Register(t.Context(), addr)
			if err == nil {
				t.Fatal("Register succeeds, want a refusal")
			}
			if !strings.Contains(err.Error(), "three replicas") {
				return err
			}
			return nil
		})

		// The README tells the operator to create this stream.
		_, err := r.js.CreateStream(patient(t), jetstream.StreamConfig{
			Name:              "grapevine-test",
			Subjects:          []string{"grapevine.test.seed.*"},
			MaxAge:            30 * time.Second,
			MaxMsgsPerSubject: 1,
			MaxBytes:          1 << 20,
			Replicas:          2,
		})
		check(t, err)
		wantReplicas(t, r, 2)
	})
}

// TestDeletedStreamReturns checks the README's remedy for a stream with too few replicas.
func TestDeletedStreamReturns(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for a refresh")
	}
	t.Parallel()
	addr := transport.MakeAddr("nats", "a")
	r := newRegistry(t, addr).nodes
	for range 2 { // the first refresh follows the registration immediately, so only the second round waits for a periodic one
		check(t, r.js.DeleteStream(patient(t), r.stream))
		eventually(t, func() error { return lists(t.Context(), r, addr) })
	}
}

// TestRegisterRepeatsLostRequest loses a request, as a cluster does while it elects the leader of a new stream.
func TestRegisterRepeatsLostRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for a request to time out")
	}
	t.Parallel()
	b := startBroker(t)
	conn := b.connect(t)
	lost, err := conn.SubscribeSync("XJS.>")
	check(t, err)
	check(t, conn.Flush())
	var first sync.Once
	proxy := startProxy(t, "tcp", b.server.Addr().String(), func() tap {
		return func(data []byte, isRequest bool) {
			if i := bytes.Index(data, []byte("$JS.API")); isRequest && i >= 0 {
				first.Do(func() { data[i] = 'X' })
			}
		}
	})
	_, err = openResolver(t, "nats://"+proxy).Register(patient(t), transport.MakeAddr("nats", "a"))
	check(t, err)
	_, err = lost.NextMsg(patience)
	check(t, err)
}

// TestPermissions checks the permissions that the README lists.
func TestPermissions(t *testing.T) {
	t.Parallel()
	user := func(name string, publish ...string) *server.User {
		return &server.User{Username: name, Password: "p", Permissions: &server.Permissions{
			Publish:   &server.SubjectPermission{Allow: append(publish, "grapevine.test.>")},
			Subscribe: &server.SubjectPermission{Allow: []string{"grapevine.test.>", "_INBOX.>"}},
		}}
	}
	b := startBrokerWith(t, &server.Options{JetStream: true, Users: []*server.User{
		user("creator", "$JS.API.STREAM.*.grapevine-test"),
		user("member", "$JS.API.STREAM.INFO.grapevine-test", "$JS.API.STREAM.PURGE.grapevine-test"),
		user("denied"),
	}})
	as := func(name string) string { return fmt.Sprintf("nats://%s:p@%s", name, b.server.Addr()) }

	first, second := listen(t, as("creator"), "first"), listen(t, as("member"), "second")
	_, err := second.Dial(patient(t), first.Addr())
	check(t, err)
	register(t, openResolver(t, as("creator")), first.Addr())
	r := openResolver(t, as("member"))
	withdraw := register(t, r, second.Addr())
	eventually(t, func() error { return lists(t.Context(), r, first.Addr(), second.Addr()) })
	eventually(t, withdraw)

	denied := openResolver(t, as("denied"))
	eventually(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := denied.Register(ctx, second.Addr()); !errors.Is(err, nats.ErrPermissionViolation) {
			return fmt.Errorf("Register = %v, want the broker's denial", err)
		}
		return nil
	})
}

func TestResolverSkipsGarbage(t *testing.T) {
	addr := transport.MakeAddr("nats", "a")
	r := newRegistry(t, addr).nodes
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	for _, token := range []string{"not+base64", encode("no network"), encode("nats:" + strings.Repeat("x", maxAddrLength))} {
		_, err := r.js.Publish(patient(t), r.prefix+token, nil)
		check(t, err)
	}
	check(t, lists(patient(t), r, addr))
}

func TestResolverRejectsBadArguments(t *testing.T) {
	g := newRegistry(t)
	for _, cluster := range []string{"", "a.b", "*", "a b", strings.Repeat("x", 65)} {
		if _, err := OpenResolver(g.broker.url(), cluster); err == nil {
			t.Errorf("OpenResolver accepts the cluster %q", cluster)
		}
	}
	for _, addr := range []transport.Addr{{}, transport.MakeAddr("nats", ""), transport.MakeAddr("nats", strings.Repeat("x", 600))} {
		if _, err := g.nodes.Register(patient(t), addr); err == nil {
			t.Errorf("Register accepts the address %q", addr)
		}
	}
}

// TestWatchEndsOnClose checks that Watch returns an error, so that the node logs it.
func TestWatchEndsOnClose(t *testing.T) {
	r := newRegistry(t, transport.MakeAddr("nats", "a")).nodes
	ctx := patient(t)
	if err := r.Watch(ctx, r.conn.Close); err == nil || ctx.Err() != nil {
		t.Errorf("Watch = %v, want an error before its context is done", err)
	}
}

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// startReloadableBroker starts a broker with the user "u" and the password "secret". The function reload replaces its
// configuration with the original one after the given change, which may be nil.
func startReloadableBroker(t *testing.T) (b *broker, url string, reload func(change func(*server.Options))) {
	options := &server.Options{JetStream: true, Users: []*server.User{{Username: "u", Password: "secret"}}}
	b = startBrokerWith(t, options)
	original := options.Clone()
	return b, "nats://u:secret@" + b.server.Addr().String(), func(change func(*server.Options)) {
		next := original.Clone()
		if change != nil {
			change(next)
		}
		check(t, b.server.ReloadOptions(next))
	}
}

func changePassword(o *server.Options) { o.Users[0].Password = "other" }

func allowNoConnections(o *server.Options) { o.MaxConn = -1 }

func denySubscribe(subject string) func(*server.Options) {
	return func(o *server.Options) {
		o.Users[0].Permissions = &server.Permissions{Subscribe: &server.SubjectPermission{Deny: []string{subject}}}
	}
}

// mentions returns an error unless err contains want.
func mentions(err error, want string) error {
	if err == nil || !strings.Contains(strings.ToLower(err.Error()), strings.ToLower(want)) {
		return fmt.Errorf("got %v, want an error with %q", err, want)
	}
	return nil
}

func connectAdapter(t *testing.T, url string, deliver func([]byte), options ...nats.Option) msgtransport.Conn {
	conn, err := openBroker(t, url, options...).Connect(t.Context(), "node", deliver)
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// TestPublishReturnsReason checks that every Publish returns the error that has ended the connection or the subscription.
func TestPublishReturnsReason(t *testing.T) {
	for want, change := range map[string]func(*server.Options){
		"authorization violation":                changePassword,
		"maximum connections exceeded":           allowNoConnections,
		"permissions violation for subscription": denySubscribe("grapevine.test.inbox.node"),
	} {
		t.Run(want, func(t *testing.T) {
			_, url, reload := startReloadableBroker(t)
			conn := connectAdapter(t, url, func([]byte) {})
			reload(change)
			eventually(t, func() error { // a write could fail before the client has read the reason
				if conn.(natsConn).LastError() == nil {
					return errors.New("the client has no error")
				}
				return nil
			})
			eventually(t, func() error { return mentions(conn.Publish("node", nil), want) })
			for _, inbox := range []string{"node", "peer", "node"} {
				check(t, mentions(conn.Publish(inbox, nil), want))
			}
		})
	}
}

// TestSlowConsumer lets the client's queue overflow.
func TestSlowConsumer(t *testing.T) {
	b := startBrokerWith(t, &server.Options{})
	conn := connectAdapter(t, b.url(), func([]byte) { <-t.Context().Done() })
	message := make([]byte, 1<<20)
	eventually(t, func() error {
		conn.(natsConn).Flush() // keeps the server's queue short
		return mentions(conn.Publish("node", message), "slow consumer")
	})
	check(t, mentions(conn.Publish("peer", nil), "slow consumer"))
}

// TestDeniedInbox checks that a denied message is reported only for its inbox, and to the caller's handler.
func TestDeniedInbox(t *testing.T) {
	_, url, reload := startReloadableBroker(t)
	reload(func(o *server.Options) {
		o.Users[0].Permissions = &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{"grapevine.test.inbox.denied"}}}
	})
	var handled atomic.Int64
	adapter, err := OpenBroker(url, "test", hurried, nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) { handled.Add(1) }))
	check(t, err)
	conn, err := adapter.Connect(t.Context(), "node", func([]byte) {})
	check(t, err)
	defer conn.Close()
	eventually(t, func() error {
		err := conn.Publish("denied", nil)
		check(t, conn.Publish("node", nil))
		if handled.Load() == 0 {
			return errors.New("the caller's handler has not been called")
		}
		return mentions(err, "permissions violation for publish")
	})
}

type dialerFunc func(network, address string) (net.Conn, error)

func (f dialerFunc) Dial(network, address string) (net.Conn, error) { return f(network, address) }

// TestConnectHonorsContext cancels Connect during a dial, and checks that the connection is closed when it succeeds later.
func TestConnectHonorsContext(t *testing.T) {
	b := startBrokerWith(t, &server.Options{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	held, release := context.WithCancel(patient(t))
	defer release()
	var isArmed atomic.Bool
	adapter := openBroker(t, b.url(), nats.SetCustomDialer(dialerFunc(func(network, address string) (net.Conn, error) {
		if isArmed.Load() {
			cancel()
			<-held.Done()
		}
		return net.Dial(network, address)
	})))
	isArmed.Store(true)
	if _, err := adapter.Connect(ctx, "node", func([]byte) {}); !errors.Is(err, context.Canceled) || held.Err() != nil {
		t.Fatalf("Connect = %v, want context.Canceled before the dial returns", err)
	}
	release()
	eventually(t, func() error {
		closed, err := b.server.Connz(&server.ConnzOptions{State: server.ConnClosed})
		check(t, err)
		if n := closed.NumConns; n < 2 {
			return fmt.Errorf("%d connections have closed, want those of OpenBroker and Connect", n)
		}
		return nil
	})
}

// TestResolverRegainsPermission revokes the subscription on which the resolver receives replies, and grants it again.
func TestResolverRegainsPermission(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for requests to time out")
	}
	t.Parallel()
	_, url, reload := startReloadableBroker(t)
	addr := transport.MakeAddr("nats", "a")
	r := openResolver(t, url)
	register(t, r, addr)
	reload(denySubscribe("_INBOX.>"))
	eventually(t, func() error { return mentions(lists(t.Context(), r, addr), "permissions violation") })
	reload(nil)
	eventually(t, func() error { return lists(t.Context(), r, addr) })
}

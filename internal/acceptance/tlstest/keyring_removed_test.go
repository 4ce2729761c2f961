package tlstest_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/transport"
)

func removeKeys(t *testing.T, k *transport.Keyring, remaining []byte) (closed int) {
	t.Helper()
	if err := k.Set(remaining); err != nil {
		t.Fatal(err)
	}
	return k.CloseRemoved()
}

// TestCloseRemoved checks that CloseRemoved closes exactly the links that used a removed key, whichever side dialed.
func TestCloseRemoved(t *testing.T) {
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			keys := keyring(t, key("old"), key("new"))
			own := listenAt(t, k, strict, keys.TLS().Clone(), nil)
			outdated := listenAt(t, k, strict, keyring(t, key("old"), key("new")).TLS(), nil)
			current := listenAt(t, k, strict, keyring(t, key("new"), key("old")).TLS(), nil)
			pair := func(from, to transport.Transport) [2]transport.Link {
				dialed, accepted := link(t, from, to)
				if to == own {
					return [2]transport.Link{accepted, dialed}
				}
				return [2]transport.Link{dialed, accepted}
			}
			removed := [][2]transport.Link{pair(own, current)} // only this node uses the old key
			if err := keys.Set(key("new"), key("old")); err != nil {
				t.Fatal(err)
			}
			removed = append(removed, pair(own, outdated), pair(outdated, own))
			kept := [][2]transport.Link{pair(own, current), pair(current, own)}
			if n := keys.CloseRemoved(); n != 0 {
				t.Errorf("CloseRemoved = %d before a key was removed, want 0", n)
			}
			if n := removeKeys(t, keys, key("new")); n != len(removed) {
				t.Fatalf("CloseRemoved = %d, want %d", n, len(removed))
			}
			for _, l := range removed {
				if _, err := l[0].Recv(); !errors.Is(err, transport.ErrClosed) || !strings.Contains(err.Error(), "key that has been removed") {
					t.Errorf("Recv = %v, want ErrClosed and the reason", err)
				}
				if _, err := l[1].Recv(); err == nil || errors.Is(err, transport.ErrUnauthorized) {
					t.Errorf("the peer's Recv = %v, want an error after which it may dial again", err)
				}
			}
			for _, l := range kept {
				if !carries(l[0], l[1], "still open") {
					t.Error("a link with the remaining key was closed")
				}
			}

			// The keyring must forget the links of a closed transport, including one that was never accepted.
			if _, err := current.Dial(t.Context(), own.Addr()); err != nil {
				t.Fatal(err)
			}
			kept[0][0].Close()
			kept[1][0].Close()
			own.Close()
			if n := removeKeys(t, keys, key("third")); n != 0 {
				t.Errorf("CloseRemoved = %d after the transport was closed, want 0", n)
			}
		})
	}
}

// TestCloseRemovedAfterHandshake checks that a peer gets no link from a connection that it authenticated before its key
// was removed.
func TestCloseRemovedAfterHandshake(t *testing.T) {
	old := keyring(t, key("old")).TLS()
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			keys := keyring(t, key("old"), key("new"))
			config, verified := keys.TLS(), make(chan struct{})
			verify := config.VerifyConnection
			config.VerifyConnection = func(s tls.ConnectionState) error {
				defer close(verified)
				return verify(s)
			}
			own := listenAt(t, k, strict, config, nil)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var openLink func()
			if k.name == "grpctransport" {
				conn, err := grpc.NewClient(own.Addr().String(), grpc.WithTransportCredentials(credentials.NewTLS(old)))
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				conn.Connect()
				openLink = func() { gossipgrpc.NewGossipClient(conn).Connect(ctx) }
			} else {
				conn, err := (&tls.Dialer{Config: old}).DialContext(ctx, "tcp", own.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				openLink = func() { io.WriteString(conn, "grapevine/1\n") }
			}
			select {
			case <-verified:
			case <-ctx.Done():
				t.Fatal("no TLS handshake")
			}
			refused := make(chan error, 1)
			own.(transport.Refuser).OnRefused(func(_ transport.Addr, err error) { refused <- err })
			removeKeys(t, keys, key("new"))
			openLink()
			select {
			case err := <-refused:
				if !strings.Contains(err.Error(), "key that has been removed") {
					t.Errorf("the link is refused with %v, want the removed key as the reason", err)
				}
			case <-ctx.Done():
				t.Error("the link is not refused")
			}
		})
	}
}

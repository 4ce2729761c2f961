package tlstest_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/socketdir"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
)

// key derives a 16-byte test key from name.
func key(name string) []byte { return bytes.Repeat([]byte(name), 16)[:16] }

func keyring(t *testing.T, keys ...[]byte) *transport.Keyring {
	t.Helper()
	k, err := transport.NewKeyring(keys...)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// tries dials in both directions between two transports, and reports whether both dials yield a link.
func tries(t *testing.T, one, two transport.Transport) bool {
	t.Helper()
	ok := 0
	for _, way := range [][2]transport.Transport{{one, two}, {two, one}} {
		dialed, err := way[0].Dial(t.Context(), way[1].Addr())
		if err != nil {
			if !errors.Is(err, transport.ErrUnauthorized) {
				t.Errorf("Dial = %v, want an ErrUnauthorized", err)
			}
			continue
		}
		accepted, err := way[1].Accept()
		if err != nil {
			t.Fatal(err)
		}
		if a, b := dialed.Peer().Identity, accepted.Peer().Identity; a != "" || b != "" {
			t.Errorf("the two sides see the identities %q and %q, want none", a, b)
		}
		dialed.Close()
		accepted.Close()
		ok++
	}
	if ok == 1 {
		t.Error("only one of the two nodes can dial the other")
	}
	return ok == 2
}

// TestKeyring checks which combinations of keyrings let two nodes connect.
func TestKeyring(t *testing.T) {
	a, b, c := key("a"), key("b"), key("c")
	for _, tt := range []struct {
		name     string
		one, two [][]byte
		linked   bool
	}{
		{"the same key", [][]byte{a}, [][]byte{a}, true},
		{"a new key is added behind", [][]byte{a, b}, [][]byte{a}, true},
		{"the new key moves to the front", [][]byte{b, a}, [][]byte{a, b}, true},
		{"the old key is removed", [][]byte{b}, [][]byte{b, a}, true},
		{"a repeated key", [][]byte{a, a}, [][]byte{a}, true},
		{"another key", [][]byte{a}, [][]byte{b}, false},
		{"a new key is in front too early", [][]byte{b, a}, [][]byte{a}, false},
		{"only the second keys agree", [][]byte{a, c}, [][]byte{b, c}, false},
		{"one key begins with the other", [][]byte{a}, [][]byte{append(a[:16:16], 0)}, false},
	} {
		for _, kind := range kinds {
			t.Run(tt.name+"/"+kind.name, func(t *testing.T) {
				one := kind.listen(t, "127.0.0.1:0", keyring(t, tt.one...).TLS())
				two := kind.listen(t, "127.0.0.1:0", keyring(t, tt.two...).TLS())
				if got := tries(t, one, two); got != tt.linked {
					t.Errorf("the nodes link: %t, want %t", got, tt.linked)
				}
			})
		}
	}
}

// TestKeyringIgnoresAddressAndTime checks that shared keys work with any kind of address, and with clocks that are centuries
// apart.
func TestKeyringIgnoresAddressAndTime(t *testing.T) {
	keys := keyring(t, key("a"))
	at := func(now time.Time) *tls.Config {
		c := keys.TLS().Clone()
		c.Time = func() time.Time { return now }
		return c
	}
	for _, kind := range kinds {
		t.Run(kind.name, func(t *testing.T) {
			from := kind.listen(t, "127.0.0.1:0", at(time.Unix(0, 0)))
			tcp := kind.listen(t, "127.0.0.1:0", at(time.Date(2300, 1, 1, 0, 0, 0, 0, time.UTC)))
			socket := kind.listen(t, "unix:"+filepath.Join(socketdir.New(t), "s"), keys.TLS())
			balanced := tcp.Addr().WithServerName("balancer.example")
			for _, to := range []transport.Addr{tcp.Addr(), balanced, socket.Addr()} {
				l, err := from.Dial(t.Context(), to)
				if err != nil {
					t.Errorf("as %q: %v", to.ServerName(), err)
					continue
				}
				l.Close()
			}
		})
	}
}

// TestKeyringSet replaces the keys of two nodes while they run.
func TestKeyringSet(t *testing.T) {
	for _, kind := range kinds {
		t.Run(kind.name, func(t *testing.T) {
			keys1, keys2 := keyring(t, key("old")), keyring(t, key("old"))
			one, two := kind.listen(t, "127.0.0.1:0", keys1.TLS()), kind.listen(t, "127.0.0.1:0", keys2.TLS().Clone())
			dialed, accepted := link(t, one, two)
			for _, step := range []struct {
				keys   *transport.Keyring
				to     [][]byte
				linked bool
			}{
				{keys1, [][]byte{key("old"), key("new")}, true},
				{keys2, [][]byte{key("new"), key("old")}, true},
				{keys1, [][]byte{key("new")}, true},
				{keys2, [][]byte{key("new")}, true},
				{keys1, [][]byte{key("other")}, false},
			} {
				if err := step.keys.Set(step.to...); err != nil {
					t.Fatal(err)
				}
				if got := tries(t, one, two); got != step.linked {
					t.Errorf("after Set(%q): the nodes link: %t, want %t", step.to, got, step.linked)
				}
			}
			if err := keys1.Set(key("new"), nil); err == nil {
				t.Error("Set accepts an empty key")
			}
			if tries(t, one, two) {
				t.Error("a Set that fails changes the keys")
			}
			if err := dialed.Send([]byte("hello")); err != nil {
				t.Fatalf("the first link: %v", err)
			}
			if frame, err := accepted.Recv(); err != nil || string(frame) != "hello" {
				t.Errorf("the first link: Recv = %q, %v, want the frame", frame, err)
			}
		})
	}
}

// TestKeyringRefusal checks that both sides report a key mismatch, whichever side detects it.
func TestKeyringRefusal(t *testing.T) {
	const found, told = "the peer's key is not in this node's keyring",
		"the peer does not accept this node's certificate or shared key: "
	ca := testca.New(t)
	without := &tls.Config{Certificates: make([]tls.Certificate, 1), InsecureSkipVerify: true}
	for _, tt := range []struct {
		name           string
		from           *tls.Config
		dialer, dialed string // the expected error text on each side
	}{
		{"the dialer finds out", keyring(t, key("b")).TLS(), found, told},
		{"the dialed node finds out", keyring(t, key("b"), key("a")).TLS(), told, found},
		{"another kind of certificate", ca.Mutual(t, nil), "certificate", told},
		{"no certificate", without, told, "didn't provide a certificate"},
	} {
		for _, kind := range kinds {
			t.Run(tt.name+"/"+kind.name, func(t *testing.T) {
				from := kind.listen(t, "127.0.0.1:0", tt.from)
				to := kind.listen(t, "127.0.0.1:0", keyring(t, key("a")).TLS())
				refused := make(chan error, 1)
				to.OnRefused(func(_ transport.Addr, err error) { refused <- err })
				l, err := from.Dial(t.Context(), to.Addr())
				if err == nil {
					l.Close()
					t.Fatal("Dial returns a link")
				}
				if !errors.Is(err, transport.ErrUnauthorized) || !strings.Contains(err.Error(), tt.dialer) {
					t.Errorf("Dial = %v, want an ErrUnauthorized with %q", err, tt.dialer)
				}
				if err := <-refused; !strings.Contains(err.Error(), tt.dialed) {
					t.Errorf("the dialed node reports %v, want %q", err, tt.dialed)
				}
			})
		}
	}
}

// TestKeyringResumesNoSession checks that a client whose key has been removed cannot reconnect by resuming a TLS
// session.
func TestKeyringResumesNoSession(t *testing.T) {
	keys := keyring(t, key("old"))
	server := serve(t, keys.TLS())
	client := keyring(t, key("old"), key("new")).TLS()
	client.ClientSessionCache = tls.NewLRUClientSessionCache(0)
	for range 2 {
		if state, err := dialWith(server, client); err != nil || state.DidResume {
			t.Fatalf("error %v, resumed: %t, want a new session", err, state.DidResume)
		}
	}
	if err := keys.Set(key("new")); err != nil {
		t.Fatal(err)
	}
	if _, err := dialWith(server, client); err == nil {
		t.Error("the server accepts the client")
	}
}

func TestKeyringErrors(t *testing.T) {
	for _, tt := range []struct {
		name string
		keys [][]byte
		want string
	}{
		{"none", nil, "no key"},
		{"two short ones", [][]byte{key("a")[:15], key("a"), {}},
			"key 1 of 3: it has 15 bytes, want at least 16\nkey 3 of 3: it has 0"},
		{"never filled", [][]byte{make([]byte, 32)}, "all of its bytes are zero"},
	} {
		if _, err := transport.NewKeyring(tt.keys...); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: NewKeyring = %v, want %q", tt.name, err, tt.want)
		}
	}
	if err := keyring(t, key("a")).TLS().VerifyConnection(tls.ConnectionState{}); err == nil {
		t.Error("VerifyConnection accepts a peer without a certificate")
	}
}

// TestKeyringStaysCompatible checks the key pair that is derived from a shared key. If it changed, nodes of
// different releases would reject each other.
func TestKeyringStaysCompatible(t *testing.T) {
	cert, err := keyring(t, []byte("0123456789abcdef")).TLS().GetCertificate(nil)
	if err != nil {
		t.Fatal(err)
	}
	public, err := x509.MarshalPKIXPublicKey(cert.Leaf.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	const want = "302a300506032b6570032100f98667622a047cf3f88d88654f88ec856ebf7da7bbc909291c7b8b811e99751b"
	if got := hex.EncodeToString(public); got != want {
		t.Errorf("the public key is %s, want %s", got, want)
	}
}

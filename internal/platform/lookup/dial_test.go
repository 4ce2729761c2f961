package lookup_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/grapevine-go/grapevine/internal/platform/lookup"
	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
)

// connection is a fake net.Conn that is counted as open until it is closed.
type connection struct {
	net.Conn
	to   string
	open *atomic.Int32
}

func (c connection) Close() error { c.open.Add(-1); return nil }

// TestDial dials names whose addresses accept the connection, refuse it, or never respond.
func TestDial(t *testing.T) {
	names := dnstest.Start(t)
	net.DefaultResolver = names.InMemory() // dnstest restores the default after the test
	names.Set("new.test", "2001:db8::1", "2001:db8::2", "2001:db8::3", "10.0.0.3")
	names.Set("old.test", "10.0.1.1", "10.0.1.2", "10.0.1.3", "2001:db8::4")
	names.Set("two.test", "10.0.0.1", "10.0.0.2")
	names.Set("xn--bcher-kva.test", "10.0.0.3")
	many := []string{"10.0.2.99"}
	silent := []string{"10.0.0.1:1", "10.0.1.1:1", "10.0.1.2:1", "10.0.1.3:1",
		"[2001:db8::1]:1", "[2001:db8::2]:1", "[2001:db8::3]:1"}
	for i := range 40 {
		many = append(many, fmt.Sprint("10.0.2.", i+10))
		silent = append(silent, many[i+1]+":1")
	}
	names.Set("many.test", many...)
	for _, tt := range []struct {
		name    string
		address string
		refuse  []string
		noAAAA  bool
		want    string
		within  time.Duration
		err     error
	}{
		{name: "address", address: "10.0.0.2:1", want: "10.0.0.2:1"},
		{name: "first of two is silent", address: "two.test:1", want: "10.0.0.2:1", within: 250 * time.Millisecond},
		{name: "first of two refuses", address: "two.test:1", refuse: silent, want: "10.0.0.2:1"},
		{name: "both refuse", address: "two.test:1", refuse: []string{"10.0.0.1:1", "10.0.0.2:1"}, err: syscall.ECONNREFUSED},
		{name: "one refuses, one is silent", address: "two.test:1", refuse: []string{"10.0.0.2:1"}, within: 5 * time.Second,
			err: context.Canceled},
		{name: "IPv6 is silent", address: "new.test:1", want: "10.0.0.3:1", within: 250 * time.Millisecond},
		{name: "IPv4 is silent", address: "old.test:1", want: "[2001:db8::4]:1", within: 250 * time.Millisecond},
		{name: "forty are silent", address: "many.test:1", want: "10.0.2.99:1", within: 2 * time.Second},
		{name: "questions for AAAA are ignored", address: "two.test:1", refuse: silent, noAAAA: true, want: "10.0.0.2:1",
			within: 1250 * time.Millisecond},
		{name: "name is not ASCII", address: "Bücher.test:1", want: "10.0.0.3:1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				names.Change(func(_ string, reply *dnsmessage.Message) bool {
					slices.SortFunc(reply.Answers, func(a, b dnsmessage.Resource) int {
						return slices.Compare([]byte(a.Body.GoString()), []byte(b.Body.GoString()))
					})
					return !tt.noAAAA || reply.Questions[0].Type != dnsmessage.TypeAAAA
				})
				var open atomic.Int32
				dial := func(ctx context.Context, _, address string) (net.Conn, error) {
					if slices.Contains(tt.refuse, address) {
						return nil, syscall.ECONNREFUSED
					}
					if slices.Contains(silent, address) {
						<-ctx.Done() // the connection succeeds just after the attempt is canceled
					}
					open.Add(1)
					return connection{to: address, open: &open}, nil
				}
				ctx, cancel := context.WithCancel(t.Context()) // no deadline, like the context that a node passes
				defer cancel()
				time.AfterFunc(5*time.Second, cancel)
				began := time.Now()
				conn, err := lookup.Dial(ctx, dial, "tcp", tt.address)
				got := ""
				if conn != nil {
					got = conn.(connection).to
					conn.Close()
				}
				if took := time.Since(began); got != tt.want || !errors.Is(err, tt.err) || took > tt.within {
					t.Errorf("Dial(%s) = %q, %v after %v, want %q, %v within %v",
						tt.address, got, err, took, tt.want, tt.err, tt.within)
				}
				if n := open.Load(); n != 0 {
					t.Errorf("%d connections beside the one that Dial returned are open", n)
				}
			})
		})
	}
}

// TestDialShufflesAddresses checks that repeated dials of a name eventually reach each of its addresses. This matters
// if one address accepts connections but never serves them, like a load balancer without backends.
func TestDialShufflesAddresses(t *testing.T) {
	names := dnstest.Start(t)
	net.DefaultResolver = names.InMemory() // dnstest restores the default after the test
	names.Set("three.test", "10.0.0.1", "10.0.0.2", "2001:db8::1")
	missing := []string{"10.0.0.1:1", "10.0.0.2:1", "[2001:db8::1]:1"}
	dial := func(_ context.Context, _, address string) (net.Conn, error) {
		missing = slices.DeleteFunc(missing, func(a string) bool { return a == address })
		return connection{open: new(atomic.Int32)}, nil
	}
	for range 1000 {
		if _, err := lookup.Dial(t.Context(), dial, "tcp", "three.test:1"); err != nil {
			t.Fatal(err)
		}
	}
	if len(missing) > 0 {
		t.Errorf("1000 dials have left out %q", missing)
	}
}

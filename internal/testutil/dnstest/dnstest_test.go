package dnstest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
)

// TestInMemory checks that time advances in a synctest bubble while the server does not respond. It must be the
// first test in the file, to cover the case that the process's first lookup happens in a bubble.
func TestInMemory(t *testing.T) {
	names := dnstest.Start(t)
	names.Set("db.test", "10.0.0.1")
	synctest.Test(t, func(t *testing.T) {
		r := names.InMemory()
		if got, err := r.LookupHost(t.Context(), "db.test"); err != nil || !slices.Equal(got, []string{"10.0.0.1"}) {
			t.Errorf("LookupHost = %v, %v, want 10.0.0.1", got, err)
		}
		names.Change(func(string, *dnsmessage.Message) bool { return false })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		got, err := r.LookupHost(ctx, "db.test")
		if took := time.Since(began); err == nil || took != time.Second {
			t.Errorf("LookupHost of a silent server = %v, %v after %v, want an error after 1 s", got, err, took)
		}
	})
	names.Change(nil)
	if got, err := names.Resolver().LookupHost(t.Context(), "db.test"); err != nil {
		t.Errorf("after the bubble, LookupHost = %v, %v, want 10.0.0.1", got, err)
	}
}

func TestServer(t *testing.T) {
	names := dnstest.Start(t)
	want := func(name string, want ...string) {
		t.Helper()
		got, err := net.DefaultResolver.LookupHost(t.Context(), name)
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("LookupHost(%q) = %v, %v, want %v", name, got, err, want)
		}
	}
	missing := func(name string) {
		t.Helper()
		got, err := net.DefaultResolver.LookupHost(t.Context(), name)
		if d, ok := errors.AsType[*net.DNSError](err); !ok || !d.IsNotFound {
			t.Errorf("LookupHost(%q) = %v, %v, want that there is no such host", name, got, err)
		}
	}
	missing("db.test")
	names.Set("db.test", "10.0.0.2", "2001:db8::1", "10.0.0.1")
	want("DB.test", "10.0.0.1", "10.0.0.2", "2001:db8::1")
	names.Set("db.test", "10.0.0.3")
	want("db.test", "10.0.0.3")
	names.Set("db.test")
	missing("db.test")

	var many []string
	for i := range 200 {
		many = append(many, fmt.Sprintf("10.0.1.%d", i))
	}
	slices.Sort(many)
	names.Set("many.test", many...)
	var over []string // the network of each reply that has records; empty AAAA replies are ignored
	names.Change(func(network string, reply *dnsmessage.Message) bool {
		if len(reply.Answers) > 0 {
			over = append(over, network)
		}
		return true
	})
	want("many.test", many...)
	names.Change(nil)
	if want := []string{"udp", "tcp"}; !slices.Equal(over, want) {
		t.Errorf("an answer of 200 records went over %v, want %v", over, want)
	}

	names.SetSRV("_gossip._tcp.test", "n1.test:7946")
	_, targets, err := net.DefaultResolver.LookupSRV(t.Context(), "", "", "_gossip._tcp.test")
	if err != nil || len(targets) != 1 || *targets[0] != (net.SRV{Target: "n1.test.", Port: 7946}) {
		t.Errorf("LookupSRV = %v, %v, want port 7946 of n1.test", targets, err)
	}
}

func TestShuffled(t *testing.T) {
	names := dnstest.Start(t)
	names.Set("db.test", "10.0.0.1", "10.0.0.2", "10.0.0.3")
	first := make(map[string]bool)
	names.Change(func(_ string, reply *dnsmessage.Message) bool {
		if len(reply.Answers) > 0 { // there are no AAAA records
			first[reply.Answers[0].Body.GoString()] = true
		}
		return true
	})
	for range 100 { // a correct server fails this check once in 10^17 runs
		if _, err := net.DefaultResolver.LookupHost(t.Context(), "db.test"); err != nil {
			t.Fatal(err)
		}
	}
	names.Change(nil) // removing the hook makes it safe to read first
	if len(first) != 3 {
		t.Errorf("only %v came first in 100 answers", first)
	}
}

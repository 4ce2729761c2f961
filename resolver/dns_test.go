package resolver_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// named returns the given addresses with name as their server name.
func named(name string, addresses ...string) []transport.Addr {
	var addrs []transport.Addr
	for _, a := range addresses {
		addrs = append(addrs, transport.MakeAddr("tcp", a).WithServerName(name))
	}
	return addrs
}

// wantSet checks that r returns exactly the wanted addresses, in any order and without duplicates.
func wantSet(t *testing.T, r resolver.Resolver, want ...transport.Addr) {
	t.Helper()
	got, err := r.Resolve(t.Context())
	text := func(addrs []transport.Addr) string {
		var all []string
		for _, a := range addrs {
			all = append(all, fmt.Sprintf("%s=%s(%s)", a.Network(), a, a.ServerName()))
		}
		slices.Sort(all)
		return strings.Join(all, " ")
	}
	if err != nil || text(got) != text(want) {
		t.Errorf("Resolve() = %s, %v, want %s", text(got), err, text(want))
	}
}

// wantError checks that r returns no addresses and an error that contains all of texts. It returns the error.
func wantError(t *testing.T, r resolver.Resolver, texts ...string) error {
	t.Helper()
	got, err := r.Resolve(t.Context())
	for _, text := range texts {
		if got != nil || err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("Resolve() = %v, %v, want nil, an error with %q", got, err, text)
		}
	}
	return err
}

func parse(t *testing.T, spec string) resolver.Resolver {
	t.Helper()
	r, err := resolver.Parse(spec)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestDNS(t *testing.T) {
	names := dnstest.Start(t)
	for _, spec := range []string{"db.test:7946", "dns=db.test:7946", "dns=db.test.:7946"} {
		t.Run(spec, func(t *testing.T) {
			r := parse(t, spec)
			names.Set("db.test", "10.0.0.1", "10.0.0.2", "2001:db8::1", "10.0.0.1")
			wantSet(t, r, named("db.test", "10.0.0.1:7946", "10.0.0.2:7946", "[2001:db8::1]:7946")...)
			names.Set("db.test", "10.0.0.3")
			wantSet(t, r, named("db.test", "10.0.0.3:7946")...)
			names.Set("db.test")
			err := wantError(t, r, "db.test", "no such host")
			if d, ok := errors.AsType[*net.DNSError](err); !ok || !d.IsNotFound {
				t.Errorf("the error of a name that does not exist is %#v, want a DNSError with IsNotFound", err)
			}
		})
	}
}

// TestHosts checks that IPv4 addresses from /etc/hosts are returned as plain IPv4, although package net reports
// them in IPv4-mapped IPv6 form.
func TestHosts(t *testing.T) {
	if runtime.GOOS != "windows" { // there, localhost is built into the system's resolver, and not in the hosts file
		dnstest.Start(t)
	}
	got, err := parse(t, "localhost:1").Resolve(t.Context())
	if want := named("localhost", "127.0.0.1:1")[0]; !slices.Contains(got, want) {
		t.Errorf("Resolve() = %v, %v, want %v among them", got, err, want)
	}
}

// TestDNSReplies checks how the resolver handles unusual and failed DNS replies.
func TestDNSReplies(t *testing.T) {
	names := dnstest.Start(t)
	names.Set("db.test", "10.0.0.1", "10.0.0.2", "2001:db8::1")
	only := func(kind dnsmessage.Type, then func(*dnsmessage.Message)) func(string, *dnsmessage.Message) bool {
		return func(_ string, reply *dnsmessage.Message) bool {
			if reply.Questions[0].Type == kind {
				then(reply)
			}
			return true
		}
	}
	fails := func(reply *dnsmessage.Message) { reply.RCode, reply.Answers = dnsmessage.RCodeServerFailure, nil }
	for _, c := range []struct {
		name   string
		change func(string, *dnsmessage.Message) bool
		want   []string
		err    string
	}{
		{name: "partial", change: only(dnsmessage.TypeA, func(reply *dnsmessage.Message) {
			reply.Answers = slices.DeleteFunc(reply.Answers, func(r dnsmessage.Resource) bool {
				return r.Body.(*dnsmessage.AResource).A != [4]byte{10, 0, 0, 1}
			})
		}), want: []string{"10.0.0.1:1", "[2001:db8::1]:1"}},
		{name: "AAAA fails", change: only(dnsmessage.TypeAAAA, fails), want: []string{"10.0.0.1:1", "10.0.0.2:1"}},
		{name: "A fails", change: only(dnsmessage.TypeA, fails), want: []string{"[2001:db8::1]:1"}},
		{name: "both fail", change: func(_ string, reply *dnsmessage.Message) bool { fails(reply); return true }, err: "server misbehaving"},
		{name: "truncated", change: func(network string, reply *dnsmessage.Message) bool {
			if network == "udp" {
				reply.Truncated, reply.Answers = true, nil
			}
			return true
		}, want: []string{"10.0.0.1:1", "10.0.0.2:1", "[2001:db8::1]:1"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			names.Change(c.change)
			if c.err != "" {
				wantError(t, parse(t, "db.test:1"), "db.test", c.err)
			} else {
				wantSet(t, parse(t, "db.test:1"), named("db.test", c.want...)...)
			}
		})
	}
}

// TestDNSSilence checks that an unanswered query is retried after one second.
func TestDNSSilence(t *testing.T) {
	names := dnstest.Start(t)
	names.Set("db.test", "10.0.0.1", "2001:db8::1")
	names.SetSRV("_gossip._tcp.test", "n1.test:1", "slow.test:1")
	names.Set("n1.test", "10.0.0.1")
	names.Set("slow.test", "10.0.0.2")
	both := append(named("n1.test", "10.0.0.1:1"), named("slow.test", "10.0.0.2:1")...)
	for _, c := range []struct {
		name   string
		silent func(n int, q dnsmessage.Question) bool // whether to drop query number n (from 1) of this record type
		spec   string
		want   []transport.Addr
		took   time.Duration
	}{
		{name: "to AAAA", silent: func(_ int, q dnsmessage.Question) bool { return q.Type == dnsmessage.TypeAAAA },
			want: named("db.test", "10.0.0.1:1"), took: 1250 * time.Millisecond},
		{name: "to A", silent: func(_ int, q dnsmessage.Question) bool { return q.Type == dnsmessage.TypeA },
			want: named("db.test", "[2001:db8::1]:1"), took: 1250 * time.Millisecond},
		{name: "to the first A", silent: func(n int, q dnsmessage.Question) bool { return q.Type == dnsmessage.TypeA && n == 1 },
			want: named("db.test", "10.0.0.1:1", "[2001:db8::1]:1"), took: time.Second},
		{name: "to the first SRV", silent: func(n int, q dnsmessage.Question) bool { return q.Type == dnsmessage.TypeSRV && n == 1 }, spec: "srv",
			want: both, took: time.Second},
		{name: "to all queries that the first of two DNS servers gets in 2 s", want: named("db.test", "10.0.0.1:1", "[2001:db8::1]:1"),
			silent: func(n int, _ dnsmessage.Question) bool { return n <= 3 }, took: 2 * time.Second},
		{name: "to as many SRV", silent: func(n int, q dnsmessage.Question) bool { return q.Type == dnsmessage.TypeSRV && n <= 3 }, spec: "srv",
			want: both, took: 2 * time.Second},
		{name: "about one of two names", silent: func(_ int, q dnsmessage.Question) bool { return q.Name.String() == "slow.test." }, spec: "srv",
			want: both[:1], took: 2 * time.Second},
		{name: "to all", silent: func(int, dnsmessage.Question) bool { return true }, took: 5 * time.Second},
		{name: "to all SRV", silent: func(int, dnsmessage.Question) bool { return true }, spec: "srv", took: 5 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				asked := make(map[dnsmessage.Type]int)
				names.Change(func(_ string, reply *dnsmessage.Message) bool {
					q := reply.Questions[0]
					asked[q.Type]++
					return !c.silent(asked[q.Type], q)
				})
				opts := &resolver.Options{Resolver: names.InMemory()}
				r, err := resolver.DNS("db.test:1", opts)
				if c.spec == "srv" {
					r, err = resolver.SRV("_gossip._tcp.test", opts)
				}
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				began := time.Now()
				got, err := r.Resolve(ctx)
				slices.SortFunc(got, func(a, b transport.Addr) int { return strings.Compare(a.String(), b.String()) })
				if took := time.Since(began); !slices.Equal(got, c.want) || took != c.took {
					t.Errorf("Resolve() = %v, %v after %v, want %v after %v", got, err, took, c.want, c.took)
				}
				if c.want == nil && (!errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "test: no answer")) {
					t.Errorf("the error is %v, want one that names the name and wraps that of the context", err)
				}
			})
		})
	}
}

func TestSRV(t *testing.T) {
	names := dnstest.Start(t)
	r := parse(t, "srv=_gossip._tcp.test")
	wantError(t, r, "_gossip._tcp.test", "no such host")

	names.SetSRV("_gossip._tcp.test", "n1.test:7946", "n2.test:7947", "gone.test:7948", "-malformed-.test:1")
	names.Set("n1.test", "10.0.0.1", "2001:db8::1")
	names.Set("n2.test", "10.0.0.2")
	wantSet(t, r, append(named("n1.test", "10.0.0.1:7946", "[2001:db8::1]:7946"), named("n2.test", "10.0.0.2:7947")...)...)

	names.SetSRV("_gossip._tcp.test", "gone.test:7948")
	wantError(t, r, "gone.test", "no such host")
	names.SetSRV("_gossip._tcp.test", "gone.test:7948", "n1.test:1")
	names.Change(func(_ string, reply *dnsmessage.Message) bool {
		if reply.Questions[0].Name.String() == "n1.test." {
			reply.RCode, reply.Answers = dnsmessage.RCodeServerFailure, nil
		}
		return true
	})
	wantError(t, r, "n1.test", "server misbehaving") // the server failure is reported in preference to the missing name
	names.Change(nil)
	names.SetSRV("_gossip._tcp.test", ".:0") // RFC 2782: the service is explicitly unavailable
	wantSet(t, r)

	names.SetSRV("_gossip._tcp.test", "n2.test:0")
	wantError(t, r, "n2.test", "has no port")
	r, err := resolver.SRV("_gossip._tcp.test", &resolver.Options{Port: 7946})
	if err != nil {
		t.Fatal(err)
	}
	wantSet(t, r, named("n2.test", "10.0.0.2:7946")...)
}

// TestLimits checks that a resolver with more names or addresses than the limit returns random subsets, so that
// each address is eventually returned.
func TestLimits(t *testing.T) {
	names := dnstest.Start(t)
	var ips, targets []string
	for i := range 1500 {
		ips = append(ips, fmt.Sprintf("10.0.%d.%d", i/250, i%250))
	}
	names.Set("many.test", ips...)
	for i := range 60 {
		host := fmt.Sprintf("n%d.test", i)
		names.Set(host, ips[i])
		targets = append(targets, host+":1")
	}
	names.SetSRV("_many._tcp.test", targets...)
	for _, c := range []struct {
		spec      string
		most, all int
	}{
		{spec: "many.test:1", most: 1000, all: 1500},
		{spec: "srv=_many._tcp.test", most: 50, all: 60},
	} {
		if testing.Short() && c.all > 100 {
			continue // repeatedly resolving 1,500 addresses is slow
		}
		r, seen := parse(t, c.spec), make(map[transport.Addr]bool)
		for range 100 { // a correct resolver fails this check once in 10^44 runs
			addrs, err := r.Resolve(t.Context())
			if err != nil || len(addrs) != c.most {
				t.Fatalf("%s: %d addresses, %v, want %d", c.spec, len(addrs), err, c.most)
			}
			for _, a := range addrs {
				seen[a] = true
			}
			if len(seen) == c.all {
				break
			}
		}
		if len(seen) != c.all {
			t.Errorf("%s: 100 answers named %d addresses, want %d", c.spec, len(seen), c.all)
		}
	}
}

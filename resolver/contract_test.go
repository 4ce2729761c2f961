package resolver_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestContract runs the conformance suite on every kind of resolver that does lookups.
func TestContract(t *testing.T) {
	names := dnstest.Start(t)
	silent, err := dnstest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { silent.Close() })
	silent.Change(func(string, *dnsmessage.Message) bool { return false })
	unanswered := &resolver.Options{Resolver: silent.Resolver()}
	names.Set("n1.test", "10.0.0.1", "2001:db8::1")
	names.SetSRV("_gossip._tcp.test", "n1.test:1")
	want := named("n1.test", "10.0.0.1:1", "[2001:db8::1]:1")

	// The long lists exceed a DNS packet and a buffer of 4 KiB.
	var ips []string
	var wantOfName, wantOfList []transport.Addr
	list := "n1.test:1\n"
	size := 120
	if testing.Short() {
		size = 2
	}
	for i := range size {
		ip := fmt.Sprintf("2001:db8:1111:2222:3333:4444:5555:%d", i+1)
		ips, list = append(ips, ip), list+"["+ip+"]:1\n"
		wantOfName = append(wantOfName, named("long.test", "["+ip+"]:1")...)
		wantOfList = append(wantOfList, transport.MakeAddr("tcp", "["+ip+"]:1"))
	}
	wantOfName, wantOfList = append(wantOfName, named("long.test", "10.0.0.1:1")...), append(wantOfList, want...)
	names.Set("long.test", append(ips, "10.0.0.1")...)
	names.SetSRV("_long._tcp.test", "long.test:1")

	of := func(spec string) func(*testing.T) resolver.Resolver {
		return func(t *testing.T) resolver.Resolver { return parse(t, spec) }
	}
	must := func(r resolver.Resolver, err error) func(*testing.T) resolver.Resolver {
		return func(t *testing.T) resolver.Resolver {
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
	}
	// numbered returns a function that yields a different IP address on each call.
	numbered := func() func() string {
		n := 0
		return func() string { n++; return fmt.Sprintf("10.0.1.%d", n) }
	}
	plain := func(ip string) []transport.Addr { return []transport.Addr{transport.MakeAddr("tcp", ip+":1")} }
	file := func(content string) func(*testing.T) resolver.Resolver {
		return func(t *testing.T) resolver.Resolver {
			path := filepath.Join(t.TempDir(), "peers")
			write(t, path, content)
			return resolver.File(path, nil)
		}
	}
	server := func(handler http.HandlerFunc) func(*testing.T) resolver.Resolver {
		return func(t *testing.T) resolver.Resolver { return parse(t, "http-lb="+serve(t, handler)) }
	}
	flakyDNS := func(spec string) func(*testing.T) (resolver.Resolver, func(bool)) {
		return func(t *testing.T) (resolver.Resolver, func(bool)) {
			t.Cleanup(func() { names.Change(nil) })
			return parse(t, spec), func(isFailing bool) {
				names.Change(func(_ string, reply *dnsmessage.Message) bool {
					if isFailing {
						reply.RCode, reply.Answers = dnsmessage.RCodeServerFailure, nil
					}
					return true
				})
			}
		}
	}
	// partly returns the names for Partly. The first gets no response, which delays each lookup by two seconds, so -short omits it.
	partly := func(t *testing.T) []string {
		targets := []string{"silent.test:1", "gone.test:1", "n1.test:1"}
		if testing.Short() {
			return targets[1:]
		}
		names.Change(func(_ string, reply *dnsmessage.Message) bool {
			return !strings.HasPrefix(reply.Questions[0].Name.String(), "silent.test.")
		})
		t.Cleanup(func() { names.Change(nil) })
		return targets
	}
	for kind, h := range map[string]conformance.ResolverHarness{
		"dns": {
			New: of("long.test:1"), Want: wantOfName,
			Flaky:   flakyDNS("n1.test:1"),
			Failing: of("gone.test:1"),
			Silent:  must(resolver.DNS("n1.test:1", unanswered)),
			Changing: func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
				next := numbered()
				return parse(t, "changing.test:1"), func() []transport.Addr {
					ip := next()
					names.Set("changing.test", ip)
					return named("changing.test", ip+":1")
				}
			},
		},
		"srv": {
			New: of("srv=_long._tcp.test"), Want: wantOfName,
			Flaky: flakyDNS("srv=_gossip._tcp.test"),
			Nobody: func(t *testing.T) resolver.Resolver {
				names.SetSRV("_nobody._tcp.test", ".:0")
				return parse(t, "srv=_nobody._tcp.test")
			},
			Failing: of("srv=_gone._tcp.test"),
			Silent:  must(resolver.SRV("_gossip._tcp.test", unanswered)),
			Changing: func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
				next := numbered()
				names.SetSRV("_changing._tcp.test", "target.test:1")
				return parse(t, "srv=_changing._tcp.test"), func() []transport.Addr {
					ip := next()
					names.Set("target.test", ip)
					return named("target.test", ip+":1")
				}
			},
			Partly: func(t *testing.T) resolver.Resolver {
				names.SetSRV("_partly._tcp.test", partly(t)...)
				return parse(t, "srv=_partly._tcp.test")
			},
		},
		"file": {
			New: file(list), Want: wantOfList,
			Flaky: func(t *testing.T) (resolver.Resolver, func(bool)) {
				path := filepath.Join(t.TempDir(), "peers")
				write(t, path, list)
				return resolver.File(path, nil), func(isFailing bool) {
					if !isFailing {
						write(t, path, list)
					} else if err := os.Remove(path); err != nil {
						t.Fatal(err)
					}
				}
			},
			Nobody:  file("# nobody yet"),
			Failing: func(t *testing.T) resolver.Resolver { return resolver.File(filepath.Join(t.TempDir(), "gone"), nil) },
			Changing: func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
				path, next := filepath.Join(t.TempDir(), "peers"), numbered()
				return resolver.File(path, nil), func() []transport.Addr {
					ip := next()
					write(t, path, ip+":1\n")
					return plain(ip)
				}
			},
			Partly: func(t *testing.T) resolver.Resolver { return file(strings.Join(partly(t), "\n"))(t) },
		},
		"http-lb": {
			New: server(says(list)), Want: wantOfList,
			Flaky: func(t *testing.T) (resolver.Resolver, func(bool)) {
				breaksOff := func(part string) http.HandlerFunc {
					return func(w http.ResponseWriter, r *http.Request) {
						w.Header().Set("Content-Length", fmt.Sprint(len(list)))
						says(part)(w, r)
					}
				}
				handlers := []http.HandlerFunc{says(list), http.NotFound, breaksOff(""), breaksOff("n1.test:1\n")}
				var current atomic.Int32
				failures := int32(0)
				return server(func(w http.ResponseWriter, r *http.Request) { handlers[current.Load()](w, r) })(t), func(isFailing bool) {
					current.Store(0)
					if isFailing {
						current.Store(1 + failures%3)
						failures++
					}
				}
			},
			Nobody:  server(says("")),
			Failing: server(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }),
			Silent:  server(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }),
			Changing: func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
				next, body := numbered(), ""
				addr := serve(t, func(w http.ResponseWriter, r *http.Request) { says(body)(w, r) })
				return parse(t, "http-lb="+conformance.Proxy(t, addr)), func() []transport.Addr {
					ip := next()
					body = ip + ":1"
					return plain(ip)
				}
			},
			Partly: func(t *testing.T) resolver.Resolver { return server(says(strings.Join(partly(t), "\n")))(t) },
		},
	} {
		h.Soak = time.Millisecond // these resolvers keep nothing between lookups
		t.Run(kind, func(t *testing.T) { conformance.TestResolver(t, h) })
	}
}

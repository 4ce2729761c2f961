package conformance_test

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

func TestProxyOutsideACase(t *testing.T) {
	for _, server := range []string{"127.0.0.1:5432", "[::1]:5432", "db.test:5432", "/run/db.sock"} {
		if got := conformance.Proxy(t, server); got != server {
			t.Errorf("Proxy(%q) = %q, want its argument", server, got)
		}
	}
}

// TestProxyRejectsOtherAddresses calls Proxy in a child process, because that fails the test.
func TestProxyRejectsOtherAddresses(t *testing.T) {
	const child = "GOSSIPTEST_PROXY_ADDRESS"
	if server := os.Getenv(child); server != "" {
		conformance.Proxy(t, server)
		return
	}
	for server, want := range map[string]string{"redis://:secret@127.0.0.1:6379": "is a URL", "localhost": "a port number",
		"app:secret@tcp(127.0.0.1:3306)/db": "a port number"} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestProxyRejectsOtherAddresses$")
		cmd.Env = append(os.Environ(), child+"="+server)
		out, err := cmd.Output()
		if err == nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "secret") {
			t.Errorf("for %q, the child returned %v, want a failure with %q and without the password:\n%s", server, err, want, out)
		}
	}
}

func TestProxyWithTheWrongT(t *testing.T) {
	h := clientDesign{route: func(_ *testing.T, addr string) string { return conformance.Proxy(t, addr) }}.harness(t)
	t.Run("case", func(t *testing.T) {
		wantRule(t, runStoreCase(t, "lost-connection", h), "Call Proxy in the harness's", "server.go")
	})
	t.Run("another plugin", func(t *testing.T) {
		files := conformance.StoreHarness{Open: func(_ *testing.T, dir string) storage.Store { return logStore(dir + "/log") }}
		if err := runStoreCase(t, "lost-connection", files); err != nil {
			t.Error(err)
		}
	})
}

func TestGapsWithoutProxy(t *testing.T) {
	ignoresResult := func(t *testing.T, addr string) string {
		if resp, err := http.Get("http://" + conformance.Proxy(t, addr)); err == nil { // as if to ask for the address of the primary
			resp.Body.Close()
		}
		return addr
	}
	files := conformance.StoreHarness{Open: func(_ *testing.T, dir string) storage.Store { return logStore(dir + "/log") }}
	const risk = "serious fault:\n  case: a connection that breaks"
	for _, tt := range []struct {
		how     string
		harness func(*testing.T) conformance.StoreHarness
		want    []string
	}{
		{"keeps files", func(*testing.T) conformance.StoreHarness { return files }, []string{"not applicable"}},
		{"connects directly", clientDesign{route: directly}.harness, []string{risk, "connect to conformance.Proxy"}},
		{"uses the proxy only at first", clientDesign{route: ignoresResult}.harness, []string{risk, "the calls bypass"}},
	} {
		t.Run(tt.how, func(t *testing.T) {
			report, err := reportStoreCase(t, "lost-connection", tt.harness(t))
			for _, want := range tt.want {
				if err != nil || !strings.Contains(report, want) {
					t.Errorf("the case returned %v, and its report has no %q:\n%s", err, want, report)
				}
			}
		})
	}
}

// TestBrokerRisksAreListed checks the gaps of a transport that has no listener.
func TestBrokerRisksAreListed(t *testing.T) {
	report, err := reportTransportCase(t, "lost-connection", clientKind{}.harness())
	if want := "serious fault:\n  case: a message that the broker drops"; err != nil || !strings.Contains(report, want) {
		t.Errorf("the case returned %v, and its report has no %q:\n%s", err, want, report)
	}
}

// pooledThroughProxy returns a harness for transports that never check their pool of n connections. Each of those costs a dial
// of three seconds once it is dead.
func pooledThroughProxy(n int) conformance.TransportHarness {
	return conformance.TransportHarness{New: func(t *testing.T, transports int) (ts []transport.Transport) {
		routes := make(map[transport.Addr]string)
		dial := func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", routes[to])
		}
		for range transports {
			tr, err := streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{Dialer: dial})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { tr.Close() })
			routes[tr.Addr()] = conformance.Proxy(t, tr.Addr().String())
			ts = append(ts, pooling(tr, n))
		}
		return ts
	}}
}

func runPooledThroughProxy(n int) func(t *testing.T, name string) error {
	return func(t *testing.T, name string) error {
		h := pooledThroughProxy(n)
		cases := conformance.TransportCases(h)
		return cases[slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == name })].Run(t, h)
	}
}

// reusingAdapter returns a harness for msgtransport with an adapter whose Connect never opens a new connection. Each message
// makes a round trip to an echo server.
func reusingAdapter() conformance.TransportHarness {
	type envelope struct {
		Inbox   string
		Message []byte
	}
	return conformance.TransportHarness{New: func(t *testing.T, n int) (ts []transport.Transport) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		go func() {
			if c, err := l.Accept(); err == nil {
				defer c.Close()
				io.Copy(c, c)
			}
		}()
		c, err := net.Dial("tcp", conformance.Proxy(t, l.Addr().String()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })

		var inboxes sync.Map
		out, in := gob.NewEncoder(c), gob.NewDecoder(c)
		go func() {
			for e := new(envelope); in.Decode(e) == nil; {
				if deliver, ok := inboxes.Load(e.Inbox); ok {
					deliver.(func([]byte))(e.Message)
				}
			}
		}()
		broker := msgtransport.Broker{Connect: func(_ context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
			inboxes.Store(inbox, deliver)
			return publisher(func(inbox string, message []byte) error { return out.Encode(envelope{inbox, message}) }), nil
		}}
		for i := range n {
			tr, err := msgtransport.Listen(t.Context(), transport.MakeAddr("broker", fmt.Sprint("node-", i)), broker, nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { tr.Close() })
			ts = append(ts, tr)
		}
		return ts
	}}
}

// A publisher is a msgtransport.Conn that has nothing to close.
type publisher func(inbox string, message []byte) error

func (p publisher) Publish(inbox string, message []byte) error { return p(inbox, message) }
func (p publisher) Close() error                               { return nil }

// runRepeatingTransport runs a case on transports that confirm each frame to a server, and send it again if that fails.
func runRepeatingTransport(t *testing.T, name string) error {
	server := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	h := baseHarness(nil)
	listen := h.New
	h.New = func(t *testing.T, n int) (ts []transport.Transport) {
		url, client := "http://"+conformance.Proxy(t, server.Listener.Addr().String()), &http.Client{Transport: &http.Transport{}}
		t.Cleanup(client.CloseIdleConnections)
		repeating := wrappingLinks(func(l transport.Link) brokenLink {
			return brokenLink{Link: l, send: func(frame []byte) error {
				if err := l.Send(frame); err != nil {
					return err
				}
				resp, err := client.Post(url, "", nil)
				if err != nil {
					return l.Send(frame)
				}
				io.Copy(io.Discard, resp.Body)
				return resp.Body.Close()
			}}
		})
		for _, tr := range listen(t, n) {
			ts = append(ts, repeating(tr))
		}
		return ts
	}
	cases := conformance.TransportCases(h)
	return cases[slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == name })].Run(t, h)
}

// longPolling returns a harness for a resolver whose Watch holds an HTTP request open until the source changes. It gives up on
// a request after timeout, unless that is zero.
func longPolling(timeout time.Duration) conformance.ResolverHarness {
	changing := func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
		var size atomic.Int64
		size.Store(1)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for r.URL.Path == fmt.Sprint("/after/", size.Load()) && r.Context().Err() == nil {
				time.Sleep(time.Millisecond)
			}
			fmt.Fprint(w, size.Load())
		}))
		t.Cleanup(server.Close)
		base, client := "http://"+conformance.Proxy(t, server.Listener.Addr().String()), &http.Client{Transport: &http.Transport{}, Timeout: timeout}
		t.Cleanup(client.CloseIdleConnections)
		get := func(ctx context.Context, path string) (int, error) {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
			if err != nil {
				return 0, err
			}
			resp, err := client.Do(req)
			if err != nil {
				return 0, err
			}
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body) // Atoi fails after an error
			return strconv.Atoi(string(body))
		}
		return &gossipfake.Resolver{
			ResolveFunc: func(ctx context.Context) ([]transport.Addr, error) {
				n, err := get(ctx, "/")
				return someAddrs(n), err
			},
			WatchFunc: func(ctx context.Context, changed func()) (err error) {
				for n := 0; ; changed() {
					if n, err = get(ctx, fmt.Sprint("/after/", n)); err != nil {
						return err
					}
				}
			},
		}, func() []transport.Addr { return someAddrs(int(size.Add(1))) }
	}
	return conformance.ResolverHarness{Changing: changing, New: func(t *testing.T) resolver.Resolver { r, _ := changing(t); return r }}
}

func TestLeaseIsListedAsUnchecked(t *testing.T) {
	list, err := conformance.ResolverGaps(t, longPolling(0), "answer")
	if want := "again after losing its lease"; err != nil || !strings.Contains(list, want) {
		t.Errorf("the case returned %v, and its list has no %q:\n%s", err, want, list)
	}
}

// TestDeadConnections checks that a plugin that replaces its connections passes, and that only a transport fails otherwise.
// The hint must suit an adapter for msgtransport; systemFaults has a transport of another kind.
func TestDeadConnections(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for timeouts on real sockets")
	}
	wantAdvice := func(t *testing.T, report string, err error, rule, contract string) {
		t.Helper()
		if err != nil || strings.Contains(report, "\nrule: ") != (rule != "") || !strings.HasSuffix(report, "not checked: nothing") {
			t.Fatalf("the case returned %v, want no error, no gap, and advice: %t; it reports:\n%s", err, rule != "", report)
		}
		if rule != "" {
			wantRule(t, errors.New(report), rule, contract)
		}
	}
	overlapping(t, func(run func(string, func(*testing.T))) {
		run("transport", func(t *testing.T) {
			if err := runPooledThroughProxy(3)(t, "dead-connection"); err != nil {
				t.Error(err)
			}
		})
		run("adapter", func(t *testing.T) {
			h := reusingAdapter()
			cases := conformance.TransportCases(h)
			err := cases[slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == "dead-connection" })].Run(t, h)
			if got, want := fmt.Sprint(err), "let each Connect"; !strings.Contains(got, want) || strings.Contains(got, "ping the broker") {
				t.Errorf("the case returned %v, want an error with %q, and without the advice to ping", err, want)
			}
		})
		for keepsDead, rule := range map[bool]string{false: "", true: "A failure must not outlast its cause"} {
			run(fmt.Sprint("store/keepsDead=", keepsDead), func(t *testing.T) {
				report, err := reportStoreCase(t, "dead-connection", clientDesign{keepsDead: keepsDead}.harness(t))
				wantAdvice(t, report, err, rule, storeContract)
			})
		}
		for timeout, rule := range map[time.Duration]string{5 * time.Second: "", 0: "It must call changed"} {
			run(fmt.Sprint("resolver/timeout=", timeout), func(t *testing.T) {
				h := longPolling(timeout)
				cases := conformance.ResolverCases(h)
				c := cases[slices.IndexFunc(cases, func(c conformance.ResolverCase) bool { return c.Name == "dead-connection" })]
				report, err := c.Report(t, h)
				wantAdvice(t, report, err, rule, "../../resolver/resolver.go")
			})
		}
	})
}

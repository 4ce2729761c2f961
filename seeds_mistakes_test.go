package grapevine_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

const secret = "s3cr3t"

func TestSeedsThatCanNeverResolve(t *testing.T) {
	n := start(t, grapevine.Config{Listen: anyPort})
	for seed, advice := range map[string]string{
		"dns+gossip.test:7946":     `write "dns=gossip.test"`,
		"dnssrv+_gossip._tcp.test": `write "srv=_gossip._tcp.test"`,
		"a.test,b.test":            "separate seed",
		"a.test:1;b.test:1":        "separate seed",
		"tcp=a.test,b.test":        "separate seed",
		"tcp:a.test:1,b.test:1":    "separate seed",
		"tcp:a.test:1;b.test:1":    "separate seed",
		"srv=a.test,b.test":        "separate seed",
		"http-lb=a.test,b.test/x":  "separate seed",
		"${SEEDS}":                 "variable",
		"$SEEDS":                   "variable",
		"%SEEDS%":                  "variable",
		"gossip.$(NAMESPACE).test": "variable",
		"tcp={{ .Seed }}":          "variable",
		"file=${DIR}/seeds":        "variable",
		`"a.test"`:                 "without quotes",
		"“a.test”":                 "without quotes",
		"10.0.0.0/24":              "one host name or IP address",
		"*.test":                   "one host name or IP address",
		"gossip..test":             "is empty",
		"10.0.0.256":               "invalid IP address",
		"7946":                     `write "host:port"`,
		"tcp://10.0.0.1:7946":      `write "host:port"`,
		"http://a.test/peers":      "http-lb=",
		"file=http://a.test/peers": "http-lb=",
	} {
		_, startErr := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Listen: anyPort, Seeds: []string{seed}})
		if !errors.Is(startErr, gossip.ErrConfig) || !strings.Contains(startErr.Error(), advice) {
			t.Fatalf("Start with the seed %q = %v, want ErrConfig with %q", seed, startErr, advice) // Join would look the name up
		}
		if _, err := n.Join(t.Context(), seed); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("Join(%q) = %v, want ErrConfig", seed, err)
		}
	}
}

func TestUnusualSeedsAreValid(t *testing.T) {
	tcp, broker := transport.MakeAddr("tcp", ":7946"), transport.MakeAddr("redis", "a")
	for seed, own := range map[string]transport.Addr{
		"my_service": tcp, "db.test.": tcp, "bücher.test": tcp, "例え。test": tcp, "dns": tcp, "4f2a91c07b33": tcp, "123456789012": tcp,
		"[fe80::1%eth0]:1": tcp, "fe80::1%eth0": tcp, "srv=_gossip._tcp.test.": tcp, "tcp=pods/web": tcp, "unix:@a,b": tcp,
		"unix=run/node@1.sock": tcp, "file=/etc/a,b@c": tcp, "http-lb=ann:$(a,b)@a.test/x?a=b,c": tcp,
		"http-lb=a.test/peers?from=http://b.test": tcp, "redis:*": broker, "redis:node_1": broker, "redis:7": broker,
	} {
		if _, err := resolver.ParseWith(seed, &resolver.Options{Port: 7946, Own: own}); err != nil {
			t.Errorf("ParseWith(%q): %v", seed, err)
		}
	}
}

// reports returns all that a node with the given seed says about it, once it has tried the seed.
func reports(t *testing.T, cfg grapevine.Config, seed string, wait func(*grapevine.Node)) string {
	var log nodetest.Log
	cfg.Cluster, cfg.Seeds, cfg.Logger = "test", []string{seed}, log.Logger(slog.LevelDebug)
	cfg.WaitReady = true
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	nodes, result := make(chan *grapevine.Node, 1), make(chan error, 1)
	cfg.Setup = func(n *grapevine.Node) error { nodes <- n; return nil }
	go func() {
		_, err := grapevine.Start(ctx, cfg)
		result <- err
	}()
	select {
	case err := <-result:
		return fmt.Sprintln(err, &log)
	case n := <-nodes:
		wait(n)
		_, joinErr := n.Join(t.Context(), seed)
		page := httptest.NewRecorder()
		request := httptest.NewRequest("GET", "http://localhost/state.json", nil)
		request.RemoteAddr = "127.0.0.1:1"
		inspect.Handler(n.Gossip, &inspect.Options{Private: true}).ServeHTTP(page, request)
		attempts := n.Status().Attempts
		if len(attempts) == 0 || !strings.Contains(page.Body.String(), `"attempts"`) {
			t.Errorf("with the seed %q, the attempts are %v, and the page is %s", seed, attempts, page.Body)
		}
		text := fmt.Sprintln(joinErr, n.CheckReady(), page.Body)
		for _, a := range attempts {
			text += fmt.Sprintln(a.Addr, a.Why, a.Err)
		}
		cancel()
		return text + fmt.Sprintln(<-result, &log)
	}
}

func wantNoSecret(t *testing.T, seed, text string) {
	t.Helper()
	if !strings.Contains(text, "xxxxx") {
		t.Errorf("nothing mentions the seed %q:\n%s", seed, text)
	}
	for line := range strings.Lines(text) {
		if strings.Contains(line, secret) {
			t.Errorf("the seed %q has leaked: %s", seed, line)
		}
	}
}

func TestSecretsInSeeds(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/away":
			http.Redirect(w, r, "http://"+secret+"@other.test/?token="+secret, http.StatusFound)
		case "/broken":
			w.Header().Set("Location", "http://ann:"+secret+"/@other.test/")
			w.WriteHeader(http.StatusFound)
		case "/list":
			fmt.Fprintln(w, "redis://ann:"+secret+"@other.test")
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	host := server.Listener.Addr().String()
	file := filepath.Join(t.TempDir(), "seeds")
	nodetest.Must(t, os.WriteFile(file, []byte("http://other.test/?token="+secret), 0o600))
	for _, seed := range []string{
		"redis://ann:SECRET@HOST", "ann:SECRET@HOST", "SECRET@HOST", "tcp://SECRET@HOST", "tcp=ann:SECRET@HOST", "srv=SECRET@other.test",
		"http://ann:SECRET@HOST/peers?a=b", "htp-lb=HOST/peers?token=SECRET", "file=http://SECRET@HOST", "redis://ann:SECRET",
		"http-lb=http://ann:SECRET%@HOST/peers", "http-lb=http://ann:SECRET/@HOST/peers", "http-lb=ftp://SECRET@HOST",
		"http-lb=HOST/peers?token=SECRET", "http-lb=http://SECRET@HOST/peers", "http-lb=HOST/peers?token=a@SECRET",
		"http-lb=HOST/away", "http-lb=HOST/broken", "http-lb=HOST/list", "file=FILE",
	} {
		seed = strings.NewReplacer("SECRET", secret, "HOST", host, "FILE", file).Replace(seed)
		wantNoSecret(t, seed, reports(t, grapevine.Config{Listen: anyPort}, seed, func(n *grapevine.Node) {
			for end := time.Now().Add(time.Minute); n.Stats().ResolverErrors == 0 && time.Now().Before(end); {
				time.Sleep(time.Millisecond)
			}
		}))
	}
}

// TestSecretsInAddresses uses transports whose addresses are URLs or names, and whose errors quote the dialed address.
func TestSecretsInAddresses(t *testing.T) {
	for _, own := range []string{"//self.test/gossip", "self"} {
		for _, seed := range []string{"ws://ann:" + secret + "@other.test/gossip", "ws://other.test/gossip?token=a " + secret} {
			synctest.Test(t, func(t *testing.T) {
				links := &gossipfake.Transport{
					Base:     gossiptest.NewNetwork(nil, nil).Listen("self"),
					AddrFunc: func() transport.Addr { return transport.MakeAddr("ws", own) },
					DialFunc: func(_ context.Context, to transport.Addr) (transport.Link, error) {
						if !strings.Contains(to.String(), secret) {
							t.Errorf("the node dials %q, want the whole seed", to)
						}
						return nil, fmt.Errorf("open ws:%s: %w", to, net.ErrClosed)
					},
				}
				wantNoSecret(t, seed, reports(t, grapevine.Config{Transport: links}, seed, func(*grapevine.Node) { time.Sleep(2 * time.Minute) }))
			})
		}
	}
}

package grapevine_test

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/testutil/socketdir"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/grapevine-go/grapevine/transport"
)

const anyPort = "127.0.0.1:0"

var quiet = slog.New(slog.DiscardHandler)

// start starts a node that is closed when the test ends.
func start(t *testing.T, cfg grapevine.Config) *grapevine.Node {
	t.Helper()
	cfg.Cluster, cfg.Logger = "test", quiet
	cfg.Configure = nodetest.Seeder(t, cfg.Configure)
	n, err := grapevine.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	return n
}

// checkFails checks that Start returns an error that contains text, and that wraps want unless want is nil.
func checkFails(ctx context.Context, t *testing.T, cfg grapevine.Config, want error, text string) {
	t.Helper()
	cfg.Logger = quiet
	n, err := grapevine.Start(ctx, cfg)
	if err == nil {
		n.Close()
		t.Fatalf("Start succeeded, want an error about %s", text)
	}
	if want != nil && !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		t.Errorf("Start: %v\nwant an error about %s that wraps %v", err, text, want)
	}
}

func keys(letter string) [][]byte { return [][]byte{[]byte(strings.Repeat(letter, 32))} }

// fast shortens the time that a node takes to conclude that it is alone.
func fast(c *gossip.Config) { c.Interval = 5 * time.Millisecond }

func TestInvalidConfig(t *testing.T) {
	for _, tc := range []struct {
		field  string
		change func(*grapevine.Config)
	}{
		{"Cluster", func(c *grapevine.Config) { c.Cluster = "" }},
		{"Zone", func(c *grapevine.Config) { c.Zone = "a\nb" }},
		{"DialOnly", func(c *grapevine.Config) { c.DialOnly, c.Name = true, "" }},
		{"Name", func(c *grapevine.Config) { c.Name = "web\n" }},
		{"Seeds", func(c *grapevine.Config) { c.Seeds = []string{"pigeon=coop"} }},
		{"Keys", func(c *grapevine.Config) { c.Keys = [][]byte{[]byte("")} }},
		{"Keys", func(c *grapevine.Config) { c.Keys = [][]byte{} }},
		{"TLS", func(c *grapevine.Config) { c.Keys, c.TLS = keys("a"), new(tls.Config) }},
		{"Persist", func(c *grapevine.Config) { c.Persist = []string{"flag:"} }},
		{"Persist", func(c *grapevine.Config) { c.Dir, c.Persist = t.TempDir(), []string{""} }},
		{"Store", func(c *grapevine.Config) { c.Dir, c.Store = t.TempDir(), new(storage.Memory) }},
		{"Meta", func(c *grapevine.Config) { c.Meta = make([]byte, gossip.MaxMeta+1) }},
		{"Resolvers", func(c *grapevine.Config) { c.Resolvers = []resolver.Resolver{nil} }},
		{"Transport", func(c *grapevine.Config) { c.Transport = gossiptest.NewNetwork(nil, nil).Listen("") }},
	} {
		cfg := grapevine.Config{Cluster: "test", Listen: anyPort}
		tc.change(&cfg)
		checkFails(t.Context(), t, cfg, gossip.ErrConfig, "Config."+tc.field)
	}
}

// TestErrorReleasesAddressAndDir fails at each step of Start. A second Start with the same socket and directory
// succeeds only if the first has released both.
func TestErrorReleasesAddressAndDir(t *testing.T) {
	seed := start(t, grapevine.Config{Name: "seed", Listen: anyPort, Keys: keys("a")})
	plaintext := start(t, grapevine.Config{Listen: anyPort})
	for _, tc := range []struct {
		text   string
		want   error
		change func(*grapevine.Config)
	}{
		{"Config.Dir", nil, func(c *grapevine.Config) { c.Dir = filepath.Join(os.Args[0], "dir") }},
		{"Config.Listen", nil, func(c *grapevine.Config) { c.Listen = "127.0.0.1:99999" }},
		{"its own address", nil, func(c *grapevine.Config) { c.Listen = seed.Addr() }},
		{"host:port", nil, func(c *grapevine.Config) { c.Listen = "7946" }},
		{"Config.Advertise", nil, func(c *grapevine.Config) { c.Advertise = "127.0.0.1:99999" }},
		{"Config.Advertise", nil, func(c *grapevine.Config) { c.Advertise = "127.0.0.1" }}, // a socket file has no port
		{"Config.TLS", nil, func(c *grapevine.Config) { c.TLS = new(tls.Config) }},
		{"MaxPeers", gossip.ErrConfig, func(c *grapevine.Config) {
			c.Configure = func(c *gossip.Config) { c.MaxPeers = -1 }
		}},
		{"descriptor", gossip.ErrTooLarge, func(c *grapevine.Config) {
			c.Meta, c.Configure = make([]byte, 2000), func(c *gossip.Config) { c.Limits.Value = 1000 }
		}},
		{"Config.Keys", transport.ErrUnauthorized, func(c *grapevine.Config) {
			c.Seeds, c.Keys = []string{plaintext.Addr()}, keys("a")
		}},
		{"Config.Keys", transport.ErrUnauthorized, func(c *grapevine.Config) {
			c.Seeds, c.Keys = []string{seed.Addr()}, keys("b")
		}},
		{"Config.Keys", transport.ErrUnauthorized, func(c *grapevine.Config) { c.Seeds = []string{seed.Addr()} }},
		{"Config.Name", gossip.ErrDuplicateNodeID, func(c *grapevine.Config) {
			c.Seeds, c.Keys, c.Name = []string{seed.Addr()}, keys("a"), "seed"
		}},
	} {
		t.Run(strings.TrimPrefix(tc.text, "Config."), func(t *testing.T) {
			t.Parallel()
			dir := socketdir.New(t)
			good := grapevine.Config{Cluster: "test", Listen: "unix:" + filepath.Join(dir, "s"),
				Dir: filepath.Join(dir, "a", "b"), Configure: fast}
			bad := good
			tc.change(&bad)
			checkFails(t.Context(), t, bad, tc.want, tc.text)
			start(t, good)
		})
	}
}

var errFull = errors.New("no space left")

func TestCannotJoin(t *testing.T) {
	full := &gossipfake.Store{Base: new(storage.Memory), PutFunc: func(context.Context, string, []byte) error { return errFull }}
	for field, tc := range map[string]struct {
		cfg  grapevine.Config
		want error
	}{
		"Cluster": {grapevine.Config{Cluster: "other"}, gossip.ErrOtherCluster},
		"Name":    {grapevine.Config{Cluster: "test", Name: "taken"}, gossip.ErrDuplicateNodeID},
		"Store":   {grapevine.Config{Cluster: "test", Store: full}, errFull},
	} {
		t.Run(field, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := gossiptest.NewNetwork(nil, nil)
				tr := network.Listen("")
				seeds := []resolver.Resolver{resolver.Static(tr.Addr())}
				seed := start(t, grapevine.Config{Name: "seed", Transport: tr})
				start(t, grapevine.Config{Name: "taken", Transport: network.Listen(""), Resolvers: seeds, Meta: []byte("first")})
				time.Sleep(time.Minute)
				tc.cfg.Transport, tc.cfg.Resolvers = network.Listen(""), seeds
				checkFails(t.Context(), t, tc.cfg, tc.want, "Config."+field)
				time.Sleep(time.Minute)
				if got := roster(seed); len(got) != 2 || got["taken"] != "first" {
					t.Errorf("members = %v, want the two earlier nodes", got)
				}
			})
		})
	}
}

// TestErrorStopsGoroutines relies on synctest.Test, which fails if a goroutine is left behind.
func TestErrorStopsGoroutines(t *testing.T) {
	errDisk := errors.New("disk on fire")
	failing := &gossipfake.Store{Base: new(storage.Memory), GetFunc: func(context.Context, string) ([]byte, error) { return nil, errDisk }}
	hanging := &gossipfake.Store{Base: new(storage.Memory), GetFunc: func(ctx context.Context, _ string) ([]byte, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}}
	for name, tc := range map[string]struct {
		cfg     grapevine.Config
		timeout time.Duration
		want    error
	}{
		"invalid":       {grapevine.Config{Name: " "}, time.Hour, gossip.ErrConfig},
		"expired":       {grapevine.Config{}, 0, context.DeadlineExceeded},
		"descriptor":    {grapevine.Config{Meta: make([]byte, 2000), Configure: func(c *gossip.Config) { c.Limits.Value = 1000 }}, time.Hour, gossip.ErrTooLarge},
		"store fails":   {grapevine.Config{Store: failing}, time.Hour, errDisk},
		"store hangs":   {grapevine.Config{Store: hanging, Persist: []string{"a"}}, time.Second, context.DeadlineExceeded},
		"seed is quiet": {grapevine.Config{Seeds: []string{"unix:/nobody"}}, time.Millisecond, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), tc.timeout)
				defer cancel()
				var closes atomic.Int32
				base := gossiptest.NewNetwork(nil, nil).Listen("")
				tr := &gossipfake.Transport{Base: base, CloseFunc: func() error {
					closes.Add(1)
					return base.Close()
				}}
				tc.cfg.Cluster, tc.cfg.Transport = "test", tr
				began := time.Now()
				checkFails(ctx, t, tc.cfg, tc.want, "grapevine: start")
				if calls, took := closes.Load(), time.Since(began); calls != 1 || took > 2*time.Second {
					t.Errorf("Start closed the transport %d times and took %v, want once and at most 2s", calls, took)
				}
			})
		})
	}
}

func TestContextLimitsOnlyTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		network := gossiptest.NewNetwork(nil, nil)
		n, err := grapevine.Start(ctx, grapevine.Config{Cluster: "test", Transport: network.Listen(""), Logger: quiet,
			Configure: nodetest.Seeder(t, nil)})
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		start(t, grapevine.Config{Transport: network.Listen(""), Resolvers: []resolver.Resolver{network.Resolver()}})
		synctest.Wait()
		if got := n.Members(); len(got) != 2 {
			t.Errorf("Members = %v, want 2", got)
		}
		results := make(chan error)
		go func() { results <- n.Close() }()
		go func() { results <- n.Run(t.Context()) }()
		if err := errors.Join(n.Close(), <-results, <-results); err != nil {
			t.Errorf("concurrent Close: %v", err)
		}
	})
}

func TestUnnamedNodesOnOneMachine(t *testing.T) {
	one := start(t, grapevine.Config{Listen: anyPort, Advertise: "127.0.0.1", Seeds: []string{"", " "}, Meta: []byte("1")})
	two := start(t, grapevine.Config{Listen: anyPort, Seeds: []string{" " + one.Addr()}, Meta: []byte("2")})
	if got := roster(two); len(got) != 2 || got[one.Addr()] != "1" || got[two.Addr()] != "2" {
		t.Errorf("members = %v, want %s and %s with their metadata", got, one.Addr(), two.Addr())
	}
}

func TestSeedIsTheNodeItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := gossiptest.NewNetwork(nil, nil).Listen("")
		began := time.Now()
		n := start(t, grapevine.Config{Transport: tr, Resolvers: []resolver.Resolver{resolver.Static(tr.Addr())}})
		if got, took := n.Members(), time.Since(began); len(got) != 1 || took > 100*time.Millisecond {
			t.Errorf("Members = %v after %v, want only the node itself within 100ms", got, took)
		}
	})
}

// TestSeedsOfAnotherNetwork checks that nodes recognize themselves and each other among their seeds, which have the
// network "tcp", although they advertise another network.
func TestSeedsOfAnotherNetwork(t *testing.T) {
	for _, seeds := range [][]string{{"10.0.0.1:1"}, {"10.0.0.1:1", "10.0.0.2:1"}} {
		synctest.Test(t, func(t *testing.T) {
			network, began := gossiptest.NewNetwork(nil, nil), time.Now()
			var listed []transport.Addr
			for _, addr := range seeds {
				listed = append(listed, transport.MakeAddr("tcp", addr))
			}
			var nodes sync.WaitGroup
			for _, addr := range seeds {
				// The transport dials every address in its own network, as one over QUIC does.
				base := network.Listen(addr)
				tr := &gossipfake.Transport{Base: base, DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
					return base.Dial(ctx, transport.MakeAddr("mem", to.String()))
				}}
				nodes.Go(func() {
					n, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Transport: tr,
						Configure: nodetest.Seeder(t, nil),
						Resolvers: []resolver.Resolver{resolver.Static(listed...)}, Logger: slog.New(slog.DiscardHandler)})
					if err != nil {
						t.Error(err)
						return
					}
					defer n.Close()
					if took := time.Since(began); took > 2*time.Second {
						t.Errorf("with the seeds %v, Start took %v, want at most 2s", seeds, took)
					}
					time.Sleep(20 * time.Second)
					if err := n.CheckReady(); err != nil {
						t.Errorf("with the seeds %v, CheckReady = %v, want nil", seeds, err)
					}
					time.Sleep(5 * time.Second) // lets the other node make its check
				})
			}
			nodes.Wait()
		})
	}
}

func TestRestartWithSameDir(t *testing.T) {
	for _, name := range []string{"", "web-1"} {
		cfg := grapevine.Config{Cluster: "test", Name: name, Listen: anyPort, Dir: t.TempDir(), Persist: []string{"flag:"}, Meta: []byte("old")}
		first := start(t, cfg)
		checkFails(t.Context(), t, cfg, filestore.ErrInUse, "Config.Dir")
		if err := errors.Join(first.Put(t.Context(), "flag:a", []byte("on"), nil), first.Close()); err != nil {
			t.Fatal(err)
		}

		cfg.Meta = []byte("new")
		second := start(t, cfg)
		if value, err := second.GetInfo("flag:a"); string(value) != "on" {
			t.Errorf("Name %q: GetInfo = %q, %v, want on", name, value, err)
		}
		if got := second.Members(); len(got) != 1 || got[0].NodeID != first.GetNodeID() || string(got[0].Meta()) != "new" {
			t.Errorf("Name %q: Members = %v, want node %d with new metadata", name, got, first.GetNodeID())
		}
		second.Close()

		cfg.Cluster = "another"
		checkFails(t.Context(), t, cfg, gossip.ErrOtherStore, "Config.Dir")
	}
}

func TestLinksNoGRPC(t *testing.T) {
	shortrun.Skip(t, "runs the go command")
	out, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil || !strings.Contains(string(out), "streamtransport") {
		t.Fatalf("go list: %v\n%s", err, out)
	}
	for pkg := range strings.FieldsSeq(string(out)) {
		if strings.Contains(pkg, "grpc") || pkg == "testing" {
			t.Errorf("package grapevine depends on %s", pkg)
		}
	}
}

// TestNewAddressKeepsIdentity restarts a node without a Name at another address, as an upgrade that chooses a better
// address does. The node must keep its ID and its entries.
func TestNewAddressKeepsIdentity(t *testing.T) {
	cfg := grapevine.Config{Listen: anyPort, Advertise: "10.0.2.15", Dir: t.TempDir(), Persist: []string{"flag:"}}
	before := start(t, cfg)
	nodetest.MustAdd(t, before.Gossip, "flag:a", "on")
	nodetest.Must(t, before.Close())
	cfg.Advertise = "192.168.56.11"
	after := start(t, cfg)
	if got, want := after.GetNodeID(), before.GetNodeID(); got != want {
		t.Errorf("the node ID is %d, want %d as before", got, want)
	}
	nodetest.WantInfo(t, after.Gossip, "flag:a", "on")
}

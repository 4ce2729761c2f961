package grapevine_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
)

func TestJoin(t *testing.T) {
	secure := func(name, key string) *grapevine.Node {
		return start(t, grapevine.Config{Name: name, Listen: anyPort, Keys: keys(key), Configure: fast})
	}
	a, b, stranger := secure("a", "k"), secure("b", "k"), secure("stranger", "x")
	plain := start(t, grapevine.Config{Name: "plain", Listen: anyPort})
	host, _, _ := net.SplitHostPort(a.Addr())
	dir := t.TempDir()
	for name, content := range map[string]string{"none": "", "peers": a.Addr() + "\n" + b.Addr() + "\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		from    *grapevine.Node
		address string
		want    error
	}{
		{a, "", gossip.ErrConfig},
		{a, "nonsense=" + host, gossip.ErrConfig},
		{a, "file=" + filepath.Join(dir, "none"), gossip.ErrUnreachable},
		{a, "unix:" + filepath.Join(dir, "s"), gossip.ErrUnreachable},
		{a, a.Addr(), gossip.ErrSelf},
		{a, stranger.Addr(), gossip.ErrUnauthorized},
		{a, plain.Addr(), gossip.ErrUnauthorized},
		{plain, a.Addr(), gossip.ErrUnauthorized},
	} {
		_, err := tt.from.Join(t.Context(), tt.address)
		if !errors.Is(err, tt.want) || errors.Is(err, gossip.ErrUnauthorized) != strings.Contains(err.Error(), "Config.Keys") {
			t.Errorf("Join(%q) = %v, want %v", tt.address, err, tt.want)
		}
	}
	for _, address := range []string{"file=" + filepath.Join(dir, "peers"), " " + b.Addr()} {
		peer, err := a.Join(t.Context(), address)
		if err != nil || peer.Name != "b" || len(a.Members()) != 2 {
			t.Errorf("Join(%q) = %v, %v, with the members %v", address, peer, err, a.Members())
		}
	}
}

// TestJoinOnHosts lets hosts without seeds join their neighbors, all at the same time.
func TestJoinOnHosts(t *testing.T) {
	gossiptest.RunSeeds(t, shortrun.Size(1, 5), func(s *gossiptest.Sim) {
		const n = 6
		c := gossiptest.NewCluster(s, n, simulated(grapevine.Config{Configure: func(c *gossip.Config) { c.Resolvers = nil }}))
		ctx, cancel := context.WithTimeout(s.Context(), 5*time.Second)
		defer cancel()
		var wg sync.WaitGroup
		for i := range n {
			node, next := c.App(i), c.App((i+1)%n)
			if got := len(node.Members()); got != 1 {
				s.Fatalf("host %d has %d members before Join, want 1", i, got)
			}
			wg.Go(func() {
				if peer, err := node.Join(ctx, next.Addr()); err != nil || peer.NodeID != next.GetNodeID() {
					s.Errorf("host %d: Join = %v, %v", i, peer, err)
				}
			})
		}
		s.RunFor(10 * time.Second)
		wg.Wait()
		for i := range n {
			if got := len(c.App(i).Members()); got != n {
				s.Errorf("host %d has %d members, want %d", i, got, n)
			}
		}
	})
}

func TestZoneSurvivesSetMeta(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := gossiptest.NewNetwork(nil, nil)
		n := start(t, grapevine.Config{Zone: "west", Transport: net.Listen("a")})
		for _, meta := range []string{"one", "two"} {
			if err := n.SetMeta([]byte(meta)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			m := n.Members()[0]
			if tiers := m.Descriptor().GetLocality().GetTiers(); m.Zone != "west" || string(m.Meta()) != meta || len(tiers) != 1 {
				t.Errorf("after SetMeta(%q): zone %q, metadata %q, tiers %v", meta, m.Zone, m.Meta(), tiers)
			}
		}
	})
}

// TestDialOnlyNeedsNoAddress starts a node with the Listen and Advertise of its hub. The first is in use, and the
// second cannot be advertised, so the node can only start if it ignores both.
func TestDialOnlyNeedsNoAddress(t *testing.T) {
	hub := start(t, grapevine.Config{Name: "hub", Listen: anyPort})
	edge := start(t, grapevine.Config{
		Name: "edge", DialOnly: true, Listen: hub.Addr(), Advertise: "0.0.0.0", Seeds: []string{hub.Addr()},
	})
	if n := len(edge.Members()); n != 2 {
		t.Errorf("the node lists %d members, want 2", n)
	}
	for _, m := range edge.Members() {
		if got, want := m.DialOnly, m.Name == "edge"; got != want {
			t.Errorf("%v: DialOnly = %v, want %v", m, got, want)
		}
	}
}

// withHandler starts two nodes on a network in virtual time, and calls f once the first has begun a call of h on the
// second. The channel receives the result of that call.
func withHandler(t *testing.T, h func(context.Context, *grapevine.Node) error,
	f func(t *testing.T, caller, callee *grapevine.Node, result <-chan error),
) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a, b := network.Listen("a"), network.Listen("b")
		caller := start(t, grapevine.Config{Name: "a", Transport: a})
		callee, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Name: "b", Transport: b, Logger: quiet,
			Configure: nodetest.Seeder(t, nil),
			Resolvers: []resolver.Resolver{resolver.Static(a.Addr())}, WaitReady: true,
			Setup: func(n *grapevine.Node) error {
				return n.Handle("job", func(ctx context.Context, _ calls.Caller, _ []byte) ([]byte, error) {
					return nil, h(ctx, n)
				}, nil)
			}})
		if err != nil {
			t.Fatal(err)
		}
		defer callee.Close()
		result := make(chan error, 1)
		go func() { result <- callJob(caller, callee) }()
		synctest.Wait()
		f(t, caller, callee, result)
	})
}

func callJob(from, to *grapevine.Node) error {
	_, err := from.Call(context.Background(), to.GetNodeID(), "job", nil)
	return err
}

func TestCloseDeliversTheResponseThatItWaitsFor(t *testing.T) {
	slow := func(context.Context, *grapevine.Node) error { time.Sleep(3 * time.Second); return nil }
	withHandler(t, slow, func(t *testing.T, _, callee *grapevine.Node, result <-chan error) {
		if err := errors.Join(callee.Close(), <-result); err != nil {
			t.Error(err)
		}
	})
}

// While a node drains, its handlers can write and make calls, and new requests are safe to repeat.
func TestShutdownLetsHandlersFinish(t *testing.T) {
	slow := func(ctx context.Context, n *grapevine.Node) error {
		time.Sleep(20 * time.Second)
		_, err := n.Call(ctx, gossip.MakeNodeID("a"), "echo", nil)
		return errors.Join(err, n.Put(ctx, "result", []byte("done"), nil))
	}
	withHandler(t, slow, func(t *testing.T, caller, callee *grapevine.Node, result <-chan error) {
		echo := func(context.Context, calls.Caller, []byte) ([]byte, error) { return nil, nil }
		if err := caller.Handle("echo", echo, nil); err != nil {
			t.Fatal(err)
		}
		stopped := make(chan error)
		go func() { stopped <- callee.Shutdown(t.Context()) }()
		time.Sleep(time.Second)
		if err := callJob(caller, callee); !errors.Is(err, calls.ErrDraining) || calls.MayHaveRun(err) {
			t.Errorf("a new call returns %v, want ErrDraining", err)
		}
		if err := callee.CheckReady(); !errors.Is(err, gossip.ErrNotReady) {
			t.Errorf("CheckReady returns %v, want ErrNotReady", err)
		}
		if err := errors.Join(<-stopped, <-result); err != nil {
			t.Error(err)
		}
		if got, err := caller.GetInfo("result"); string(got) != "done" {
			t.Errorf("the handler's write is %q, %v", got, err)
		}
		if err := errors.Join(callee.Shutdown(t.Context()), callee.Stop(t.Context()), callee.Close()); err != nil {
			t.Errorf("stopping again returns %v", err)
		}
	})
}

func TestShutdownWaitsForOwnCalls(t *testing.T) {
	slow := func(context.Context, *grapevine.Node) error { time.Sleep(5 * time.Second); return nil }
	withHandler(t, slow, func(t *testing.T, caller, callee *grapevine.Node, result <-chan error) {
		stopped := make(chan error)
		go func() { stopped <- caller.Shutdown(t.Context()) }()
		time.Sleep(time.Second)
		if err := callJob(caller, callee); !errors.Is(err, gossip.ErrStopped) || calls.MayHaveRun(err) {
			t.Errorf("a new call returns %v, want ErrStopped", err)
		}
		if err := errors.Join(<-stopped, <-result); err != nil {
			t.Error(err)
		}
	})
}

// When its time is up, Shutdown returns, but the node still leaves and hands over its writes.
func TestShutdownTimesOut(t *testing.T) {
	hung := func(ctx context.Context, _ *grapevine.Node) error {
		<-ctx.Done()
		time.Sleep(2 * time.Second)
		return ctx.Err()
	}
	withHandler(t, hung, func(t *testing.T, caller, callee *grapevine.Node, result <-chan error) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if err := callee.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
			t.Errorf("Shutdown returns %v after %v of virtual time", err, time.Since(began))
		}
		<-callee.Done()
		if err := <-result; !errors.Is(err, calls.ErrUnreachable) || !calls.MayHaveRun(err) {
			t.Errorf("the call returns %v, want ErrUnreachable", err)
		}
		if got := caller.Members(); len(got) != 1 {
			t.Errorf("the members are %v", got)
		}
	})
}

func TestSetupFails(t *testing.T) {
	want := errors.New("no database")
	cfg := grapevine.Config{Cluster: "test", Listen: anyPort, Dir: t.TempDir(),
		Setup: func(*grapevine.Node) error { return want }}
	checkFails(t.Context(), t, cfg, want, "Config.Setup")
	cfg.Setup = nil
	start(t, cfg) // the directory has been released
}

func TestWaitReadyRequiresSeeds(t *testing.T) {
	cfg := grapevine.Config{Cluster: "test", Listen: anyPort, WaitReady: true, Seeds: []string{""}}
	checkFails(t.Context(), t, cfg, gossip.ErrConfig, "Config.WaitReady")
}

// The production configuration runs unchanged in a simulation, which must stay reproducible.
func TestRollingRestartInSimulation(t *testing.T) {
	gossiptest.RunSeeds(t, shortrun.Size(1, 3), func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 4, func(h *gossiptest.Host) *draining {
			n, err := grapevine.Start(s.Context(), grapevine.Config{Cluster: "test", Name: h.String(), Host: h, WaitReady: true})
			if err != nil {
				s.Fatal(err)
			}
			return &draining{n}
		})
		for i := range c.Len() {
			if err := errors.Join(c.App(i).AddInfo(fmt.Sprint("k", i), nil, 0), c.Stop(i)); err != nil {
				s.Fatal(err)
			}
			c.Start(i)
			if _, err := c.App(i).GetInfo(fmt.Sprint("k", i)); err != nil {
				s.Fatal(err)
			}
		}
	})
}

// draining is an application that ends with Shutdown.
type draining struct{ *grapevine.Node }

func (d *draining) Run(ctx context.Context) error {
	<-ctx.Done()
	return d.Shutdown(context.WithoutCancel(ctx))
}

// A query must not report a member as missing that has left since the list of members was read.
func TestQuerySkipsAMemberThatHasJustLeft(t *testing.T) {
	done := func(context.Context, *grapevine.Node) error { return nil }
	withHandler(t, done, func(t *testing.T, caller, callee *grapevine.Node, _ <-chan error) {
		job := calls.NewMethod("job", gossip.Bytes(), gossip.Bytes(), nil)
		q := job.Query(t.Context(), caller, nil, &calls.QueryOptions{Filter: func(m grapevine.Member) bool {
			return m.Name == "b" && callee.Shutdown(t.Context()) == nil
		}})
		if err := q.Wait(); err != nil || calls.For(caller.Gossip).Stats().Failed != 1 {
			t.Errorf("the query returns %v after %+v", err, calls.For(caller.Gossip).Stats())
		}
	})
}

// Shutdown needs no timer, so it works in a test whose clock stands still.
func TestShutdownWithManualClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, manual := gossiptest.NewNetwork(nil, nil), gossiptest.NewClock(time.Now())
		var nodes []*grapevine.Node
		var seeds []resolver.Resolver
		for range 3 {
			tr := network.Listen("")
			nodes = append(nodes, start(t, grapevine.Config{Transport: tr, Clock: manual, Resolvers: seeds}))
			seeds = append(seeds, resolver.Static(tr.Addr()))
			gossiptest.Advance(t, manual, 5*time.Second)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for i, n := range nodes {
			synctest.Wait()
			if len(n.Members()) != 3-i {
				t.Errorf("node %d lists %v", i, n.Members())
			}
			if err := n.Shutdown(ctx); err != nil {
				t.Errorf("node %d: %v", i, err)
			}
		}
	})
}

func TestStoppingWithCountsThatDoNotFit(t *testing.T) {
	for _, tt := range []struct {
		name string
		stop func(*grapevine.Node, context.Context) error
		want error
	}{
		{name: "Shutdown", stop: (*grapevine.Node).Shutdown, want: gossip.ErrLimit},
		{name: "Stop", stop: (*grapevine.Node).Stop, want: gossip.ErrLimit},
		{name: "Close", stop: func(n *grapevine.Node, _ context.Context) error { return n.Close() }, want: gossip.ErrLimit},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Name: "a", Logger: quiet,
				Transport: gossiptest.NewNetwork(nil, nil).Listen("a"),
				Configure: func(cfg *gossip.Config) { cfg.Seed, cfg.Limits.WriterBytes = 1, 10_000 }})
			if err != nil {
				t.Fatal(err)
			}
			for i := range 100 {
				c, _ := counter.New(n.Gossip, fmt.Sprint("hits:", i)) // the name is valid
				c.Add(1)
			}
			if err := tt.stop(n, t.Context()); !errors.Is(err, tt.want) {
				t.Errorf("%s() = %v, want %v", tt.name, err, tt.want)
			}
			select {
			case <-n.Done():
			default:
				t.Errorf("the node still runs after %s", tt.name)
			}
		})
	}
}

// TestEmbeddedNextToAnotherType checks that the methods that a Node gets from its Gossip still yield to those of a type
// that a program embeds next to the Node. It would not compile if Node declared them itself.
func TestEmbeddedNextToAnotherType(t *testing.T) {
	both := struct {
		*grapevine.Node
		gossip.Replica
		context.Context
	}{Context: t.Context()}
	var _ gossip.Replica = both
	if both.Done() != t.Context().Done() {
		t.Error("Done() is not the context's")
	}
}

// A member that restarts is called before it has the cluster's entries. Its handler must not answer from an empty replica.
func TestHandlerWaitsUntilReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		old := gossiptest.StartNode(t, network, grapevine.Config{Name: "old"})
		nodetest.Must(t, old.Put(t.Context(), "flag:pay", []byte("on"), nil))
		network.SetLatency(100 * time.Millisecond)

		answers := make(chan string, 2)
		gossiptest.StartNode(t, network, grapevine.Config{Name: "new", Setup: func(n *grapevine.Node) error {
			ask := func() {
				value, err := n.Call(t.Context(), n.GetNodeID(), "read", nil)
				answers <- fmt.Sprintf("%s %v", value, err)
			}
			time.AfterFunc(time.Millisecond, ask)
			n.RegisterCallback("^flag:", func(string, []byte) { ask() }) // Start waits for this callback, so the handler must not
			return n.Handle("read", func(context.Context, calls.Caller, []byte) ([]byte, error) { return n.GetInfo("flag:pay") }, nil)
		}})
		for range cap(answers) {
			if got, want := <-answers, "on <nil>"; got != want {
				t.Errorf("Call() = %s, want %s", got, want)
			}
		}
	})
}

// A node that does not become ready must not leave its callers in doubt, so that they can turn to another member.
func TestCallToWaitingNodeHasNotRun(t *testing.T) {
	for _, isStopped := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			network := gossiptest.NewNetwork(nil, nil)
			starting, cancel := context.WithCancel(t.Context())
			defer cancel()
			nodes := make(chan *grapevine.Node, 2)
			for _, name := range []string{"a", "b"} {
				go grapevine.Start(starting, grapevine.Config{
					Name: name, Cluster: "demo", Transport: network.Listen(name), Logger: slog.New(slog.DiscardHandler),
					Seeds: []string{"mem:a", "mem:b", "mem:absent"}, WaitReady: true,
					Setup: func(n *grapevine.Node) error {
						nodes <- n
						return n.Handle("read", func(context.Context, calls.Caller, []byte) ([]byte, error) {
							t.Error("the handler has run on a node that is not ready")
							return nil, nil
						}, nil)
					},
				})
			}
			caller, callee := <-nodes, <-nodes
			time.Sleep(10 * time.Second)
			if isStopped {
				time.AfterFunc(time.Second, func() { callee.Close() })
			}
			ctx, cancelCall := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancelCall()
			if _, err := caller.Call(ctx, callee.GetNodeID(), "read", nil); !errors.Is(err, calls.ErrDraining) {
				t.Errorf("Call() = %v, want ErrDraining", err)
			}
			cancel()
			time.Sleep(time.Minute)
		})
	}
}

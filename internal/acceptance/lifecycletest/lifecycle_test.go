package lifecycletest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// TestD28RunOnce checks that a node can run only once, and that Run closes the Transport and returns nil when the
// application stops the node.
func TestD28RunOnce(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		g, stop := startStop(t, cfg)
		pass(time.Second)
		if err := g.Run(t.Context()); !errors.Is(err, gossip.ErrAlreadyRun) {
			t.Errorf("second Run = %v, want ErrAlreadyRun", err)
		}
		if nodetest.IsClosed(g.Done()) {
			t.Error("Done is closed while the node runs")
		}
		for range 2 {
			mustStop(t, stop)
		}
		if err := g.Run(t.Context()); !errors.Is(err, gossip.ErrAlreadyRun) {
			t.Errorf("Run after stop = %v, want ErrAlreadyRun", err)
		}
		if _, err := cfg.Transport.Accept(); !errors.Is(err, transport.ErrClosed) {
			t.Errorf("after Run, Accept = %v, want ErrClosed", err)
		}
	})
}

func TestRunWithEndedContext(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		g := nodetest.New(t, cfg)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		mustAdd(t, g, "k", "v")
		if err := g.Run(ctx); err != nil {
			t.Errorf("Run = %v, want nil", err)
		}
		if _, err := cfg.Transport.Accept(); !errors.Is(err, transport.ErrClosed) {
			t.Errorf("after Run, Accept = %v, want ErrClosed", err)
		}
	})
}

func TestMethodsAfterStop(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, stop := startStop(t, config(net, 1))
		pass(time.Second)
		mustAdd(t, g, "k", "v")
		mustStop(t, stop)
		_, registerErr := g.RegisterCallback("", func(string, []byte) {})
		_, leaveErr := g.Leave(t.Context())
		for name, err := range map[string]error{
			"AddInfo":           g.AddInfo("k", nil, 0),
			"Delete":            g.Delete(t.Context(), "k", nodetest.NoWait),
			"SetNodeDescriptor": g.SetNodeDescriptor(nodetest.Descriptor(1, "n1")),
			"SetResolvers":      g.SetResolvers(nil),
			"RegisterCallback":  registerErr,
			"Leave":             leaveErr,
		} {
			if !errors.Is(err, gossip.ErrStopped) {
				t.Errorf("after stop, %s = %v, want ErrStopped", name, err)
			}
		}
		if s := g.Status(); hook.Of(g).IsConnected() || len(s.Links) > 0 {
			t.Errorf("after stop, Status = %+v", s)
		}
		lost := g.Stats().CommandsDropped
		if _, err := g.GetInfo("k"); (err == nil) != (lost == 0) {
			t.Errorf("GetInfo of an entry added before stop: %v, with %d dropped commands", err,
				lost)
		}
	})
}

// TestD17ShutdownIsBounded stops a node while a callback and every kind of plugin are blocked. Stopping must time
// out with an error that names them.
func TestD17ShutdownIsBounded(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		free := make(chan struct{})
		hang := func() { <-free }
		cfg := config(net, 1)
		cfg.Resolvers = []resolver.Resolver{
			resolver.Static(transport.MakeAddr("mem", "nobody")),
			resolver.Func(func(context.Context) ([]transport.Addr, error) {
				hang()
				return nil, nil
			}),
		}
		cfg.Transport = &gossipfake.Transport{Base: cfg.Transport,
			DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
				hang()
				return nil, errors.New("too late")
			}}
		const putsOfStart = 3 // the two copies of the closed index, and the incarnation
		var memory storage.Memory
		var puts atomic.Int64
		cfg.Store = &gossipfake.Store{Base: &memory, PutFunc: func(ctx context.Context, key string, value []byte) error {
			if puts.Add(1) > putsOfStart {
				hang()
			}
			return memory.Put(ctx, key, value)
		}}
		cfg.Observer = &gossip.Observer{InfoRefused: func(string, error) { hang() }}
		g, err := gossip.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		nodetest.Register(t, g, "^k", func(string, []byte) { hang() })
		mustAdd(t, g, "k", "v")
		stop := g.Start(t.Context())
		pass(time.Second)
		before := time.Now()
		err = stop()
		if took := time.Since(before); took != 5*time.Second {
			t.Errorf("stop took %v, want 5s", took)
		}
		if err == nil {
			t.Fatal("stop = nil, want an error")
		}
		for _, want := range []string{`callback "^k"`, "dial nobody", "resolver 1"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("stop = %v, want it to name %s", err, want)
			}
		}
		close(free)
	})
}

// TestRunReturnsIfTransportCloseHangs blocks Transport.Close past the shutdown timeout. Run must return an error
// that names the blocked call.
func TestRunReturnsIfTransportCloseHangs(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		good := cfg.Transport
		cfg.Transport = &gossipfake.Transport{Base: good, CloseFunc: func() error {
			good.Close()
			time.Sleep(time.Minute)
			return errors.New("file is stuck")
		}}
		_, stop := startStop(t, cfg)
		pass(time.Second)
		if err := stop(); err == nil || !strings.Contains(err.Error(), "close the transport") {
			t.Errorf("stop = %v, want an error that names the hanging goroutine", err)
		}
		pass(time.Minute)
	})
}

// TestStopWaitsForCallback stops a node during a callback. Stopping must wait for that call, and no further call
// may start.
func TestStopWaitsForCallback(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		var c nodetest.Calls
		nodetest.Register(t, g, "^k", func(key string, content []byte) {
			time.Sleep(time.Second)
			c.Add(key, content)
		})
		mustAdd(t, g, "k1", "v")
		mustAdd(t, g, "k2", "v")
		stop := g.Start(t.Context())
		pass(time.Millisecond)
		before := time.Now()
		mustStop(t, stop)
		if took := time.Since(before); took != time.Second-time.Millisecond {
			t.Errorf("stop took %v, want until the end of the call", took)
		}
		c.Want(t, "k1=v")
	})
}

// TestPanicAfterStopIsCounted makes a callback panic after the node has stopped logging. The panic must still be
// counted.
func TestPanicAfterStopIsCounted(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		nodetest.Register(t, g, "^k", func(string, []byte) {
			time.Sleep(time.Second)
			panic("too late")
		})
		mustAdd(t, g, "k", "v")
		stop := g.Start(t.Context())
		pass(time.Millisecond)
		mustStop(t, stop)
		if s := g.Stats(); s.CallbackPanics != 1 || s.EventsDropped != 1 {
			t.Errorf("Stats counts %d panics and %d events dropped, want 1 each", s.CallbackPanics,
				s.EventsDropped)
		}
	})
}

func TestConnectedAndSentinel(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		keeper := config(net, 1)
		keeper.KeepSentinel = true
		b := start(t, config(net, 2))
		pass(time.Second)
		if nodetest.IsClosed(b.Connected()) {
			t.Error("Connected is closed before there is a cluster ID")
		}
		if s := b.Status(); hook.Of(b).IsConnected() || !s.Partitioned || s.NodeID != 2 || s.Incarnation == 0 {
			t.Errorf("alone with resolvers: Status = %+v", s)
		}
		a, stop := startStop(t, keeper)
		pass(10 * time.Second)
		if !nodetest.IsClosed(a.Connected()) || !nodetest.IsClosed(b.Connected()) {
			t.Error("Connected is open although there is a cluster ID")
		}
		wantInfo(t, b, gossip.KeySentinel, "test")
		if s := b.Status(); !hook.Of(b).IsConnected() || s.Partitioned || len(s.Links) != 1 ||
			s.Links[0].Peer.NodeID != 1 || !s.Links[0].Admitted {
			t.Errorf("linked: Status = %+v", s)
		}
		c := start(t, config(net, 3))
		pass(time.Minute) // node 1 keeps refreshing the sentinel
		if s := c.Status(); !hook.Of(c).IsConnected() {
			t.Errorf("with the keeper: Status = %+v", s)
		}
		mustStop(t, stop)
		pass(time.Minute)
		for _, g := range []*gossip.Gossip{b, c} {
			if s := g.Status(); hook.Of(g).IsConnected() || !s.Partitioned || len(s.Links) != 1 {
				t.Errorf("without the keeper: Status = %+v", s)
			}
			if !nodetest.IsClosed(g.Connected()) {
				t.Error("Connected is open again")
			}
		}
	})
}

func TestLeave(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b, c := start(t, config(net, 1)), start(t, config(net, 2)), start(t, config(net, 3))
		pass(time.Second)
		if !hook.Of(a).IsConnected() {
			t.Error("node 1 is not ready")
		}
		peers, err := a.Leave(t.Context())
		if err != nil || peers != 2 {
			t.Errorf("Leave = %d, %v, want 2 peers", peers, err)
		}
		// Node 1 has no resolvers, so it must not consider itself partitioned.
		if s := a.Status(); hook.Of(a).IsConnected() || s.Partitioned {
			t.Errorf("after Leave, Status is %+v, want one that is neither ready nor partitioned",
				s)
		}
		pass(100 * time.Millisecond)
		for _, g := range []*gossip.Gossip{a, b, c} {
			if _, err := g.GetNodeDescriptor(1); !errors.Is(err, gossip.ErrNotFound) {
				t.Errorf("node %d: GetNodeDescriptor of the node that left = %v, want ErrNotFound",
					g.GetNodeID(), err)
			}
		}
		if err := a.AddInfo("k", nil, 0); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("AddInfo after Leave = %v, want ErrStopped", err)
		}
		wantInfo(t, a, "k", "")
	})
}

func TestLeaveWaitsNoLongerThanItsContext(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := g.Leave(ctx); !errors.Is(err, context.DeadlineExceeded) { // before Run
			t.Errorf("Leave = %v, want DeadlineExceeded", err)
		}
	})
}

func TestStopEndsLeave(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		g := nodetest.New(t, cfg)
		start(t, config(net, 2))
		stop := g.Start(t.Context())
		pass(time.Second)
		net.Partition([]transport.Addr{cfg.Transport.Addr()}) // so that no peer confirms
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := g.Leave(t.Context()); !errors.Is(err, gossip.ErrStopped) {
				t.Errorf("Leave = %v, want ErrStopped", err)
			}
		})
		pass(100 * time.Millisecond)
		mustStop(t, stop)
		wg.Wait()
	})
}

func TestSetResolvers(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a := config(net, 1)
		a.Resolvers = nil
		cfg := config(net, 2)
		cfg.Resolvers = nil
		g, h := start(t, a), start(t, cfg)
		pass(10 * time.Second)
		if s := h.Status(); !hook.Of(h).IsConnected() || s.Partitioned || len(s.Links) > 0 {
			t.Errorf("without resolvers: Status = %+v", s)
		}
		if err := h.SetResolvers([]resolver.Resolver{nil}); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("SetResolvers of nil = %v, want ErrConfig", err)
		}
		err := h.SetResolvers([]resolver.Resolver{resolver.Static(a.Transport.Addr())})
		if err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		if got := h.Outgoing(); !slices.Equal(got, []gossip.NodeID{1}) {
			t.Errorf("Outgoing = %v, want node 1", got)
		}
		if got := g.Incoming(); !slices.Equal(got, []gossip.NodeID{2}) {
			t.Errorf("Incoming = %v, want node 2", got)
		}
	})
}

// TestResolversSetBeforeStart calls SetResolvers between New and Start, with a clock that advances on every
// reading, as a real clock does. The node must not report that it has caught up before it has the cluster's
// entries.
func TestResolversSetBeforeStart(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a := config(net, 1)
		first := start(t, a)
		if err := first.AddInfo("k", []byte("v"), 0); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		cfg := config(net, 2)
		cfg.Resolvers, cfg.Clock = nil, &tickingClock{Clock: clock.System()}
		g := nodetest.New(t, cfg)
		if err := g.SetResolvers([]resolver.Resolver{resolver.Static(a.Transport.Addr())}); err != nil {
			t.Fatal(err)
		}
		defer g.Start(t.Context())()
		if err := hook.Of(g).WaitCaughtUp(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := g.GetInfo("k"); err != nil {
			t.Errorf("the node has caught up without an entry of its network: %v", err)
		}
	})
}

// tickingClock is a clock that returns a later time on each call to Now.
type tickingClock struct {
	clock.Clock
	calls atomic.Int64
}

func (c *tickingClock) Now() time.Time { return c.Clock.Now().Add(time.Duration(c.calls.Add(1))) }

func TestRunEndsIfTransportCannotAccept(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		g := nodetest.New(t, cfg)
		stop := g.Start(context.Background())
		pass(time.Second)
		cfg.Transport.Close()
		<-g.Done() // closed although the test has not called stop
		if err := g.AddInfo("k", nil, 0); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("AddInfo = %v, want ErrStopped", err)
		}
		if err := stop(); !errors.Is(err, transport.ErrClosed) {
			t.Errorf("Run = %v, want ErrClosed", err)
		}
	})
}

package gossip_test

import (
	"runtime"
	"testing"
	"weak"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestUnregister(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		var c, other nodetest.Calls
		unregister := nodetest.Register(t, g, "^k", c.Add)
		nodetest.Register(t, g, "^k", other.Add)
		mustAdd(t, g, "k", "1")
		c.Want(t, "k=1")
		unregister()
		unregister()
		mustAdd(t, g, "k", "2")
		c.Want(t)
		other.Want(t, "k=1", "k=2")
	})
}

// TestUnregisterBeforeRun unregisters callbacks with every form of pattern before the node has processed the
// registrations. None may be called.
func TestUnregisterBeforeRun(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		var c, other nodetest.Calls
		for _, pattern := range []string{"^k$", "^k", "k$", "k", "[k]"} {
			nodetest.Register(t, g, pattern, c.Add)()
		}
		nodetest.Register(t, g, "^k$", other.Add)
		mustAdd(t, g, "k", "v")
		stop := g.Start(t.Context())
		other.Want(t, "k=v")
		c.Want(t)
		mustStop(t, stop)
	})
}

func TestUnregisterDuringCall(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		mustAdd(t, g, "k1", "v")
		mustAdd(t, g, "k2", "v")
		pass(0)
		var c nodetest.Calls
		var unregister func()
		free := make(chan struct{})
		unregister = nodetest.Register(t, g, "^k", func(key string, content []byte) {
			c.Add(key, content)
			<-free
			unregister() // within the call
		})
		c.Want(t, "k1=v")
		unregister() // outside the call: does not wait for it
		close(free)
		c.Want(t)
	})
}

// TestUnregisteredCallbackIsFreed unregisters callbacks with every form of pattern. The node keeps
// no reference to them.
func TestUnregisteredCallbackIsFreed(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		sync := func() {
			if err := g.Sync(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		var held []weak.Pointer[[1024]byte]
		var unregisters []func()
		for _, pattern := range []string{"^k$", "^k", "k$", "[k]", ""} {
			data := new([1024]byte)
			held = append(held, weak.Make(data))
			unregisters = append(unregisters, nodetest.Register(t, g, pattern, func(string, []byte) {
				data[0]++
			}))
		}
		data := new([1024]byte)
		held = append(held, weak.Make(data))
		unregisters = append(unregisters, registerZones(t, g, func(*gossip.SystemConfig) {
			data[0]++
		}))
		mustAdd(t, g, "k", "v")
		mustConfigure(t, g, "eu")
		sync()
		runtime.GC()
		for i, p := range held {
			if p.Value() == nil {
				t.Errorf("callback %d was freed before it was unregistered", i)
			}
			unregisters[i]()
		}
		for range 3 { // overwrite stale references in reused buffers
			mustAdd(t, g, "other", "v")
			sync()
		}
		runtime.GC()
		for i, p := range held {
			if p.Value() != nil {
				t.Errorf("callback %d was not freed after it was unregistered", i)
			}
		}
	})
}

package statetest_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// A state is a situation in which an application may call a node.
type state struct {
	name string

	// enter brings the running node of c into the state, and causes a call of c.act. If it is nil, Config.Setup calls c.act.
	enter func(ctx context.Context, c *cell)
}

var states = []state{
	{name: "setup"},
	{name: "running", enter: func(_ context.Context, c *cell) {
		c.act()
	}},
	{name: "callback", enter: func(ctx context.Context, c *cell) {
		c.node.Put(ctx, "act", nil, nil)
	}},
	{name: "handler", enter: func(ctx context.Context, c *cell) {
		c.other.Call(ctx, c.node.GetNodeID(), "act", nil)
	}},
	{name: "draining", enter: func(ctx context.Context, c *cell) {
		go c.other.Call(ctx, c.node.GetNodeID(), "block", nil)
		nodetest.Pass(100 * time.Millisecond)
		go c.node.Shutdown(ctx)
		nodetest.Pass(100 * time.Millisecond)
		c.act()
	}},
	{name: "left", enter: func(ctx context.Context, c *cell) {
		c.node.Leave(ctx)
		c.act()
	}},
	{name: "stopped", enter: func(ctx context.Context, c *cell) {
		c.node.Stop(ctx)
		c.act()
	}},
	{name: "failed", enter: func(_ context.Context, c *cell) {
		c.network.Crash(transport.MakeAddr("mem", "subject"))
		<-c.node.Done()
		c.act()
	}},
}

// An argumentKind says which arguments a call gets.
type argumentKind string

const (
	valid    argumentKind = "valid"    // plausible values, and a context with a deadline
	zero     argumentKind = "zero"     // zero values, and a context with a deadline
	canceled argumentKind = "canceled" // plausible values, and a context that is canceled
)

var argumentKinds = []argumentKind{valid, zero, canceled}

// TestEveryMethodInEveryState calls each method twice, in each state and with each kind of arguments. The default sample
// includes every method too, but only in some combinations. That of -short includes a quarter of the methods.
func TestEveryMethodInEveryState(t *testing.T) {
	stride := 5
	switch {
	case os.Getenv("GRAPEVINE_FULL") == "1":
		stride = 1
	case testing.Short():
		stride = 4*len(states)*len(argumentKinds) + 1
	}

	var methods []method
	runCell(t, states[0], func(_ *testing.T, s *subject) { methods = s.methods() })
	cells := 0
	for i, m := range methods {
		position := i * (len(states)*len(argumentKinds) + 2) // shifts the sampled combinations from one method to the next
		for _, st := range states {
			for _, kind := range argumentKinds {
				position++
				if position%stride != 0 {
					continue
				}
				cells++
				t.Run(fmt.Sprint(m, "/", st.name, "/", kind), func(t *testing.T) {
					runCell(t, st, func(t *testing.T, s *subject) {
						callOnce(t, s, m, kind)
						callOnce(t, s, m, kind)
					})
				})
			}
		}
	}
	t.Logf("%d methods, %d cells", len(methods), cells)
}

func callOnce(t *testing.T, s *subject, m method, kind argumentKind) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	if kind == canceled {
		cancel()
	}
	if err := s.call(ctx, m, kind == zero); err != nil {
		t.Error(err)
	}
}

// A cell is a subject and its peer, on which one cell of the table runs.
type cell struct {
	*subject
	other   *grapevine.Node
	network *gossiptest.Network

	act     func()        // performs the calls under test; only its first call has an effect
	release chan struct{} // closed to end the handler of the method "block"
}

// runCell calls action once, on the goroutine from which an application would call a node in the given state.
func runCell(t *testing.T, st state, action func(*testing.T, *subject)) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		ctx := context.Background() // no deadline may hide a hang
		cfg := config(network, "peer", new(storage.Memory), 1)
		cfg.Setup = func(n *grapevine.Node) error { return n.Handle(commonKey, echo, nil) }
		other, err := grapevine.Start(ctx, cfg)
		nodetest.Must(t, err)
		defer closeNode(t, other)

		c := &cell{other: other, network: network, release: make(chan struct{})}
		var hasActed atomic.Bool
		acted := make(chan struct{})
		c.act = func() {
			if !hasActed.Swap(true) {
				defer close(acted)
				action(t, c.subject)
			}
		}

		cfg = config(network, "subject", new(storage.Memory), 2)
		cfg.Setup = func(n *grapevine.Node) error {
			if err := c.setUp(n); err != nil {
				t.Error(err)
				return err
			}
			if st.enter == nil {
				c.act()
			}
			return nil
		}
		hasReturned := finish(t, "Start", func() {
			// A call in Setup may stop or start the node, and Start then rightly fails.
			if _, err := grapevine.Start(ctx, cfg); err != nil && st.enter != nil {
				t.Errorf("Start: %v", err)
			}
		})
		if !hasReturned || t.Failed() {
			return
		}
		defer closeNode(t, c.node)
		defer close(c.release)

		if st.enter != nil {
			// Give the node something to withdraw and to persist.
			nodetest.Must(t, c.call(ctx, method{"Roster", "Enter"}, false))
			nodetest.Must(t, c.call(ctx, method{"Key", "Put"}, false))
			go st.enter(ctx, c)
		}
		await(t, "the method", acted)
	})
}

// setUp makes n the subject of c, and registers the callback and the handlers that the states need.
func (c *cell) setUp(n *grapevine.Node) (err error) {
	if c.subject, err = newSubject(n, "peer"); err != nil {
		return err
	}
	act := func(context.Context, calls.Caller, []byte) ([]byte, error) {
		c.act()
		return nil, nil
	}
	block := func(context.Context, calls.Caller, []byte) ([]byte, error) {
		<-c.release
		return nil, nil
	}
	_, err = n.RegisterCallback("^act$", func(string, []byte) { c.act() })
	return errors.Join(err, n.Handle("act", act, nil), n.Handle("block", block, nil))
}

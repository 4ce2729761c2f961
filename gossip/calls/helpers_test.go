package calls_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

var (
	text = gossip.JSON[string]()

	echo = calls.NewMethod("echo", text, text, nil) // returns its request
	wait = calls.NewMethod("wait", text, text, nil) // returns when its context is done
)

// A node is a simulated node that handles the methods echo and wait.
type node struct {
	*gossip.Gossip
	*calls.Endpoint
	ended chan error // receives the cause of the context of each call of wait, if there is room
}

func (n *node) Run(ctx context.Context) error {
	if err := n.Gossip.Run(ctx); !errors.Is(err, gossip.ErrBarred) {
		return err
	}
	<-ctx.Done()
	return nil
}

func (n *node) Stats() calls.Stats { return n.Endpoint.Stats() }

// newCluster starts size nodes, and waits until they know each other. Host i has the node ID i+1.
func newCluster(s *gossiptest.Sim, size int, configure func(host int, cfg *gossip.Config)) *gossiptest.Cluster[*node] {
	c := gossiptest.NewCluster(s, size, func(h *gossiptest.Host) *node {
		cfg := nodetest.ConfigWithStore(h)
		cfg.Name = h.String()
		if configure != nil {
			configure(h.Index(), &cfg)
		}
		g := nodetest.New(s, cfg)
		n := &node{g, calls.For(g), make(chan error, 1)}
		must(s, echo.Handle(n, func(_ context.Context, _ calls.Caller, req string) (string, error) { return req, nil }))
		must(s, wait.Handle(n, func(ctx context.Context, _ calls.Caller, _ string) (string, error) {
			<-ctx.Done()
			select {
			case n.ended <- context.Cause(ctx):
			default:
			}
			return "", ctx.Err()
		}))
		return n
	})
	s.Eventually(time.Minute, "all nodes know each other", func() error {
		for i := range size {
			if got := len(c.App(i).Members()); got != size {
				return fmt.Errorf("host %d has %d members", i, got)
			}
		}
		return nil
	})
	return c
}

// simulate runs body with one seed. Without -short, the kit runs it twice, and checks that the runs are the same.
func simulate(t *testing.T, body func(s *gossiptest.Sim)) { gossiptest.RunSeeds(t, 1, body) }

var must = nodetest.Must

// wantError checks that err is a *calls.Error with the given cause and verdict.
func wantError(s interface {
	Helper()
	Errorf(string, ...any)
}, err, cause error, mayHaveRun bool) {
	s.Helper()
	if e, ok := errors.AsType[*calls.Error](err); !ok || !errors.Is(err, cause) || e.MayHaveRun != mayHaveRun ||
		calls.MayHaveRun(err) != mayHaveRun {
		s.Errorf("error = %v, want a *calls.Error that wraps %q, with MayHaveRun %t", err, cause, mayHaveRun)
	}
}

// begin starts a call of wait, and gives it time to reach its handler. The channel receives the call's error.
func begin(ctx context.Context, s *gossiptest.Sim, from *node, to gossip.NodeID) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := wait.Call(ctx, from, to, "")
		result <- err
	}()
	s.RunFor(200 * time.Millisecond)
	return result
}

// received returns the value that is waiting in c, or an error that says that there is none.
func received(c <-chan error) error {
	select {
	case err := <-c:
		return err
	default:
		return errPending
	}
}

var errPending = errors.New("still in progress")

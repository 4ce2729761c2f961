package statetest_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
)

const (
	// patience is the virtual time after which a call counts as hung. It exceeds the deadlines of the calls' contexts,
	// together with the node's timeouts for a shutdown.
	patience = 30 * time.Second

	// afterglow is how long a goroutine may outlive its node, as one that is waiting for a timeout does.
	afterglow = 10 * time.Second
)

// bubble runs f in virtual time. It fails the test if a goroutine remains afterward, so f must close its nodes.
//
// This harness is not gossiptest.Run, because a simulation runs one goroutine at a time, and would hide the races that these tests look
// for. Nor does it use gossiptest.StartNode, because nodes start concurrently here, and a call in Setup may rightly make a start fail.
func bubble(t *testing.T, f func(t *testing.T, network *gossiptest.Network)) {
	synctest.Test(t, func(t *testing.T) {
		existed := make(map[string]bool)
		for _, stack := range goroutines.All() {
			existed[goroutines.IDOf(stack)] = true
		}

		f(t, gossiptest.NewNetwork(nil, nil))
		nodetest.Pass(afterglow)

		all := goroutines.All()
		var leaked []string
		for _, stack := range all {
			if !existed[goroutines.IDOf(stack)] && goroutines.Bubble(stack) == goroutines.Bubble(all[0]) {
				leaked = append(leaked, stack)
			}
		}
		if len(leaked) > 0 {
			t.Errorf("%d goroutines remain after the nodes have stopped:\n%s", len(leaked), strings.Join(leaked, "\n\n"))
		}
	})
}

// config returns the configuration of a node that listens on network at its name.
func config(network *gossiptest.Network, name string, store storage.Store, seed uint64) grapevine.Config {
	return grapevine.Config{
		Cluster:   "test",
		Name:      name,
		Transport: network.Listen(name),
		Resolvers: []resolver.Resolver{network.Resolver()},
		Store:     store,
		Persist:   []string{prefix},
		Logger:    slog.New(slog.DiscardHandler),
		Configure: func(c *gossip.Config) { c.Seed = seed },
	}
}

func echo(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) { return request, nil }

// await fails the test unless done is closed in time. It reports whether done was closed.
func await(t *testing.T, what string, done <-chan struct{}) bool {
	t.Helper()
	select {
	case <-done:
		return true
	case <-time.After(patience):
		t.Errorf("%s has not returned after %v", what, patience)
		return false
	}
}

// finish runs f on another goroutine, and fails the test unless f returns in time. It reports whether f has returned.
func finish(t *testing.T, what string, f func()) bool {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	return await(t, what, done)
}

// closeNode closes n, which may have stopped or failed already.
func closeNode(t *testing.T, n *grapevine.Node) {
	t.Helper()
	finish(t, "Close", func() { n.Close() })
}

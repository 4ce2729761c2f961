package persisttest

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

func TestStoreRemembersIncarnation(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := new(storage.Memory)
		var last uint64
		for range 3 {
			cfg := config(net, 1)
			cfg.Store = store
			// Freeze the clock, so that only the Store can distinguish the runs.
			cfg.Clock = nodetest.FrozenClock{At: time.Unix(1, 0)}
			g, stop := startStop(t, cfg)
			synctest.Wait()
			got := g.Status().Incarnation
			if got <= last {
				t.Errorf("incarnation %d after %d", got, last)
			}
			last = got
			mustStop(t, stop)
		}
	})
}

// TestStoredIncarnationIsRead starts a node with a frozen incarnation and a clock that is
// behind it. The new incarnation must be slightly higher.
func TestStoredIncarnationIsRead(t *testing.T) {
	record, err := os.ReadFile("testdata/released-incarnation")
	if err != nil {
		t.Fatal(err)
	}
	last, err := strconv.ParseUint(string(record), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := new(storage.Memory)
		if err := store.Put(t.Context(), "gossip.incarnation", record); err != nil {
			t.Fatal(err)
		}
		cfg := config(net, 1)
		cfg.Store = store
		cfg.Clock = nodetest.FrozenClock{At: time.Unix(1, 0)}
		g := start(t, cfg)
		synctest.Wait()
		if got := g.Status().Incarnation; got <= last || got > last+1<<20 {
			t.Errorf("Incarnation = %d, want one soon after %d", got, last)
		}
	})
}

// TestNodeLeavesOtherKeysAlone enables every feature that uses the Store. The node must touch only keys that start
// with "gossip.", because all others belong to the application.
func TestNodeLeavesOtherKeysAlone(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		base := new(storage.Memory)
		var mu sync.Mutex // guards used
		used := make(map[string]bool)
		use := func(key string) {
			mu.Lock()
			defer mu.Unlock()
			used[key] = true
		}
		start(t, config(net, 1))
		cfg := config(net, 0)
		cfg.KeepNodeID, cfg.KeepInfos = true, []string{""}
		cfg.Store = &gossipfake.Store{
			Base:       base,
			GetFunc:    func(ctx context.Context, key string) ([]byte, error) { use(key); return base.Get(ctx, key) },
			PutFunc:    func(ctx context.Context, key string, v []byte) error { use(key); return base.Put(ctx, key, v) },
			ListFunc:   func(ctx context.Context, prefix string) ([]string, error) { use(prefix); return base.List(ctx, prefix) },
			DeleteFunc: func(ctx context.Context, key string) error { use(key); return base.Delete(ctx, key) },
		}
		for range 2 {
			g, stop := nodetest.Run(t, cfg)
			mustAdd(t, g, "k", "v")
			pass(10 * time.Second)
			stop()
			cfg.Transport = net.Listen("again")
		}
		for key := range used {
			if !strings.HasPrefix(key, "gossip.") {
				t.Errorf("the node uses key %q", key)
			}
		}
		for _, prefix := range []string{selfPrefix, segmentPrefix, "gossip.peers"} {
			if len(storedValues(t, base, prefix)) == 0 {
				t.Errorf("the node has no key that begins with %q", prefix)
			}
		}
	})
}

func TestRunFailsIfStoreCannotBeRead(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		broken := errors.New("disk on fire")
		for _, tt := range []struct {
			name  string
			store storage.Store
			want  error
		}{
			{name: "error", store: &gossipfake.Store{GetFunc: func(context.Context, string) ([]byte, error) {
				return nil, broken
			}}, want: broken},
			{name: "panic", store: &gossipfake.Store{GetFunc: func(context.Context, string) ([]byte, error) { panic("no disk") }}},
		} {
			cfg := config(net, 1)
			cfg.Store = tt.store
			g, err := gossip.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			err = g.Run(t.Context())
			if err == nil || tt.want != nil && !errors.Is(err, tt.want) {
				t.Errorf("%s: Run = %v, want an error that wraps %v", tt.name, err, tt.want)
			}
		}
	})
}

// TestStopBeforeStoreAnswersDropsCommands stops a node before its Store has responded. The pending writes must be
// dropped and counted.
func TestStopBeforeStoreAnswersDropsCommands(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Store = &gossipfake.Store{GetFunc: func(context.Context, string) ([]byte, error) {
			time.Sleep(3 * time.Second)
			return nil, storage.ErrNotFound
		}}
		g := nodetest.New(t, cfg)
		var c nodetest.Calls
		nodetest.Register(t, g, "", c.Add)
		mustAdd(t, g, "k1", "v")
		stop := g.Start(t.Context())
		pass(10 * time.Millisecond)
		mustAdd(t, g, "k2", "v")
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := g.Leave(t.Context()); !errors.Is(err, gossip.ErrStopped) {
				t.Errorf("Leave = %v, want ErrStopped", err)
			}
		})
		pass(10 * time.Millisecond)
		nodetest.StopUnconfirmed(t, stop)
		wg.Wait()
		if got := g.Stats().CommandsDropped; got != 2 {
			t.Errorf("Stats counts %d dropped commands, want 2", got)
		}
		for _, key := range []string{"k1", "k2"} {
			wantInfo(t, g, key, "")
		}
		c.Want(t)
	})
}

// TestNodeJoinsOnlyOnceStoreWorks uses a Store whose first writes fail. The node must send nothing until it has
// persisted its incarnation.
func TestNodeJoinsOnlyOnceStoreWorks(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		start(t, config(net, 1))
		cfg := config(net, 2)
		puts := 0
		cfg.Store = refusing(new(storage.Memory), func(op, key string) bool {
			if op != "Put" || !strings.HasPrefix(key, selfPrefix) {
				return false
			}
			puts++
			return puts < 4
		})
		g := start(t, cfg)
		// The third attempt comes after 100 + 200 ms, and the fourth 400 ms later.
		pass(600 * time.Millisecond)
		if got := g.Stats(); got.StoreErrors != 3 || got.FramesSent != 0 {
			t.Errorf("Stats counts %d errors and %d frames, want 3 and 0", got.StoreErrors,
				got.FramesSent)
		}
		if s := g.Status(); hook.Of(g).IsConnected() || s.Incarnation != 0 {
			t.Errorf("Status = %+v", s)
		}
		pass(time.Second)
		if s := g.Status(); !hook.Of(g).IsConnected() || s.Incarnation == 0 {
			t.Errorf("Status = %+v, want it ready", s)
		}
	})
}

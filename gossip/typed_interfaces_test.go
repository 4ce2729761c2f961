package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

func TestKeyOnReplica(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var node gossip.Replica = start(t, config(net, 1))
		ctx := t.Context()
		key := gossip.NewKey("a.b", gossip.JSON[int](), &gossip.KeyOptions{TTL: time.Second})
		events, err := key.Follow(ctx, node, &gossip.WatchOptions{Prefix: true})
		if err != nil {
			t.Fatal(err)
		}
		for _, other := range []string{"a-b", "a.b:c", "a.a.b"} {
			if err := node.Put(ctx, other, []byte("0"), nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := key.Put(ctx, node, 7, nil); err != nil {
			t.Fatal(err)
		}
		for e := range events {
			if e.Key != "a.b" || e.Value != 7 {
				t.Errorf("first event is %s=%d, want a.b=7", e.Key, e.Value)
			}
			break
		}
		if v, err := key.Read(node); v != 7 || err != nil {
			t.Errorf("Read() = %v, %v, want 7", v, err)
		}
		pass(time.Second)
		if _, err := key.Read(node); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("after the TTL, Read() = %v, want ErrNotFound", err)
		}

		var invalid gossip.Key[int]
		_, readErr := invalid.Read(node)
		_, followErr := invalid.FollowFamily(ctx, node, nil)
		for i, err := range []error{invalid.Put(ctx, node, 1, nil), invalid.Remove(ctx, node, nil), readErr, followErr} {
			if !errors.Is(err, gossip.ErrConfig) {
				t.Errorf("call %d on the zero Key = %v, want ErrConfig", i, err)
			}
		}
	})
}

// TestKeyPutReportsRefusals includes the refusals that only the event loop can decide, which a write that does not
// wait cannot report.
func TestKeyPutReportsRefusals(t *testing.T) {
	for name, limits := range map[string]gossip.Limits{
		"Infos":       {Infos: 20},
		"Bytes":       {Bytes: 100_000, Value: 10_000},
		"WriterBytes": {WriterBytes: 50_000, Value: 10_000},
	} {
		for _, opts := range []gossip.KeyOptions{{}, {Ephemeral: true}, {SkipUnchanged: true}} {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				cfg := config(net, 1)
				cfg.Limits = limits
				g, refused := start(t, cfg), 0
				for i := range 200 {
					key := gossip.NewKey("k", gossip.JSON[string](), &opts).For(fmt.Sprint(i / 2)) // each key twice
					err := key.Put(t.Context(), g, strings.Repeat("x", 5000), nil)
					pass(time.Millisecond)
					if _, readErr := key.Read(g); (err == nil) != (readErr == nil) {
						t.Fatalf("%s, %+v: Put(%v) = %v, but Read() = %v", name, opts, key, err, readErr)
					}
					if errors.Is(err, gossip.ErrLimit) {
						refused++
					}
				}
				if refused == 0 {
					t.Errorf("%s, %+v: no Put returned ErrLimit", name, opts)
				}
				if _, err := g.Leave(t.Context()); err != nil {
					t.Fatal(err)
				}
				key := gossip.NewKey("k:0", gossip.JSON[string](), &opts)
				for _, err := range []error{key.Put(t.Context(), g, strings.Repeat("x", 5000), nil), key.Remove(t.Context(), g, nil)} {
					if !errors.Is(err, gossip.ErrStopped) {
						t.Errorf("%s, %+v: a write after Leave = %v, want ErrStopped", name, opts, err)
					}
				}
			})
		}
	}
}

func TestKeyPutOverridesTTL(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		key := gossip.NewKey("k", gossip.JSON[int](), &gossip.KeyOptions{TTL: time.Minute})
		for ttl, want := range map[time.Duration]time.Duration{0: time.Minute, time.Hour: time.Hour, math.MaxInt64: 0} {
			if err := key.Put(t.Context(), g, 1, &gossip.WriteOptions{TTL: ttl}); err != nil {
				t.Fatal(err)
			}
			if e, err := g.Explain("k"); err != nil || e.Info.TTL != want {
				t.Errorf("Put with TTL %v writes TTL %v, %v, want %v", ttl, e.Info.TTL, err, want)
			}
		}
	})
}

func TestNoWaitBeforeRun(t *testing.T) {
	cfg := config(gossiptest.NewNetwork(nil, nil), 1)
	cfg.Store, cfg.KeepInfos = new(storage.Memory), []string{"k"}
	g, err := gossip.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := g.Put(ctx, "k", []byte("v"), nodetest.NoWait); err != nil {
		t.Fatal(err)
	}
	for _, opts := range []gossip.WriteOptions{{NoWait: true, Stored: true}, {NoWait: true, Replicas: 1}} {
		if err := g.Delete(ctx, "k", &opts); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("Delete(%+v) = %v, want ErrConfig", opts, err)
		}
	}
	wantInfo(t, g, "k", "v")
	if err := g.Delete(ctx, "k", nodetest.NoWait); err != nil {
		t.Fatal(err)
	}
	wantInfo(t, g, "k", "")
}

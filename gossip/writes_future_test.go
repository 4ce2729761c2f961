package gossip_test

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

const year = 365 * 24 * time.Hour

var planKey = gossip.NewKey("plan", gossip.Bytes(), nil)

// versionedWrites has every call that changes the key "plan:ann" with a given version, and waits for the result.
var versionedWrites = map[string]func(ctx context.Context, g *gossip.Gossip, at time.Time) error{
	"Put": func(ctx context.Context, g *gossip.Gossip, at time.Time) error {
		return g.Put(ctx, "plan:ann", nil, &gossip.WriteOptions{Version: at})
	},
	"Put with Stored": func(ctx context.Context, g *gossip.Gossip, at time.Time) error {
		return g.Put(ctx, "plan:ann", nil, &gossip.WriteOptions{Version: at, Stored: true})
	},
	"Delete": func(ctx context.Context, g *gossip.Gossip, at time.Time) error {
		return g.Delete(ctx, "plan:ann", &gossip.WriteOptions{Version: at})
	},
	"AddInfos": func(ctx context.Context, g *gossip.Gossip, at time.Time) error {
		return g.AddInfos(ctx, maps.All(map[string]gossip.Info{"plan:ann": {Stamp: at}}))
	},
	"Import": func(ctx context.Context, g *gossip.Gossip, at time.Time) error {
		_, err := g.Import(ctx, maps.All(map[string]gossip.Info{"plan:ann": {Stamp: at}}))
		return err
	},
	"SetAll": func(ctx context.Context, g *gossip.Gossip, at time.Time) error {
		return planKey.SetAll(ctx, g, maps.All(map[string]gossip.KeyInfo[[]byte]{"ann": {Info: gossip.Info{Stamp: at}}}))
	},
	"Update": func(ctx context.Context, g *gossip.Gossip, at time.Time) error {
		view, err := planKey.View(g, &gossip.ViewOptions[[]byte]{Version: func([]byte) time.Time { return at }})
		if err != nil {
			return err
		}
		return view.Update(ctx, "ann", func([]byte, bool) ([]byte, error) { return nil, nil })
	},
}

// plansConfig returns the configuration of a node that persists the plans in store, and whose clock is ahead by offset.
func plansConfig(net *gossiptest.Network, store storage.Store, offset time.Duration) gossip.Config {
	cfg := config(net, 1)
	cfg.Store, cfg.KeepInfos, cfg.Clock = store, []string{"plan:"}, nodetest.NewWallClock(offset)
	return cfg
}

// A local time that is parsed as UTC gives a version that is hours ahead.
func TestBlockedVersionedWriteNamesRepair(t *testing.T) {
	for name, write := range versionedWrites {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				g := start(t, plansConfig(net, new(storage.Memory), 0))
				nodetest.Must(t, g.Put(t.Context(), "plan:ann", []byte("gold"), &gossip.WriteOptions{Version: time.Now().Add(9 * time.Hour)}))
				if err := write(t.Context(), g, time.Now()); !errors.Is(err, gossip.ErrOldVersion) || !strings.Contains(err.Error(), "Repair") {
					t.Errorf("the blocked write returns %v, want ErrOldVersion and the advice to use Repair", err)
				}
				wantInfo(t, g, "plan:ann", "gold")

				nodetest.Must(t, g.Put(t.Context(), "plan:ann", []byte("gold"), &gossip.WriteOptions{Version: time.Now(), Repair: true}))
				if err := write(t.Context(), g, time.Now().Add(-time.Hour)); (err != nil) != (name == "Update") {
					t.Errorf("a write that loses to a version in the past returns %v, want an error only from Update", err)
				}
			})
		})
	}
}

// A caller that accepts ErrOldVersion may rely on the acknowledgments that it has asked for.
func TestBlockedVersionedWriteWaitsForReplicas(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		nodetest.Must(t, g.Put(t.Context(), "k", nil, &gossip.WriteOptions{Version: time.Now().Add(time.Hour)}))
		if err := g.Put(t.Context(), "k", nil, &gossip.WriteOptions{Version: time.Now(), Replicas: 1}); !errors.Is(err, gossip.ErrTooFewPeers) {
			t.Errorf("Put on a node without peers = %v, want ErrTooFewPeers", err)
		}
	})
}

func TestVersionMoreThanADayAheadIsRefused(t *testing.T) {
	writes := maps.Clone(versionedWrites)
	writes["Put with Repair"] = func(ctx context.Context, g *gossip.Gossip, at time.Time) error {
		return g.Put(ctx, "plan:ann", nil, &gossip.WriteOptions{Version: at, Repair: true})
	}
	for name, write := range writes {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				g := start(t, plansConfig(net, new(storage.Memory), 0))
				mustAdd(t, g, "plan:ann", "gold")
				for _, lead := range []time.Duration{24*time.Hour + time.Minute, 50 * year} {
					if err := write(t.Context(), g, time.Now().Add(lead)); !errors.Is(err, gossip.ErrConfig) {
						t.Errorf("a version that is %v ahead gives %v, want ErrConfig", lead, err)
					}
				}
				wantInfo(t, g, "plan:ann", "gold")
				if err := write(t.Context(), g, time.Now().Add(24*time.Hour)); err != nil {
					t.Errorf("a version that is a day ahead gives %v, want nil", err)
				}
			})
		})
	}
}

// A machine has lost its time. Its store has a newer version of one key than its file, and the file has another key.
func TestNodeWithUnsetClockLoadsItsFile(t *testing.T) {
	for name, offset := range map[string]time.Duration{"1970": -30 * year, "a later date": -5 * year} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				store, saved := new(storage.Memory), time.Now()
				g := nodetest.New(t, plansConfig(net, store, 0))
				stop := g.Start(t.Context())
				nodetest.Must(t, g.Put(t.Context(), "plan:ann", []byte("gold"), &gossip.WriteOptions{Version: saved, Stored: true}))
				pass(time.Second) // Stored does not wait until the node has recorded its run
				nodetest.Must(t, stop())

				g = start(t, plansConfig(net, store, offset))
				nodetest.Must(t, g.WaitRestored(t.Context()))
				nodetest.Must(t, g.AddInfos(t.Context(), maps.All(map[string]gossip.Info{
					"plan:ann": {Value: []byte("free"), Stamp: saved.Add(-time.Hour)},
					"plan:bob": {Value: []byte("free"), Stamp: saved},
				})))
				wantInfo(t, g, "plan:ann", "gold")
				wantInfo(t, g, "plan:bob", "free")
			})
		})
	}
}

// A machine without a battery starts at a fixed date, and its node has no Store that would reveal it. The kit's manual clock starts in 2000 too.
func TestNodeWithUnsetClockAndNoStoreLoadsItsFile(t *testing.T) {
	saved := time.Date(2026, time.June, 1, 0, 0, 0, 0, time.UTC)
	for _, shown := range []int{1970, 2000, 2021} {
		cfg := config(gossiptest.NewNetwork(nil, nil), 1)
		cfg.Clock = gossiptest.NewClock(time.Date(shown, time.January, 1, 0, 0, 0, 0, time.UTC))
		g := start(t, cfg)
		if err := g.AddInfos(t.Context(), maps.All(map[string]gossip.Info{"plan:ann": {Value: []byte("gold"), Stamp: saved}})); err != nil {
			t.Fatalf("in %d, AddInfos = %v, want nil", shown, err)
		}
		for _, older := range []time.Time{saved.Add(-time.Hour), time.Unix(1, 0)} {
			if err := g.Put(t.Context(), "plan:ann", []byte("free"), &gossip.WriteOptions{Version: older}); err != nil {
				t.Errorf("in %d, Put with the older version %v = %v, want nil", shown, older, err)
			}
		}
		wantInfo(t, g, "plan:ann", "gold")
	}
}

// A node accepts from its store and from its peers what it would refuse to write, and can then repair the key.
func TestStoredVersionFarAheadIsRepaired(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := new(storage.Memory)
		g := nodetest.New(t, plansConfig(net, store, -30*year))
		stop := g.Start(t.Context())
		nodetest.Must(t, g.Put(t.Context(), "plan:ann", []byte("gold"), &gossip.WriteOptions{Version: time.Now().Add(50 * year), Stored: true}))
		nodetest.Must(t, stop())

		nodes := []*gossip.Gossip{start(t, plansConfig(net, store, 0)), start(t, config(net, 2))}
		pass(10 * time.Second)
		opts := &gossip.WriteOptions{Version: time.Now()}
		for _, g := range nodes {
			wantInfo(t, g, "plan:ann", "gold")
			if err := g.Put(t.Context(), "plan:ann", []byte("free"), opts); !errors.Is(err, gossip.ErrOldVersion) {
				t.Errorf("Put on node %d = %v, want ErrOldVersion", g.GetNodeID(), err)
			}
		}
		opts.Repair = true
		nodetest.Must(t, nodes[1].Put(t.Context(), "plan:ann", []byte("free"), opts))
		wantInfo(t, nodes[0], "plan:ann", "free")
	})
}

// Of two nodes that disagree, the one that is ahead follows the other. Its own time must remain a valid version.
func TestVersionBesidePeerThatIsBehind(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		start(t, plansConfig(net, new(storage.Memory), -7*24*time.Hour))
		g := start(t, config(net, 2))
		pass(10 * time.Second)
		if offset := g.Status().ClockOffset; offset > -24*time.Hour {
			t.Fatalf("ClockOffset = %v, want about a week back", offset)
		}
		nodetest.Must(t, g.Put(t.Context(), "k", nil, &gossip.WriteOptions{Version: time.Now()}))
	})
}

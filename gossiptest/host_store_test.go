package gossiptest

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/grapevine-go/grapevine/transport"
)

// A remoteStore stands for a database server, which each call takes some time to reach.
type remoteStore struct {
	storage.Store
	latency time.Duration
}

func (s remoteStore) reach(ctx context.Context) {
	select {
	case <-time.After(s.latency):
	case <-ctx.Done():
	}
}

func (s remoteStore) Get(ctx context.Context, key string) ([]byte, error) {
	s.reach(ctx)
	return s.Store.Get(ctx, key)
}

func (s remoteStore) Put(ctx context.Context, key string, value []byte) error {
	s.reach(ctx)
	return s.Store.Put(ctx, key, value)
}

// A renamingStore changes the keys that it passes on, and a detachedStore the context.
type (
	renamingStore struct{ storage.Store }
	detachedStore struct{ storage.Store }
)

func (s renamingStore) Get(ctx context.Context, _ string) ([]byte, error) {
	return s.Store.Get(ctx, "other")
}

func (s renamingStore) Put(ctx context.Context, _ string, value []byte) error {
	return s.Store.Put(ctx, "other", value)
}

func (s detachedStore) Get(_ context.Context, key string) ([]byte, error) {
	return s.Store.Get(context.Background(), key)
}

func (s detachedStore) Put(_ context.Context, key string, value []byte) error {
	return s.Store.Put(context.Background(), key, value)
}

// attach returns what a node on h uses in place of store.
func attach(h *Host, store storage.Store) storage.Store {
	return h.Clock().(simhook.Machine).AttachStore(store)
}

func wantValue(s *Sim, store storage.Store, key, want string) {
	s.Helper()
	got, err := store.Get(s.Context(), key)
	if errors.Is(err, storage.ErrNotFound) {
		got, err = []byte("none"), nil
	}
	if err != nil || string(got) != want {
		s.Errorf("Get(%q) = %q, %v, want %s", key, got, err, want)
	}
}

func mustPut(s *Sim, store storage.Store, key, value string) {
	s.Helper()
	if err := store.Put(s.Context(), key, []byte(value)); err != nil {
		s.Fatal(err)
	}
}

// A storingNode is the application of a test of stores, however its node was created.
type storingNode struct {
	App
	g *gossip.Gossip
}

// TestCrashCutsOffOwnStore checks that a node that has crashed does not save its last writes, and that one that has stopped does.
func TestCrashCutsOffOwnStore(t *testing.T) {
	start := func(h *Host, cfg grapevine.Config) (storingNode, error) {
		cfg.Host, cfg.Cluster = h, "test"
		n, err := grapevine.Start(h.Sim().Context(), cfg)
		if err != nil {
			return storingNode{}, err
		}
		return storingNode{n, n.Gossip}, nil
	}
	create := func(h *Host, store storage.Store, clk clock.Clock) (storingNode, error) {
		cfg := h.Config()
		cfg.Store, cfg.Clock = store, clk
		g, err := gossip.New(cfg)
		return storingNode{g, g}, err
	}
	ways := map[string]func(*Host, storage.Store) (storingNode, error){
		"Start": func(h *Host, store storage.Store) (storingNode, error) {
			return start(h, grapevine.Config{Store: store})
		},
		"Configure": func(h *Host, store storage.Store) (storingNode, error) {
			return start(h, grapevine.Config{Configure: func(c *gossip.Config) { c.Store = store }})
		},
		"own clock and transport": func(h *Host, store storage.Store) (storingNode, error) {
			return start(h, grapevine.Config{Store: store, Configure: func(c *gossip.Config) {
				c.Clock, c.Transport = struct{ clock.Clock }{c.Clock}, struct{ transport.Transport }{c.Transport}
			}})
		},
		"New": func(h *Host, store storage.Store) (storingNode, error) { return create(h, store, h.Clock()) },
		"own clock": func(h *Host, store storage.Store) (storingNode, error) {
			return create(h, store, struct{ clock.Clock }{h.Clock()})
		},
	}
	type cluster = *Cluster[storingNode]
	ends := map[string]func(cluster, int){
		"Crash": cluster.Crash, "PowerOff": cluster.PowerOff, "Stop": func(c cluster, i int) { _ = c.Stop(i) },
		"fault": func(c cluster, i int) {
			c.sim.Faults(fault.Fault{Kind: fault.Silence, At: c.sim.Now(), For: time.Second, Nodes: []int{i}})
		},
	}
	for way, newNode := range ways {
		for name, end := range ends {
			t.Run(way+"/"+name, func(t *testing.T) {
				attempts(t, 2, func(s *Sim) {
					store := new(storage.Memory)
					c := NewCluster(s, 1, func(h *Host) storingNode {
						n, err := newNode(h, store)
						if err != nil {
							s.Fatal(err)
						}
						return n
					})
					s.RunFor(10 * time.Second)
					g := c.App(0).g
					if err := errors.Join(g.Put(s.Context(), "stored", nil, &gossip.WriteOptions{Stored: true}), g.Put(s.Context(), "last", nil, nil)); err != nil {
						s.Fatal(err)
					}
					end(c, 0)
					s.RunFor(10 * time.Second)
					c.Start(0)
					s.RunFor(time.Second)
					if _, err := c.App(0).g.GetInfo("stored"); err != nil {
						s.Errorf("the confirmed write: %v", err)
					}
					if _, err := c.App(0).g.GetInfo("last"); (err == nil) != (name == "Stop") {
						s.Errorf("GetInfo of the last write returned %v, want it only after Stop", err)
					}
				})
			})
		}
	}
}

// TestNetworkCrashCutsOffStore is like TestCrashCutsOffOwnStore for the nodes of an ordinary test.
func TestNetworkCrashCutsOffStore(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			store := new(storage.Memory)
			opts := &NodeOptions{Configure: func(c *gossip.Config) { c.Store = store }}
			n := NewNode(t, opts)
			if err := errors.Join(n.Put(t.Context(), "stored", nil, &gossip.WriteOptions{Stored: true}), n.Put(t.Context(), "last", nil, nil)); err != nil {
				t.Fatal(err)
			}
			if crashes {
				n.Crash()
			} else if err := n.Stop(); err != nil {
				t.Fatal(err)
			}
			n = NewNode(t, opts)
			if _, err := n.WaitFor(t.Context(), "stored", nil); err != nil {
				t.Fatal(err)
			}
			if _, err := n.GetInfo("last"); (err != nil) != crashes {
				t.Errorf("after a crash: %v; GetInfo of the last write returned %v", crashes, err)
			}
		})
	}
}

// TestCrashEndsCallOfOwnStore also checks that another process goes on using the store.
func TestCrashEndsCallOfOwnStore(t *testing.T) {
	attempts(t, 2, func(s *Sim) {
		c, db := NewCluster(s, 2, newIdle), remoteStore{new(storage.Memory), time.Second}
		old, successor := attach(c.Host(0), db), attach(c.Host(1), db)
		s.At(time.Second/2, func() { c.Crash(0) })
		if err := old.Put(s.Context(), "a", []byte("old")); err == nil || s.Now() != time.Second/2 {
			s.Errorf("Put returned %v at %v, want an error at the crash", err, s.Now())
		}
		mustPut(s, successor, "b", "new")
		c.Start(0)
		if err := old.Delete(s.Context(), "b"); err == nil {
			s.Error("the crashed process can use the store again after the restart")
		}
		wantValue(s, db, "a", "none")
		wantValue(s, db, "b", "new")
	})
}

// TestStoreFaultsApplyOnce runs the same calls on a store of the application and on wrappers of the host's.
func TestStoreFaultsApplyOnce(t *testing.T) {
	for name, newStore := range map[string]func(*Host) storage.Store{
		"own":             func(*Host) storage.Store { return new(storage.Memory) },
		"the host's":      (*Host).Store,
		"other keys":      func(h *Host) storage.Store { return renamingStore{h.Store()} },
		"another context": func(h *Host) storage.Store { return detachedStore{h.Store()} },
	} {
		t.Run(name, func(t *testing.T) {
			attempts(t, 2, func(s *Sim) {
				c := NewCluster(s, 1, newIdle)
				store := attach(c.Host(0), newStore(c.Host(0)))
				s.Faults(fault.Fault{Kind: fault.StoreSlow, For: 5 * time.Second, Amount: 1},
					fault.Fault{Kind: fault.StoreError, At: 10 * time.Second, For: time.Second})
				s.RunFor(0)
				wantValue(s, store, "a", "none")
				mustPut(s, store, "a", "old")
				if s.Now() != 2*time.Second {
					s.Errorf("two slow calls took %v, want 2s", s.Now())
				}
				s.RunFor(10*time.Second - s.Now())
				_, listErr := store.List(s.Context(), "")
				if putErr := store.Put(s.Context(), "a", []byte("new")); listErr == nil || putErr == nil {
					s.Errorf("List and Put returned %v and %v, want errors", listErr, putErr)
				}
				s.Quiet()
				wantValue(s, store, "a", "old")
			})
		})
	}
}

// TestCrashDamagesOwnStore checks the faults that lose data, on a store that answers immediately, on one that does not, and on one
// that each process opens in its directory.
func TestCrashDamagesOwnStore(t *testing.T) {
	for name, open := range map[string]func(*Host, *storage.Memory) storage.Store{
		"memory": func(_ *Host, m *storage.Memory) storage.Store { return m },
		"remote": func(_ *Host, m *storage.Memory) storage.Store { return remoteStore{m, time.Millisecond} },
		"files": func(h *Host, _ *storage.Memory) storage.Store {
			store, err := filestore.Open(h.Dir())
			if err != nil {
				h.Sim().Fatal(err)
			}
			context.AfterFunc(h.run.Context(), func() { store.Close() })
			return store
		},
	} {
		t.Run(name, func(t *testing.T) {
			attempts(t, 1, func(s *Sim) {
				var direct, store storage.Store
				memory := new(storage.Memory)
				NewCluster(s, 1, func(h *Host) appFunc {
					direct = open(h, memory)
					store = attach(h, direct)
					return newIdle(h)
				})
				begin := func(k fault.Kind, d time.Duration) {
					s.Faults(fault.Fault{Kind: k, At: s.Now(), For: d, Nodes: []int{0}, Amount: 0.5})
					s.RunFor(0)
				}
				mustPut(s, store, "gossip.a", "old")
				mustPut(s, store, "gossip.b", "old")
				begin(fault.StoreLost, time.Second)
				for _, key := range []string{"gossip.a", "gossip.a", "gossip.c", "gossip.shared"} {
					mustPut(s, store, key, "new")
				}
				if err := store.Delete(s.Context(), "gossip.b"); err != nil {
					s.Fatal(err)
				}
				mustPut(s, direct, "gossip.shared", "another's")
				begin(fault.Restart, 0)
				wantValue(s, store, "gossip.a", "old")
				wantValue(s, store, "gossip.b", "old")
				wantValue(s, store, "gossip.c", "none")
				wantValue(s, store, "gossip.shared", "another's")

				mustPut(s, store, "gossip.c", "synced") // once the fault has ended
				s.Quiet()
				begin(fault.StoreSlow, time.Second)
				begin(fault.StoreTorn, time.Second)
				go store.Put(s.Context(), "gossip.a", []byte("halfhalf"))
				s.RunFor(time.Millisecond)
				begin(fault.Restart, 0)
				wantValue(s, store, "gossip.a", "half")
				wantValue(s, store, "gossip.c", "synced")

				mustPut(s, direct, "application", "kept")
				begin(fault.Wipe, 0)
				wantValue(s, store, "gossip.c", "none")
				if name != "files" { // the directory is erased as a whole
					wantValue(s, store, "application", "kept")
				}
			})
		})
	}
}

package gossiptest_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/storage"
)

// A databaseClient is a process that only holds a connection.
type databaseClient struct{ storage.Store }

func (databaseClient) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

type storeRule = func(gossiptest.StoreCall) gossiptest.StoreVerdict

func connectClient(s *gossiptest.Sim, db *gossiptest.Database, rule storeRule) *gossiptest.Cluster[databaseClient] {
	return gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) databaseClient { return databaseClient{db.Connect(h, rule)} })
}

func verdictForAll(v gossiptest.StoreVerdict) storeRule {
	return func(gossiptest.StoreCall) gossiptest.StoreVerdict { return v }
}

// withAndWithoutSim runs f with a connection of a simulated host, and with one in a plain bubble.
func withAndWithoutSim(t *testing.T, rule storeRule, f func(db *gossiptest.Database, store storage.Store) error) {
	t.Run("sim", func(t *testing.T) {
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			db := new(gossiptest.Database)
			if err := f(db, connectClient(s, db, rule).App(0)); err != nil {
				s.Error(err)
			}
		})
	})
	t.Run("bubble", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			db := new(gossiptest.Database)
			if err := f(db, db.Connect(nil, rule)); err != nil {
				t.Error(err)
			}
		})
	})
}

func TestDatabaseKeepsTheContract(t *testing.T) {
	connect := func(v gossiptest.StoreVerdict) func(*testing.T, string) storage.Store {
		return func(*testing.T, string) storage.Store {
			return (&gossiptest.Database{Latency: -1}).Connect(nil, verdictForAll(v))
		}
	}
	conformance.TestStore(t, conformance.StoreHarness{
		Open:    connect(gossiptest.StoreVerdict{}),
		Waiting: connect(gossiptest.StoreVerdict{Hang: true}),
		Failing: connect(gossiptest.StoreVerdict{Err: errors.New("permission denied")}),
	})
}

func TestDatabaseVerdicts(t *testing.T) {
	const timeout = 10 * time.Second
	errReset := errors.New("connection reset")
	for _, tt := range []struct {
		name         string
		verdict      gossiptest.StoreVerdict
		applies      bool
		wantErr      error
		want         time.Duration
		then, atLast string // the value when Put returns, and an hour later
	}{
		{name: "succeeds", then: "v", atLast: "v"},
		{name: "fails", verdict: gossiptest.StoreVerdict{Err: errReset}, wantErr: errReset},
		{name: "fails after its effect", verdict: gossiptest.StoreVerdict{Err: errReset}, applies: true, wantErr: errReset, then: "v", atLast: "v"},
		{name: "lands late", verdict: gossiptest.StoreVerdict{Err: errReset, Late: time.Minute}, wantErr: errReset, atLast: "v"},
		{name: "stalls", verdict: gossiptest.StoreVerdict{Stall: 5 * time.Second}, want: 5, then: "v", atLast: "v"},
		{name: "times out", verdict: gossiptest.StoreVerdict{Stall: time.Minute}, wantErr: context.DeadlineExceeded, want: 10},
		{name: "ignores its context", verdict: gossiptest.StoreVerdict{Stall: time.Minute, IgnoresContext: true}, want: 60, then: "v", atLast: "v"},
		{name: "hangs", verdict: gossiptest.StoreVerdict{Hang: true}, wantErr: context.DeadlineExceeded, want: 10},
		{name: "hangs and lands", verdict: gossiptest.StoreVerdict{Hang: true, Late: time.Minute}, wantErr: context.DeadlineExceeded, want: 10, atLast: "v"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var reported error
			rule := func(c gossiptest.StoreCall) gossiptest.StoreVerdict {
				if tt.applies {
					c.Apply()
				}
				reported = errors.New("Done was not called")
				v := tt.verdict
				v.Done = func(err error) { reported = err }
				return v
			}
			withAndWithoutSim(t, rule, func(db *gossiptest.Database, store storage.Store) error {
				ctx, cancel := context.WithTimeout(context.Background(), timeout)
				defer cancel()
				began := time.Now()
				err := store.Put(ctx, "k", []byte("v"))
				took, then := time.Since(began), db.Dump()["k"]
				time.Sleep(time.Hour)
				atLast := db.Dump()["k"]
				if !errors.Is(err, tt.wantErr) || !errors.Is(reported, tt.wantErr) || took == 0 || took/time.Second != tt.want ||
					then != tt.then || atLast != tt.atLast {
					return fmt.Errorf("Put = %v after %v, Done got %v, and the value was %q and then %q; want %+v", err, took, reported, then, atLast, tt)
				}
				return nil
			})
		})
	}
}

func TestDatabaseListsOnePage(t *testing.T) {
	for maxKeys, want := range map[int][]string{-1: nil, 0: {"b1", "b2"}, 1: {"b1"}, 5: {"b1", "b2"}} {
		t.Run(fmt.Sprint(maxKeys), func(t *testing.T) {
			withAndWithoutSim(t, verdictForAll(gossiptest.StoreVerdict{MaxKeys: maxKeys}), func(db *gossiptest.Database, store storage.Store) error {
				db.Restore(map[string]string{"a": "", "b1": "", "b2": "", "c": ""})
				if got, err := store.List(context.Background(), "b"); err != nil || !slices.Equal(got, want) {
					return fmt.Errorf("List = %q, %v, want %q", got, err, want)
				}
				return nil
			})
		})
	}
}

// TestDatabaseConnectionEndsWithItsProcess crashes a host during a Put. Only a late write may still take effect.
func TestDatabaseConnectionEndsWithItsProcess(t *testing.T) {
	for name, tt := range map[string]struct {
		verdict gossiptest.StoreVerdict
		want    string
	}{
		"stalls":         {verdict: gossiptest.StoreVerdict{Stall: time.Minute, IgnoresContext: true}},
		"hangs for good": {verdict: gossiptest.StoreVerdict{Hang: true, IgnoresContext: true}},
		"lands late":     {verdict: gossiptest.StoreVerdict{Hang: true, Late: time.Minute}, want: "v"},
	} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				db := new(gossiptest.Database)
				v := tt.verdict
				v.Done = func(error) { s.Error("Done was called after the crash") }
				c := connectClient(s, db, verdictForAll(v))
				s.At(time.Second, func() { c.Crash(0) })
				for _, key := range []string{"during", "after"} {
					if err := c.App(0).Put(s.Context(), key, []byte("v")); err == nil || s.Now() != time.Second {
						s.Errorf("Put %s the crash = %v at %v, want an error at 1s", key, err, s.Now())
					}
				}
				s.RunFor(time.Hour)
				if rows := db.Dump(); rows["during"] != tt.want || rows["after"] != "" {
					s.Errorf("rows = %v, want %q for the Put during the crash, and nothing else", rows, tt.want)
				}
			})
		})
	}
}

func TestDatabaseUnderFaultsOfTheHost(t *testing.T) {
	for _, tt := range []struct {
		kind     fault.Kind
		want     time.Duration
		wantKeys int
	}{
		{kind: fault.StoreSlow, want: 3, wantKeys: 1},
		{kind: fault.Pause, want: 60, wantKeys: 1},
		{kind: fault.StoreError},
	} {
		t.Run(tt.kind.String(), func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				db := new(gossiptest.Database)
				c := connectClient(s, db, nil)
				c.Host(0).Clock().Now()
				s.Faults(fault.Fault{Kind: tt.kind, For: time.Minute, Nodes: []int{0}, Amount: 3})
				err := c.App(0).Put(s.Context(), "k", nil)
				if keys := db.Stats().Keys; keys != tt.wantKeys || (err == nil) != (keys == 1) || s.Now()/time.Second != tt.want {
					s.Errorf("Put = %v after %v, and has left %d keys; want %+v", err, s.Now(), keys, tt)
				}
			})
		})
	}
}

// TestDatabaseOutlivesTheDisks wipes the host of a node, whose connection may be wrapped. Another host then finds the node's entry.
func TestDatabaseOutlivesTheDisks(t *testing.T) {
	for name, wrap := range map[string]func(storage.Store) storage.Store{
		"plain":   func(s storage.Store) storage.Store { return s },
		"wrapped": func(s storage.Store) storage.Store { return &gossipfake.Store{Base: s} },
	} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				db := new(gossiptest.Database)
				c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) *grapevine.Node {
					n, err := grapevine.Start(s.Context(), grapevine.Config{
						Host: h, Cluster: "shop", Name: "orders", Store: wrap(db.Connect(h, nil)), Setup: (*grapevine.Node).Bootstrap,
					})
					if err != nil {
						s.Fatal(err)
					}
					return n
				})
				if err := c.App(0).Put(s.Context(), "order", []byte("paid"), &gossip.WriteOptions{Stored: true}); err != nil {
					s.Fatal(err)
				}
				s.Faults(fault.Fault{Kind: fault.Wipe, At: s.Now(), For: time.Hour, Nodes: []int{0}})
				s.RunFor(time.Second)
				if got, err := c.App(c.Add()).GetInfo("order"); string(got) != "paid" {
					s.Errorf("GetInfo on the next host = %q, %v, want paid", got, err)
				}
			})
		})
	}
}

// TestNodeAbandonsCallInSimulation lets one Put of a node ignore its context. As in production, the node must go on without that call.
func TestNodeAbandonsCallInSimulation(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		db, hangs := new(gossiptest.Database), false
		c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) *grapevine.Node {
			store := db.Connect(h, func(c gossiptest.StoreCall) gossiptest.StoreVerdict {
				v := gossiptest.StoreVerdict{Hang: !hangs && strings.Contains(c.Value, "paid"), IgnoresContext: true}
				hangs = hangs || v.Hang
				return v
			})
			n, err := grapevine.Start(s.Context(), grapevine.Config{Host: h, Cluster: "shop", Store: store})
			if err != nil {
				s.Fatal(err)
			}
			return n
		})
		ctx, cancel := context.WithTimeout(s.Context(), 2*time.Minute)
		defer cancel()
		if err := c.App(0).Put(ctx, "order", []byte("paid"), &gossip.WriteOptions{Stored: true}); err != nil || !hangs {
			s.Errorf("Put with Stored = %v, and a call hangs: %t; want nil and true", err, hangs)
		}
	})
}

// TestDatabaseIsReproducible lets the goroutines of several hosts race for one key, under a rule that draws random numbers.
func TestDatabaseIsReproducible(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "all")
	t.Setenv("GOSSIPTEST_SEED", "")
	t.Setenv("GOSSIPTEST_RUNS", "5")
	histories := make(map[uint64]string)
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		db := new(gossiptest.Database)
		var history strings.Builder
		var writers sync.WaitGroup
		for host := range 3 {
			store := connectClient(s, db, func(c gossiptest.StoreCall) gossiptest.StoreVerdict {
				fmt.Fprintln(&history, s.Now(), c.Key, db.Dump())
				return gossiptest.StoreVerdict{Late: time.Duration(s.Rand().IntN(2)) * time.Millisecond}
			}).App(0)
			for key := range 3 {
				writers.Go(func() {
					for range 5 {
						_ = store.Put(s.Context(), fmt.Sprint(key), fmt.Append(nil, host)) // half of the calls fail
					}
				})
			}
		}
		writers.Wait()
		if first, ok := histories[s.Seed()]; ok && first != history.String() {
			s.Errorf("the second run has the history\n%s\nwant\n%s", &history, first)
		}
		histories[s.Seed()] = history.String()
	})
	if got := len(slices.Compact(slices.Sorted(maps.Values(histories)))); got != 5 {
		t.Errorf("5 seeds have %d different histories, want 5", got)
	}
}

func TestDatabaseCapacityAndStats(t *testing.T) {
	ctx, db := t.Context(), &gossiptest.Database{Latency: -1}
	store := db.Connect(nil, nil)
	for _, step := range []struct {
		capacity   int
		key, value string
		fits       bool
	}{
		{capacity: 10, key: "a", value: "123456", fits: true},
		{capacity: 10, key: "b", value: "12345"},
		{capacity: 10, key: "b", value: "1234", fits: true},
		{capacity: 1, key: "a", value: "654321", fits: true},
		{capacity: 0, key: "c", value: "12", fits: true},
	} {
		db.SetCapacity(step.capacity)
		if err := store.Put(ctx, step.key, []byte(step.value)); (err == nil) != step.fits {
			t.Errorf("Put = %v, want %+v", err, step)
		}
	}
	_, getErr := store.Get(ctx, "a")
	_, listErr := store.List(ctx, "")
	if err := errors.Join(getErr, listErr, store.Delete(ctx, "b")); err != nil {
		t.Fatal(err)
	}
	want := gossiptest.DatabaseStats{Keys: 2, Bytes: 8, Gets: 1, Puts: 5, Deletes: 1, Lists: 1, BytesRead: 9, BytesWritten: 23}
	if got := db.Stats(); got != want {
		t.Errorf("Stats = %+v, want %+v", got, want)
	}

	var clone gossiptest.Database
	rows := db.Dump()
	clone.Restore(rows)
	clear(rows)
	if got := clone.Stats(); got != (gossiptest.DatabaseStats{Keys: 2, Bytes: 8}) || !maps.Equal(clone.Dump(), db.Dump()) {
		t.Errorf("the copy has the rows %v and %+v, want %v", clone.Dump(), got, db.Dump())
	}
}

// TestDatabaseFailsOver writes once a second for much longer than MaxLag, and compares each failover with a dump of that age.
func TestDatabaseFailsOver(t *testing.T) {
	for _, seconds := range []int{0, 1, 7, 20} {
		synctest.Test(t, func(t *testing.T) {
			db := &gossiptest.Database{Latency: -1, MaxLag: 20 * time.Second}
			store := db.Connect(nil, nil)
			var dumps []map[string]string
			for i := range 100 {
				time.Sleep(time.Second)
				if err := errors.Join(store.Put(t.Context(), fmt.Sprint(i%7), fmt.Append(nil, i)), store.Delete(t.Context(), fmt.Sprint(i%5))); err != nil {
					t.Fatal(err)
				}
				dumps = append(dumps, db.Dump())
			}
			if got := gossiptest.JournalLen(db); got != 40 {
				t.Errorf("the standby keeps %d writes, want the 40 of the last 20s", got)
			}

			db.FailOver(time.Duration(seconds) * time.Second)
			want := dumps[len(dumps)-1-seconds]
			keys, _ := store.List(t.Context(), "")
			size := len(strings.Join(slices.Collect(maps.Values(want)), ""))
			if !maps.Equal(db.Dump(), want) || !slices.Equal(keys, slices.Sorted(maps.Keys(want))) || db.Stats().Bytes != size {
				t.Errorf("with a lag of %ds, rows = %v, List = %q and Stats = %+v, want those of %v", seconds, db.Dump(), keys, db.Stats(), want)
			}
		})
	}
}

func TestDatabaseRejectsMistakes(t *testing.T) {
	for want, mistake := range map[string]func(*gossiptest.Database){
		"Database.MaxLag": func(db *gossiptest.Database) { db.FailOver(time.Second) },
		"0 for no limit":  func(db *gossiptest.Database) { db.SetCapacity(-1) },
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("panic = %s, want one that mentions %q", got, want)
				}
			}()
			mistake(new(gossiptest.Database))
		}()
	}
}

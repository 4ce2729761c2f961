package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
)

func TestCorrectStorePasses(t *testing.T) {
	h := baseStores(nil)
	h.Soak = -1 // TestCorrectStorePassesInBubble runs the long cases
	conformance.TestStore(t, h)
}

func TestCorrectStorePassesInBubble(t *testing.T) {
	shortrun.Skip(t, "TestCorrectStorePasses runs the same cases in real time")
	h := baseStores(nil)
	for _, c := range conformance.StoreCases(h) {
		t.Run(c.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if err := c.Run(t, h); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// TestStoreWithoutTest runs the cases with a nil *testing.T.
func TestStoreWithoutTest(t *testing.T) {
	h := baseStores(nil)
	h.Soak = -1 // TestCorrectStorePassesInBubble runs the long cases
	var dirs []string
	open, crash := h.Open, h.Crash
	h.Open = func(t *testing.T, dir string) storage.Store {
		dirs = append(dirs, dir)
		return open(t, dir)
	}
	h.Crash = func(t *testing.T, s storage.Store, dir, image string) storage.Store {
		dirs = append(dirs, dir, image)
		return crash(t, s, dir, image)
	}
	for _, c := range shortrun.Rows(6, conformance.StoreCases(h)) {
		if err := c.Run(nil, h); err != nil {
			t.Error(err)
		}
	}
	for _, dir := range dirs {
		if _, err := os.Stat(dir); dir == "" || !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Stat of the temporary directory %q: %v, want ErrNotExist", dir, err)
		}
	}
}

// TestMemory checks the store of package storage.
func TestMemory(t *testing.T) {
	shortrun.Skip(t, "TestCorrectStorePasses runs the same cases on another store")
	conformance.TestStore(t, conformance.StoreHarness{
		Open: func(t *testing.T, dir string) storage.Store { return new(storage.Memory) },
		Soak: time.Millisecond, // nothing in this store depends on time
	})
}

func TestStoreCasesFollowTheHarness(t *testing.T) {
	names := func(h conformance.StoreHarness) string {
		var b strings.Builder
		for _, c := range conformance.StoreCases(h) {
			fmt.Fprintf(&b, "%s ", c.Name)
		}
		return b.String()
	}
	all := baseStores(nil)
	for _, c := range []struct {
		optional string
		with     conformance.StoreHarness
	}{
		{optional: "reopen", with: conformance.StoreHarness{Reopen: all.Reopen}},
		{optional: "crash-after-put crash-after-delete torn-write crash-during-put", with: conformance.StoreHarness{Crash: all.Crash}},
		{optional: "second-process", with: conformance.StoreHarness{Second: all.Second}},
		{optional: "waiting", with: conformance.StoreHarness{Waiting: all.Waiting}},
		{optional: "failing", with: conformance.StoreHarness{Failing: all.Failing}},
		{optional: "outage", with: conformance.StoreHarness{Flaky: all.Flaky}},
	} {
		if got := names(conformance.StoreHarness{}); strings.Contains(got, c.optional) {
			t.Errorf("cases of an empty harness: %s, want none named %s", got, c.optional)
		}
		if got := names(c.with); !strings.Contains(got, c.optional) {
			t.Errorf("cases: %s, want one named %s", got, c.optional)
		}
	}
}

func TestStoreRules(t *testing.T) {
	testRules(t, "../../storage/storage.go", conformance.StoreCases(baseStores(nil)),
		func(c conformance.StoreCase) (name, rule string) { return c.Name, c.Rule })
}

// TestStoreHang runs a case that hangs in a bubble, where time advances to the watchdog once
// everything else is waiting.
func TestStoreHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := baseStores(func(d *baseDisk) brokenStore {
			return withStore(baseStore{d}, func(context.Context) error {
				<-d.over
				return errBroken
			})
		})
		h.Timeout = time.Hour
		err := conformance.StoreCases(h)[0].Run(t, h)
		for _, want := range []string{"missing: hangs: not finished after 1h0m0s", "brokenStore.Get", "\nrule: If key is not in the store"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("no %q in: %v", want, err)
			}
		}
	})
}

func TestStoreErrorIsWrapped(t *testing.T) {
	h := baseStores(putting(func(context.Context, baseStore, string, []byte) error { return errBroken }))
	for _, c := range conformance.StoreCases(h) {
		if c.Name == "put" {
			if err := c.Run(t, h); !errors.Is(err, errBroken) {
				t.Errorf("Run with a Put that fails: %v, want an error wrapping its error", err)
			}
		}
	}
}

// TestHostStore checks the store of a simulated host, which crashes with the host.
func TestHostStore(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "none") // some cases race calls with cancellation or crashes
	for _, c := range shortrun.Rows(12, conformance.StoreCases(conformance.StoreHarness{Crash: baseStores(nil).Crash})) {
		t.Run(c.Name, func(t *testing.T) {
			gossiptest.RunSeeds(t, scaled(10, 1), func(s *gossiptest.Sim) {
				hosts := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) idle { return idle{} })
				h := conformance.StoreHarness{
					Soak: -1,
					Open: func(*testing.T, string) storage.Store { return hosts.Host(0).Store() },
					Crash: func(*testing.T, storage.Store, string, string) storage.Store {
						hosts.Crash(0)
						hosts.Start(0)
						return hosts.Host(0).Store()
					},
				}
				if err := c.Run(nil, h); err != nil {
					s.Error(err)
				}
			})
		})
	}
}

// idle is an application that does nothing.
type idle struct{}

func (idle) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// A harness with more fields set supports more cases.
func ExampleStoreCases() {
	memory := conformance.StoreHarness{Soak: -1, Open: func(*testing.T, string) storage.Store { return &storage.Memory{} }}
	fmt.Println(len(conformance.StoreCases(memory)), "cases")
	for _, c := range conformance.StoreCases(memory) {
		if err := c.Run(nil, memory); err != nil {
			fmt.Println(err)
		}
	}

	disk := memory
	disk.Crash = func(_ *testing.T, _ storage.Store, _, image string) storage.Store { return &fileStore{dir: image} }
	for _, c := range conformance.StoreCases(disk) {
		if strings.HasPrefix(c.Name, "crash-during") {
			fmt.Printf("%s: %s\n", c.Name, c.Rule)
		}
	}
	// Output:
	// 27 cases
	// crash-during-put: Put and Delete must be atomic, even in a crash.
}

// TestCanceledWriteIsNamed uses a store that cannot write after a canceled Put, like one that never reloads its version. The case
// notices that only after it has also canceled a Get, which must not get the blame.
func TestCanceledWriteIsNamed(t *testing.T) {
	h := baseStores(func(d *baseDisk) brokenStore {
		s, isStale := baseStore{d}, false
		return brokenStore{baseStore: s, put: func(ctx context.Context, key string, value []byte) error {
			if isStale {
				return errors.New("precondition failed")
			}
			pause()
			isStale = ctx.Err() != nil
			return s.Put(ctx, key, value)
		}}
	})
	err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, "context-ends", h) })
	if want := "after canceled writes and reads: put of "; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("the case returned %v, want an error with %q", err, want)
	}
}

// TestSlowStoreHasOneGap checks that the workloads for which a store is too slow share one line of the summary.
func TestSlowStoreHasOneGap(t *testing.T) {
	if testing.Short() {
		t.Skip("-short leaves out the history case")
	}
	h := baseStores(func(d *baseDisk) brokenStore {
		return withStore(baseStore{d}, func(context.Context) error {
			time.Sleep(100 * time.Millisecond)
			return nil
		})
	})
	var report string
	err := inBubble(t, func(t *testing.T) (err error) {
		report, err = reportStoreCase(t, "history", h)
		return err
	})
	if got := strings.Count(report, "time ran out"); err != nil || got != 1 {
		t.Errorf("the case returned %v, and reports %d times that time ran out, want once:\n%s", err, got, report)
	}
}

package conformance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/storage"
)

// StoreHarness describes how to test an implementation of [storage.Store]. Its functions are called on the
// goroutine of the test. They must close what they open by t.Cleanup, and call t.Fatal if they fail.
type StoreHarness struct {
	// Open returns an empty store. If the store uses files, it keeps them in dir, an empty
	// directory for this case alone. Open is called once for each case.
	Open func(t *testing.T, dir string) storage.Store

	// Reopen closes s, which keeps its files in dir, as at the end of a process, and opens it
	// again. Nil skips the case reopen; use it for a store that does not survive its process.
	Reopen func(t *testing.T, s storage.Store, dir string) storage.Store

	// Crash returns s, which keeps its files in dir, in the state in which a crash of its process
	// would leave it, or a crash of its machine if the store promises to survive that. It must not
	// close s, whose calls may be in progress: they will return at some time with any result, and
	// must not affect the new store. image is an empty directory for the files of the new store. To
	// simulate a crash of the process, it is enough to copy the files one by one, and to skip those
	// that disappear meanwhile. A file system that forgets unsynced data finds more errors. Nil
	// skips the cases crash-after-put, crash-after-delete and crash-during-put.
	Crash func(t *testing.T, s storage.Store, dir, image string) storage.Store

	// Second opens the store in dir again, as a second process would while the first has it open.
	// It returns an error if the store refuses that. Nil skips the case second-process.
	Second func(t *testing.T, dir string) (storage.Store, error)

	// Waiting returns a store whose calls wait for something that never happens, such as the answer
	// of a silent server or a lock that is held. Nil skips the case waiting; use it for a store
	// whose calls never wait.
	Waiting func(t *testing.T, dir string) storage.Store

	// Failing returns a store whose calls all fail, for example because its directory is a file or
	// its server refuses requests. Nil skips the case failing.
	Failing func(t *testing.T, dir string) storage.Store

	// Timeout is the time after which a case counts as hanging, as in [TransportHarness]. Zero
	// means a minute.
	Timeout time.Duration
}

// StoreCase is a rule of package storage's contract, with a test that checks it.
type StoreCase struct {
	Name string // lower case, with hyphens
	Rule string // the sentence of the contract, as quoted from a comment of package storage

	run func(ctx context.Context, tr *storeTrial)
}

// TestStore checks an implementation of [storage.Store] against the contract of package storage.
// Each of [StoreCases] is a subtest, whose failure quotes the broken rule.
//
//	func TestContract(t *testing.T) {
//		conformance.TestStore(t, conformance.StoreHarness{
//			Open: func(t *testing.T, dir string) storage.Store {
//				s, err := mystore.Open(dir, nil)
//				if err != nil {
//					t.Fatal(err)
//				}
//				t.Cleanup(func() { s.Close() })
//				return s
//			},
//			Reopen: …, // without these two, durability is not tested
//			Crash:  …,
//		})
//	}
//
// Run it with -race to find calls that interfere with each other. For cases that hang see [TestTransport].
// The suite cannot choose the exact moment of a crash, so crash-during-put tries many moments. It writes
// several hundred values of a few kilobytes.
func TestStore(t *testing.T, h StoreHarness) {
	runSuite(t, &h.Timeout, StoreCases(h), func(c StoreCase) string { return c.Name },
		func(t *testing.T, c StoreCase) error { return c.Run(t, h) })
}

// Run runs the case. It returns nil if the store kept the rule, or an error that describes how it
// was broken. t is only used by the harness, and may be nil outside a test if the harness does not
// need it. In a testing/synctest bubble, a hang is detected at once, without the Timeout.
func (c StoreCase) Run(t *testing.T, h StoreHarness) error {
	tr := &storeTrial{trial: newTrial(), harness: h, t: t}
	if t == nil {
		defer tr.removeDirs()
	}
	return tr.try(c.Name, c.Rule, h.Timeout, tr.open, func(ctx context.Context) {
		tr.must(tr.err)
		c.run(ctx, tr)
	})
}

// StoreCases returns the cases that h supports: all except those whose field of h is nil.
func StoreCases(h StoreHarness) []StoreCase {
	cases := []StoreCase{
		{"missing", "nil and an error wrapping ErrNotFound: key is not in the store.", tryMissing},
		{"put", "Put sets the value of key.", tryPut},
		{"values", "Every sequence of bytes is a value, the empty one included; an empty value is not the " +
			"same as none.", tryValues},
		{"keys", "Every string is a key: the empty one, and ones that hold slashes, zero bytes or no valid " +
			"UTF-8, too.", tryKeys},
		{"keys-differ", "Keys that differ in any byte, if only in case, are different.", tryKeysDiffer},
		{"large", "A node needs a few short keys, and values of up to 1 MiB and 8 KiB for the infos that it is to " +
			"keep", tryLarge},
		{"too-long", "What is too long for a store, it refuses with an error.", tryTooLong},
		{"delete", "nil: key is not in the store, durably, as after a Put.", tryDelete},
		{"delete-missing", "That key is not in the store is no error.", tryDeleteMissing},
		{"atomic", "Each call is atomic: of a Get beside a Put, the Get returns either the old value or " +
			"the new one, whole.", tryAtomic},
		{"sees-put", "A Get that begins after a Put has returned sees its value.", trySeesPut},
		{"concurrent", "A store is safe for concurrent use.", tryConcurrent},
		{"given-bytes", "No call changes or keeps the bytes it is given, and the bytes it returns are the " +
			"caller's, to keep and to change.", tryGivenBytes},
		{"returned-bytes", "the bytes it returns are the caller's, to keep and to change.", tryReturnedBytes},
		{"ended-context", "A call whose ctx ended before it does nothing, and its error wraps ctx.Err().",
			tryEndedContext},
		{"context-ends", "If ctx cut the call short, the error wraps ctx.Err().", tryContextEnds},
		{"waiting", "One whose ctx ends during it may be cut short, and is where waiting is all it does; a " +
			"write to a disk may run to its end and return what came of it.", tryWaiting},
		{"failing", "nil and an error that does not: it is not known whether key is in the store.",
			tryFailing},
		{"reopen", "nil: the value is durable.", tryReopen},
		{"crash-after-put", "A crash from now on, of the process or of the machine, leaves it in the " +
			"store, as far as the kind of store survives a crash at all.", tryCrashAfterPut},
		{"crash-after-delete", "nil: key is not in the store, durably, as after a Put.", tryCrashAfterDelete},
		{"crash-during-put", "A crash during Put leaves the old value or the new one.", tryCrashDuringPut},
		{"second-process", "A Get that begins after a Put has returned sees its value.", trySecondProcess},
	}
	left := map[string]bool{
		"waiting": h.Waiting == nil, "failing": h.Failing == nil, "reopen": h.Reopen == nil, "second-process": h.Second == nil,
		"crash-after-put": h.Crash == nil, "crash-after-delete": h.Crash == nil, "crash-during-put": h.Crash == nil,
	}
	return slices.DeleteFunc(cases, func(c StoreCase) bool { return left[c.Name] })
}

// storeTrial is one run of a case.
type storeTrial struct {
	trial
	harness StoreHarness
	t       *testing.T
	dirs    []string // temporary directories; the last one belongs to s
	s       storage.Store
	err     error // error of creating a directory
}

func (tr *storeTrial) open() {
	if dir := tr.newDir(); tr.err == nil {
		tr.s = tr.harness.Open(tr.t, dir)
	}
}

func (tr *storeTrial) newDir() (dir string) {
	if tr.t != nil {
		dir = tr.t.TempDir()
	} else {
		dir, tr.err = os.MkdirTemp("", "gossiptest")
	}
	tr.dirs = append(tr.dirs, dir)
	return dir
}

func (tr *storeTrial) removeDirs() {
	for _, dir := range tr.dirs {
		os.RemoveAll(dir)
	}
}

// replace replaces the store by the result of f, which is called on the goroutine of the test.
func (tr *storeTrial) replace(ctx context.Context, f func() storage.Store) {
	tr.onTest(ctx, func() { tr.s = f() })
	tr.must(tr.err)
}

func (tr *storeTrial) reopen(ctx context.Context) {
	tr.replace(ctx, func() storage.Store { return tr.harness.Reopen(tr.t, tr.s, tr.dirs[len(tr.dirs)-1]) })
}

func (tr *storeTrial) crash(ctx context.Context) {
	tr.replace(ctx, func() storage.Store {
		dir, image := tr.dirs[len(tr.dirs)-1], tr.newDir()
		if tr.err != nil {
			return nil
		}
		return tr.harness.Crash(tr.t, tr.s, dir, image)
	})
}

func putValue(ctx context.Context, s storage.Store, key string, value []byte) error {
	if err := s.Put(ctx, key, value); err != nil {
		return fmt.Errorf("put of %s, %d bytes: %w", showKey(key), len(value), err)
	}
	return nil
}

func deleteKey(ctx context.Context, s storage.Store, key string) error {
	if err := s.Delete(ctx, key); err != nil {
		return fmt.Errorf("delete of %s: %w", showKey(key), err)
	}
	return nil
}

func getValue(ctx context.Context, s storage.Store, key string) ([]byte, error) {
	value, err := s.Get(ctx, key)
	if err != nil {
		return nil, fmt.Errorf("get of %s: %w", showKey(key), err)
	}
	return value, nil
}

// wantValue checks that the value of key is want.
func wantValue(ctx context.Context, s storage.Store, key string, want []byte) error {
	got, err := getValue(ctx, s, key)
	if err != nil {
		return err
	}
	return sameValue(key, got, want)
}

func sameValue(key string, got, want []byte) error {
	if bytes.Equal(got, want) {
		return nil
	}
	return fmt.Errorf("a Get of %s returned %s, want %s", showKey(key), showValue(got), showValue(want))
}

func wantMissing(ctx context.Context, s storage.Store, key string) error {
	value, err := s.Get(ctx, key)
	if value != nil || !errors.Is(err, storage.ErrNotFound) {
		return fmt.Errorf("a Get of %s, which is not there, returned %s and error %v, want nil and one that wraps ErrNotFound",
			showKey(key), showValue(value), err)
	}
	return nil
}

func showKey(key string) string {
	if len(key) > 40 {
		return fmt.Sprintf("a key of %d bytes", len(key))
	}
	return fmt.Sprintf("key %q", key)
}

func showValue(value []byte) string {
	if value == nil {
		return "nil"
	}
	if len(value) > 40 {
		return fmt.Sprintf("%d bytes that begin with %q", len(value), value[:20])
	}
	return fmt.Sprintf("%q", value)
}

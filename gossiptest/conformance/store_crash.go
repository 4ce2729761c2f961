package conformance

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/storage"
)

// fillStore writes a set of values that differ for each round number. It also deletes one key, and deletes and recreates
// another.
func (tr *storeTrial) fillStore(ctx context.Context, round int) {
	for i, key := range storeKeys {
		tr.must(putValue(ctx, tr.s, key, fmt.Appendf(nil, "%d of %d", round, i)))
	}
	tr.must(
		putValue(ctx, tr.s, "empty", nil),
		putValue(ctx, tr.s, "large", testFrame(round, 5000+round)),
		putValue(ctx, tr.s, "deleted", []byte("value")),
		deleteKey(ctx, tr.s, "deleted"),
		putValue(ctx, tr.s, "deleted before", nil),
		deleteKey(ctx, tr.s, "deleted before"),
		putValue(ctx, tr.s, "deleted before", fmt.Append(nil, round)))
}

// checkFilled checks that the store holds the values that fillStore wrote in the given round. Any error starts with
// prefix.
func (tr *storeTrial) checkFilled(ctx context.Context, prefix string, round int) {
	for i, key := range storeKeys {
		tr.mustAfter(prefix, wantValue(ctx, tr.s, key, fmt.Appendf(nil, "%d of %d", round, i)))
	}
	tr.mustAfter(prefix,
		wantValue(ctx, tr.s, "empty", nil),
		wantValue(ctx, tr.s, "large", testFrame(round, 5000+round)),
		wantValue(ctx, tr.s, "deleted before", fmt.Append(nil, round)))
	tr.mustFollow(deletedRule, prefix, wantMissing(ctx, tr.s, "deleted"))

	m := model{"deleted": nil}
	for _, key := range slices.Concat(storeKeys, []string{"empty", "large", "deleted before"}) {
		m[key] = []byte{} // only its presence matters
	}
	tr.settleList(ctx, outlastRule, tr.s, m.ledger(), prefix)
}

func tryReopen(ctx context.Context, tr *storeTrial) {
	for round := range 3 {
		tr.fillStore(ctx, round)
		for range 2 { // the second time, reopen a store that has had no writes since it was opened
			tr.reopen(ctx)
			tr.checkFilled(ctx, "after the store was opened again", round)
		}
	}
	large := largeValue(0)
	tr.must(putValue(ctx, tr.s, "largest", large), putValue(ctx, tr.s, "next", []byte("value")))
	tr.reopen(ctx)
	tr.mustAfter("after a store with a large value was opened again",
		wantValue(ctx, tr.s, "largest", large), wantValue(ctx, tr.s, "next", []byte("value")))
}

func tryCrashAfterPut(ctx context.Context, tr *storeTrial) {
	for round := range 3 {
		tr.fillStore(ctx, round)
		for range 2 {
			tr.crash(ctx)
			tr.checkFilled(ctx, "after a crash", round)
		}
		value := fmt.Append(nil, round)
		tr.must(putValue(ctx, tr.s, "last", value)) // the final write, so no later write can flush it to disk
		tr.crash(ctx)
		tr.mustAfter("after a crash", wantValue(ctx, tr.s, "last", value))
	}
	large := largeValue(0)
	tr.must(putValue(ctx, tr.s, "last", large))
	tr.crash(ctx)
	tr.mustAfter("after a crash", wantValue(ctx, tr.s, "last", large))
}

func tryCrashAfterDelete(ctx context.Context, tr *storeTrial) {
	for range 3 {
		tr.must(putValue(ctx, tr.s, "key", []byte("value")), putValue(ctx, tr.s, "other", nil))
		tr.crash(ctx)
		tr.must(deleteKey(ctx, tr.s, "key"))
		tr.crash(ctx)
		tr.mustAfter("after a crash", wantMissing(ctx, tr.s, "key"), breaks(durableRule, wantValue(ctx, tr.s, "other", nil)))
	}
}

// tryCrashDuringPut crashes the store at various moments during a series of Puts of numbered values. The surviving
// value must be intact, and no older than the last Put that had returned.
func tryCrashDuringPut(ctx context.Context, tr *storeTrial) {
	value := func(n int64) []byte {
		return append(fmt.Appendf(nil, "%d:", n), testFrame(int(n), 2000+int(n)*37%6000)...)
	}
	tr.must(putValue(ctx, tr.s, "key", value(0)))
	tr.must(putValue(ctx, tr.s, "other", []byte("value")))
	var n int64
	hasTime := tr.budget(2 * time.Second)
	for moment := 0; moment < 24 || moment < scaled(96, 24) && hasTime(); moment++ {
		// These hold the sequence numbers of the last Put that started and of the last Put that returned.
		var begun, over atomic.Int64
		begun.Store(n)
		over.Store(n)
		s := tr.s
		first := make(chan struct{})
		writing, stop := context.WithCancel(ctx)
		defer stop()
		wrote := background(func() error {
			for i := n + 1; writing.Err() == nil; i++ {
				begun.Store(i)
				if i == n+1 {
					close(first)
				}
				if err := s.Put(writing, "key", value(i)); err != nil {
					return nil // stop writing; Put is expected to fail after the crash
				}
				over.Store(i)
			}
			return nil
		})
		<-first
		for range moment % 24 {
			runtime.Gosched()
		}
		oldest := over.Load()
		tr.crash(ctx)
		newest := begun.Load()
		stop()
		<-wrote

		got, err := getValue(ctx, tr.s, "key")
		tr.mustAfter("after a crash during Put", err)
		if _, err := fmt.Sscanf(string(got), "%d:", &n); err != nil || !bytes.Equal(got, value(n)) {
			tr.fatalf("after a crash during Put, Get returned %s, which is not a value that was passed to Put", showValue(got))
		}
		if n < oldest {
			tr.cite(durableRule)
		}
		if n < oldest || n > newest {
			tr.fatalf("after a crash during Put, Get returned value %d, though the Put of value %d had returned before the "+
				"crash and the last Put to start was of value %d", n, oldest, newest)
		}

		// What the interrupted Put has left behind, such as a temporary file, must not affect a shorter value.
		tr.mustAfter("after a crash during Put", wantValue(ctx, tr.s, "other", []byte("value")))
		tr.under(durableRule, func() {
			tr.mustAfter("after a crash during Put",
				putValue(ctx, tr.s, "key", []byte("short")), wantValue(ctx, tr.s, "key", []byte("short")),
				putValue(ctx, tr.s, "key", got), wantValue(ctx, tr.s, "key", got))
		})
	}
	tr.crashDuringLargePuts(ctx)
	tr.crashDuringCompaction(ctx)
}

// tryTornWrite produces crashes that timing rarely does.
func tryTornWrite(ctx context.Context, tr *storeTrial) {
	tr.must(putValue(ctx, tr.s, "other", []byte("value")))
	if appends, overwrites := tr.tearAppends(ctx), tr.tearOverwrite(ctx); !appends && !overwrites {
		tr.doesNotApply("the case applies only to a store whose Put appends to one file, or overwrites the old value")
	}
}

// tearAppends reports whether all that a Put does is append to one file. If so, any part of the appended bytes is a state
// that a crash can leave. The store must open, and must not lose what it writes after them.
func (tr *storeTrial) tearAppends(ctx context.Context) bool {
	half := func(n int) int { return n / 2 }
	for round, kept := range []func(n int) int{half, func(int) int { return 1 }, func(n int) int { return n - 1 }, half} {
		old, value := testFrame(round, 100), testFrame(round+7, 9000)
		if round == 3 {
			value = largeValue(0)
		}
		tr.must(putValue(ctx, tr.s, "key", old))
		dir := tr.dirs[len(tr.dirs)-1]
		before := readFiles(dir)
		tr.must(putValue(ctx, tr.s, "key", value))
		after := readFiles(dir)
		var changed []string
		for path, data := range after {
			if was, ok := before[path]; !ok || !bytes.Equal(was, data) {
				changed = append(changed, path)
			}
		}
		if len(changed) != 1 || len(before) != len(after) || len(before[changed[0]]) == 0 || !bytes.HasPrefix(after[changed[0]], before[changed[0]]) {
			return round > 0
		}
		path := changed[0]
		size := len(before[path]) + kept(len(after[path])-len(before[path]))
		if err := os.Truncate(path, int64(size)); err != nil {
			tr.skip(err.Error())
		}
		tr.crash(ctx)
		tr.must(os.WriteFile(path, after[path], 0o600)) // the old store still has to close

		const what = "after a crash that left a part of what Put appends"
		_, err := oneOf(ctx, tr.s, "key", old, value)
		tr.mustAfter(what, err, putValue(ctx, tr.s, "key", []byte("later")))
		tr.crash(ctx)
		tr.mustFollow(durableRule, what+", another Put and another crash",
			wantValue(ctx, tr.s, "key", []byte("later")), wantValue(ctx, tr.s, "other", []byte("value")))
	}
	return true
}

// readFiles returns the contents of the files under dir by their paths, or nil if a file is large or cannot be read.
func readFiles(dir string) map[string][]byte {
	files := make(map[string][]byte)
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		if info, err := d.Info(); err != nil || info.Size() > 16<<20 {
			return fs.ErrInvalid
		}
		files[path], err = os.ReadFile(path)
		return err
	})
	if err != nil {
		return nil
	}
	return files
}

// trySecondProcess opens the store a second time. If the store refuses, the first instance must keep working. If it
// does not, both instances must see the same values.
func trySecondProcess(ctx context.Context, tr *storeTrial) {
	tr.must(putValue(ctx, tr.s, "key", []byte("first")), putValue(ctx, tr.s, "gone", nil))
	var second storage.Store
	var refused error
	tr.onTest(ctx, func() { second, refused = tr.harness.Second(tr.t, tr.dirs[len(tr.dirs)-1]) })
	if refused != nil {
		tr.mustAfter("after a second process was refused",
			wantValue(ctx, tr.s, "key", []byte("first")),
			putValue(ctx, tr.s, "key", []byte("again")),
			wantValue(ctx, tr.s, "key", []byte("again")),
			wantValue(ctx, tr.s, "gone", nil))
		return
	}
	tr.mustAfter("in a second process", wantValue(ctx, second, "key", []byte("first")), deleteKey(ctx, second, "gone"))
	stores, names := []storage.Store{tr.s, second}, []string{"first", "second"}
	for i := range 6 {
		key, value, writer := fmt.Sprint("key", i%2), fmt.Append(nil, i), i/2%2
		tr.mustAfter("in the "+names[writer]+" process", putValue(ctx, stores[writer], key, value))
		for k, s := range stores {
			tr.mustAfter(fmt.Sprintf("in the %s process, after a Put in the %s one", names[k], names[writer]),
				wantValue(ctx, s, key, value))
		}
	}
	tr.must(wantMissing(ctx, tr.s, "gone"))
	for i := range 4 {
		key, writer, reader := fmt.Sprint("listed/", i), i%2, 1-i%2
		what := fmt.Sprintf("in the %s process, after a write in the %s one", names[reader], names[writer])
		tr.must(putValue(ctx, stores[writer], key, nil))
		tr.mustAfter(what, wantKeys(ctx, stores[reader], "listed/", key))
		tr.must(deleteKey(ctx, stores[writer], key))
		tr.mustAfter(what, wantKeys(ctx, stores[reader], "listed/"))
	}
}

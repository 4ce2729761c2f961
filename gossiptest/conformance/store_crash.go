package conformance

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"sync/atomic"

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
		wantMissing(ctx, tr.s, "deleted"),
		wantValue(ctx, tr.s, "deleted before", fmt.Append(nil, round)))
}

func tryReopen(ctx context.Context, tr *storeTrial) {
	for round := range 3 {
		tr.fillStore(ctx, round)
		for range 2 { // the second time, reopen a store that has had no writes since it was opened
			tr.reopen(ctx)
			tr.checkFilled(ctx, "after the store was opened again", round)
		}
	}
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
}

func tryCrashAfterDelete(ctx context.Context, tr *storeTrial) {
	for range 3 {
		tr.must(putValue(ctx, tr.s, "key", []byte("value")), putValue(ctx, tr.s, "other", nil))
		tr.crash(ctx)
		tr.must(deleteKey(ctx, tr.s, "key"))
		tr.crash(ctx)
		tr.mustAfter("after a crash", wantMissing(ctx, tr.s, "key"), wantValue(ctx, tr.s, "other", nil))
	}
}

// tryCrashDuringPut crashes the store at various moments during a series of Puts of numbered values. The surviving
// value must be intact, and no older than the last Put that had returned.
func tryCrashDuringPut(ctx context.Context, tr *storeTrial) {
	value := func(n int64) []byte {
		return append(fmt.Appendf(nil, "%d:", n), testFrame(int(n), 2000+int(n)*37%6000)...)
	}
	tr.must(putValue(ctx, tr.s, "key", value(0)))
	var n int64
	for moment := range 24 {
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
		for range moment {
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
		if n < oldest || n > newest {
			tr.fatalf("after a crash during Put, Get returned value %d, though the Put of value %d had returned before the "+
				"crash and the last Put to start was of value %d", n, oldest, newest)
		}
	}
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
}

package conformance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/storage"
)

func tryAtomic(ctx context.Context, tr *storeTrial) {
	values := [][]byte{bytes.Repeat([]byte("a"), 100), bytes.Repeat([]byte("b"), 5000), bytes.Repeat([]byte("c"), 1)}
	tr.must(putValue(ctx, tr.s, "key", values[0]))
	var over atomic.Bool
	write := func() error {
		defer over.Store(true)
		for i := range 100 {
			if err := putValue(ctx, tr.s, "key", values[i%len(values)]); err != nil {
				return err
			}
			// Vary the interleaving. The first 50 writes run back to back, so that calls overlap. Later writes
			// yield or sleep, so that readers run between them. In a synctest bubble, the sleeping readers wake
			// only while the writers sleep too.
			switch {
			case i < 50:
			case i%2 == 0:
				runtime.Gosched()
			default:
				time.Sleep(time.Nanosecond)
			}
		}
		return nil
	}
	read := func() error {
		for n := 0; n < 1000 && !over.Load(); n++ {
			if n%10 == 0 {
				time.Sleep(time.Nanosecond) // let a writer run
			}
			if _, err := oneOf(ctx, tr.s, "key", values...); err != nil {
				return err
			}
		}
		return nil
	}
	err := concurrently(write, write, read, read)
	if _, ok := errors.AsType[failedCallError](err); ok {
		tr.cite(concurrentRule)
	}
	tr.must(err)

	// A store may split a large value into parts.
	values = [][]byte{largeValue(0), largeValue(1)[:largestValue*2/3]}
	tr.must(putValue(ctx, tr.s, "key", values[0]))
	for i, hasTime := 1, tr.budget(time.Second); i <= 4 && hasTime(); i++ {
		wrote := background(func() error { return putValue(ctx, tr.s, "key", values[i%2]) })
		for n := 0; n < 10 && len(wrote) == 0; n++ {
			_, err := oneOf(ctx, tr.s, "key", values...)
			tr.mustAfter("during the Put of a large value", err)
			time.Sleep(time.Microsecond << n)
		}
		tr.must(<-wrote)
		tr.must(wantValue(ctx, tr.s, "key", values[i%2]))
	}
}

func trySeesPut(ctx context.Context, tr *storeTrial) {
	for i := range 20 {
		want := testFrame(i, 10+i)
		tr.must(<-background(func() error { return putValue(ctx, tr.s, "key", want) }))
		see := func() error { return wantValue(ctx, tr.s, "key", want) }
		tr.must(concurrently(see, see, see))
	}
	tr.must(<-background(func() error { return deleteKey(ctx, tr.s, "key") }))
	miss := func() error { return wantMissing(ctx, tr.s, "key") }
	tr.must(concurrently(miss, miss, miss))
}

// tryConcurrent calls Put, Get and Delete from several goroutines and checks that calls on one key do not affect
// other keys.
func tryConcurrent(ctx context.Context, tr *storeTrial) {
	const writers, rounds = 8, 10
	key := func(w int) string { return fmt.Sprintf("key/%d", w) }
	var fs []func() error
	for w := range writers {
		fs = append(fs, func() error {
			for i := range rounds {
				value, passing := testFrame(w*rounds+i, 100+w), fmt.Sprintf("passing/%d/%d", w, i)
				if err := errors.Join(
					putValue(ctx, tr.s, key(w), value),
					wantValue(ctx, tr.s, key(w), value),
					putValue(ctx, tr.s, passing, value),
					putValue(ctx, tr.s, "shared", value),
					deleteKey(ctx, tr.s, passing),
					wantMissing(ctx, tr.s, passing),
				); err != nil {
					return err
				}
			}
			return nil
		})
	}
	tr.mustAfter("during concurrent calls for other keys", concurrently(fs...))
	for w := range writers {
		tr.mustAfter("after calls for other keys", wantValue(ctx, tr.s, key(w), testFrame(w*rounds+rounds-1, 100+w)))
	}
}

// wantContextError checks the result of a call whose context is done. The call must return no value and an error
// wrapping ctx.Err().
func wantContextError(ctx context.Context, call string, value []byte, err error) error {
	if value != nil || !errors.Is(err, ctx.Err()) || errors.Is(err, storage.ErrNotFound) {
		return fmt.Errorf("%s returned %s and error %v, want nil and an error that wraps %v and not ErrNotFound",
			call, showValue(value), err, ctx.Err())
	}
	return nil
}

func tryEndedContext(ctx context.Context, tr *storeTrial) {
	tr.must(putValue(ctx, tr.s, "key", []byte("old")))
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	past, cancel := context.WithDeadline(ctx, time.Time{})
	defer cancel()
	for _, ended := range []context.Context{canceled, past} {
		for _, key := range []string{"key", "other"} {
			value, err := tr.s.Get(ended, key)
			tr.mustAfter("with a done context",
				wantContextError(ended, "Get of "+showKey(key), value, err),
				wantContextError(ended, "Put of "+showKey(key), nil, tr.s.Put(ended, key, []byte("new"))),
				wantContextError(ended, "Delete of "+showKey(key), nil, tr.s.Delete(ended, key)))
		}
		_, err := tr.s.List(ended, "")
		tr.mustAfter("with a done context", wantContextError(ended, "List", nil, err))
		tr.mustAfter("after calls with a done context",
			wantValue(ctx, tr.s, "key", []byte("old")), wantMissing(ctx, tr.s, "other"))
	}
}

// tryContextEnds cancels contexts while calls are in progress. Such a call may succeed or fail, but it must take
// effect completely or not at all. A write that fails may do so at any time.
func tryContextEnds(ctx context.Context, tr *storeTrial) {
	// cancelDuring calls f with a context that is canceled concurrently. It returns f's error, and what is wrong with it.
	cancelDuring := func(call string, f func(ctx context.Context) ([]byte, error)) (err, wrong error) {
		ends, cancel := context.WithCancel(ctx)
		go cancel()
		value, err := f(ends)
		wasDone := ends.Err() != nil // otherwise the error has another cause, such as a connection that is not back yet
		cancel()
		if err != nil && wasDone {
			wrong = wantContextError(ends, call+", when its context was done,", value, err)
		}
		return err, wrong
	}

	l := ledger{}
	check := func(rule, circumstances, key string) {
		// A client may drop its connection to interrupt a call, and fail until it has another.
		tr.under(rule, func() { tr.settle(ctx, l, circumstances, key) })
	}

	// Each step checks the data before the error, because a store that has lost a value returns the wrong error too.
	tr.must(l.write(ctx, tr.s, "key", testFrame(0, 3000)))
	for i, hasTime := 0, tr.budget(10*time.Second); i < 20 && hasTime(); i++ {
		value := testFrame(i+1, 3000+i)
		err, wrong := cancelDuring("Put", func(ctx context.Context) ([]byte, error) { return nil, tr.s.Put(ctx, "key", value) })
		l.record("key", value, err)
		if err == nil {
			check(seesPutRule, "after a Put that succeeded while it was canceled", "key")
		} else {
			check(atomicRule, "after a Put that was canceled", "key")
		}
		tr.must(wrong)

		var got []byte
		err, wrong = cancelDuring("Get", func(ctx context.Context) (_ []byte, err error) {
			got, err = tr.s.Get(ctx, "key")
			return got, err
		})
		if err == nil {
			wrong, _ = l.check("key", got, nil)
			tr.mustFollow(keepsRule, "when a Get was canceled", wrong)
		} else {
			check(keepsRule, "after a Get that was canceled", "key")
		}
		tr.must(wrong)

		// This is the first write that has to succeed since the canceled Put, so either call may be the cause of a failure.
		tr.insist(ctx, l, "after canceled writes and reads", "passing", value)
		err, wrong = cancelDuring("Delete", func(ctx context.Context) ([]byte, error) { return nil, tr.s.Delete(ctx, "passing") })
		l.record("passing", nil, err)
		if err == nil {
			check(deletedRule, "after a Delete that succeeded while it was canceled", "passing")
		} else {
			check(atomicRule, "after a Delete that was canceled", "passing")
		}
		tr.must(wrong)
	}

	const what = "after canceled writes, and a Put that succeeded"
	keys := []string{"key", "passing"}
	for _, key := range keys {
		tr.insist(ctx, l, "after canceled writes", key, []byte("last"))
	}
	for _, key := range keys {
		check(seesPutRule, what, key)
	}
}

func tryWaiting(ctx context.Context, tr *storeTrial) {
	tr.replace(ctx, func() storage.Store { return tr.harness.Waiting(tr.t, tr.newDir()) })
	var calls []blockingCall
	for _, c := range []struct {
		name string
		call func(ctx context.Context) ([]byte, error)
	}{
		{"Get", func(ctx context.Context) ([]byte, error) { return tr.s.Get(ctx, "key") }},
		{"Put", func(ctx context.Context) ([]byte, error) { return nil, tr.s.Put(ctx, "key", []byte("value")) }},
		{"Delete", func(ctx context.Context) ([]byte, error) { return nil, tr.s.Delete(ctx, "key") }},
		{"List", func(ctx context.Context) ([]byte, error) {
			_, err := tr.s.List(ctx, "")
			return nil, err
		}},
	} {
		ends, cancel := context.WithCancel(ctx)
		defer cancel()
		calling := background(func() error {
			value, err := c.call(ends)
			if ends.Err() == nil {
				return fmt.Errorf("%s returned error %v without blocking, although the store came from StoreHarness.Waiting", c.name, err)
			}
			return breaks(interruptedRule, wantContextError(ends, c.name+", when its context was done,", value, err))
		})
		tr.waitIdle(ctx)
		cancel()
		tr.must(tr.awaitCanceled(ctx, c.name, waitingRule, calling))
		tr.must(returnsEarly(ctx, c.name, cancelLimit, func(ctx context.Context) error {
			_, err := c.call(ctx)
			return err
		}))
		calls = append(calls, blockingCall{c.name, waitingRule, func(ctx context.Context) { c.call(ctx) }})
	}
	tr.cancelInFlight(ctx, calls...)
}

// tryFailing checks that every call on a failing store returns an error, and that Get does not report the failure
// as a missing key or a damaged value.
func tryFailing(ctx context.Context, tr *storeTrial) {
	tr.replace(ctx, func() storage.Store { return tr.harness.Failing(tr.t, tr.newDir()) })
	for range 2 {
		value, err := tr.s.Get(ctx, "key")
		if err == nil || value != nil || errors.Is(err, storage.ErrNotFound) || errors.Is(err, storage.ErrDamaged) {
			tr.fatalf("a Get returned %s and error %v, want nil and an error that wraps neither ErrNotFound nor ErrDamaged", showValue(value), err)
		}
		if tr.s.Put(ctx, "key", []byte("value")) == nil {
			tr.cite(durableRule)
			tr.fatalf("a Put returned nil, want an error")
		}
		if tr.s.Delete(ctx, "key") == nil {
			tr.cite(deletedRule)
			tr.fatalf("a Delete returned nil, want an error")
		}
		if keys, err := tr.s.List(ctx, ""); err == nil {
			tr.cite(listFailsRule)
			tr.fatalf("a List returned %d keys and no error, want an error", len(keys))
		}
	}
}

// storeKeys lists keys that a store might reject or confuse with each other, for example if it uses keys as file
// names.
var storeKeys = []string{
	"key", "Key", "KEY", "key ", " key", "key.", "key.tmp", "key~", "key\n", "key\x00", "key\x00key", "ke", "k",
	"", ".", "..", "/", "//", "a/b", "a/b/", "/a/b", "a", "b", "../../a", "a/../b", `a\b`, "C:", "CON", "con", "-rf",
	"\x00", "\xff", "\xfe\xff", "a\xc3", "ä", "a\u0308", "Ä", "日本", "%2e", "%2E", "a=b", "a%b", "*", "lock", "LOCK",
	strings.Repeat("k", 60), strings.Repeat("k", 59) + "l",
	"\xfe", "\ufffd", "?", "_", "a_b", "a.b", "a-b", "a b", "a+b", "a:b", "a%2Fb", "1", "01", "1.0", "'", `"`,
}

func tryMissing(ctx context.Context, tr *storeTrial) {
	for _, key := range storeKeys {
		tr.must(wantMissing(ctx, tr.s, key))
		tr.cite(keysRule) // only the first key is an ordinary one
	}
}

func tryPut(ctx context.Context, tr *storeTrial) {
	for _, value := range []string{"one", "a longer one", "two", "two", ""} {
		if value == "" {
			tr.cite(valuesRule)
		}
		tr.must(putValue(ctx, tr.s, "key", []byte(value)))
		for range 2 {
			tr.must(wantValue(ctx, tr.s, "key", []byte(value)))
		}
	}
}

func tryValues(ctx context.Context, tr *storeTrial) {
	every := make([]byte, 256)
	for i := range every {
		every[i] = byte(i)
	}
	for _, value := range [][]byte{
		{}, nil, {0}, {'\n'}, []byte("\r\n"), []byte(" a "), []byte("a\n"), []byte("null"), every, testFrame(1, 1000),
		bytes.Repeat([]byte{0}, 4096), testFrame(2, 8<<10), {1, 0, 0}, {0, 0, 1}, {0xff}, []byte("007"), []byte("1e3"),
		[]byte("18446744073709551615"), []byte("\x1f\x8b\x08 looks compressed"), []byte("\xef\xbb\xbftext"),
	} {
		tr.must(putValue(ctx, tr.s, "key", value))
		tr.must(wantValue(ctx, tr.s, "key", value))
	}
}

func tryKeys(ctx context.Context, tr *storeTrial) {
	for _, key := range storeKeys {
		tr.must(putValue(ctx, tr.s, key, []byte("one")))
		tr.must(wantValue(ctx, tr.s, key, []byte("one")))
		tr.must(deleteKey(ctx, tr.s, key))
		tr.must(wantMissing(ctx, tr.s, key))
	}
}

// tryKeysDiffer stores a different value under each key and then deletes the keys one by one, checking that no two
// keys collide.
func tryKeysDiffer(ctx context.Context, tr *storeTrial) {
	value := func(i int) []byte { return fmt.Appendf(nil, "of %q", storeKeys[i]) }
	for i, key := range storeKeys {
		tr.must(wantMissing(ctx, tr.s, key))
		tr.must(putValue(ctx, tr.s, key, value(i)))
	}
	for i, key := range storeKeys {
		tr.must(wantValue(ctx, tr.s, key, value(i)))
	}
	for i, key := range storeKeys {
		tr.mustAfter("after others were deleted", wantValue(ctx, tr.s, key, value(i)))
		tr.must(deleteKey(ctx, tr.s, key))
	}
}

// tryLarge stores a key and values of the maximum size that a node writes by default.
func tryLarge(ctx context.Context, tr *storeTrial) {
	key := strings.Repeat("k", 100)
	for i := range 2 {
		value := testFrame(i, largestValue)
		tr.must(putValue(ctx, tr.s, key, value))
		tr.must(wantValue(ctx, tr.s, key, value))
	}
}

// tryTooLong stores very long keys and values. The store may accept or reject them, but must not corrupt any other
// entry.
func tryTooLong(ctx context.Context, tr *storeTrial) {
	huge := testFrame(3, 4<<20)
	// A server may close the connection over an oversized request, so the next calls may fail too.
	l, what := ledger{}, fmt.Sprintf("after a Put of %d bytes", len(huge))
	tr.must(l.write(ctx, tr.s, "key", []byte("old")))
	l.write(ctx, tr.s, "key", huge) // the ledger records a failure
	tr.settleUnder(ctx, tr.cited(), tr.s, l, what)
	tr.insist(ctx, l, what, "key", []byte("new"))

	for i, n := range []int{100, 255, 256, 1 << 10, 4 << 10, 1 << 16, 1 << 17} {
		for _, end := range []string{"a", "b"} {
			key := strings.Repeat("k", n-1) + end
			if l.write(ctx, tr.s, key, fmt.Appendf(nil, "%d%s", i, end)) != nil {
				delete(l, key) // Get may reject the key too
			}
		}
	}
	tr.settleUnder(ctx, tr.cited(), tr.s, l, "after storing long keys")
}

func tryDelete(ctx context.Context, tr *storeTrial) {
	for i := range 3 {
		value := fmt.Append(nil, i)
		tr.must(putValue(ctx, tr.s, "key", value), putValue(ctx, tr.s, "neighbor", value))
		tr.must(deleteKey(ctx, tr.s, "key"))
		tr.must(wantMissing(ctx, tr.s, "key"), wantValue(ctx, tr.s, "neighbor", value))
	}
}

func tryDeleteMissing(ctx context.Context, tr *storeTrial) {
	for _, key := range storeKeys {
		tr.must(deleteKey(ctx, tr.s, key))
	}
	tr.must(putValue(ctx, tr.s, "key", nil))
	for range 3 {
		tr.must(deleteKey(ctx, tr.s, "key"))
	}
	tr.must(wantMissing(ctx, tr.s, "key"))
}

func tryGivenBytes(ctx context.Context, tr *storeTrial) {
	want, given := testFrame(1, 200), testFrame(1, 200)
	for range 2 { // the second Put stores an unchanged value
		tr.must(putValue(ctx, tr.s, "key", given[:100]))
		tr.must(sameFrame("after a Put, its value argument", given[:100], want[:100]))
		tr.must(sameFrame("after a Put, its value argument including the spare capacity", given, want))
	}
	clear(given)
	tr.mustAfter("after the bytes passed to Put were changed", wantValue(ctx, tr.s, "key", want[:100]))
}

func tryReturnedBytes(ctx context.Context, tr *storeTrial) {
	one, two := testFrame(1, 100), testFrame(2, 100)
	tr.must(putValue(ctx, tr.s, "one", one), putValue(ctx, tr.s, "two", two))
	held, err := getValue(ctx, tr.s, "one")
	tr.must(err)
	tr.must(wantValue(ctx, tr.s, "two", two))
	tr.must(putValue(ctx, tr.s, "one", two))
	tr.must(wantValue(ctx, tr.s, "one", two))
	tr.must(deleteKey(ctx, tr.s, "one"))
	tr.must(sameFrame("after later calls, the value that Get returned", held, one))
	held, err = getValue(ctx, tr.s, "two")
	tr.must(err)
	clear(held[:cap(held)])
	tr.mustAfter("after the bytes returned by an earlier Get were changed", wantValue(ctx, tr.s, "two", two))

	tr.must(putValue(ctx, tr.s, "one", one))
	keys, err := listKeys(ctx, tr.s, "two")
	tr.must(err)
	tr.must(wantKeys(ctx, tr.s, "one", "one"))
	tr.mustAfter("after a later List, the result of an earlier one has changed", sameKeys("two", keys, []string{"two"}))
	clear(keys[:cap(keys)])
	tr.mustAfter("after the result of an earlier List was changed", wantKeys(ctx, tr.s, "two", "two"))
}

// oneOf returns the value that s stores under key. It also returns an error if that value is not in the list
// "wants".
func oneOf(ctx context.Context, s storage.Store, key string, wants ...[]byte) ([]byte, error) {
	got, err := getValue(ctx, s, key)
	if err == nil && !slices.ContainsFunc(wants, func(want []byte) bool { return bytes.Equal(got, want) }) {
		if len(wants) == 1 {
			return got, sameValue(key, got, wants[0])
		}
		err = fmt.Errorf("a Get of %s returned %s, want one of %d other values", showKey(key), showValue(got), len(wants))
	}
	return got, err
}

package conformance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/storage"
)

// These are the rules of List.
const (
	listIncludesRule = "List must include each key that exists throughout the call, even if its value is replaced meanwhile."
	listOmitsRule    = "It must omit each key that is absent throughout the call."
	listPagesRule    = "List must return all matching keys, however many pages a server needs for them."
	listFailsRule    = "If it cannot complete, it must return an error."
	listEmptyRule    = "An empty result is not an error."
	listPrefixRule   = "It must match the prefix as strings.HasPrefix does: byte by byte, without wildcards, and so that the empty " +
		"prefix matches every key."
)

// An extraKeyError reports a key that List should have omitted.
type extraKeyError struct{ error }

func listKeys(ctx context.Context, s storage.Store, prefix string) ([]string, error) {
	keys, err := s.List(ctx, prefix)
	if err != nil {
		return nil, failedCallError{fmt.Errorf("list of prefix %.40q: %w", prefix, err)}
	}
	return keys, nil
}

// wantKeys checks that List returns exactly those of the stored keys that begin with prefix.
func wantKeys(ctx context.Context, s storage.Store, prefix string, stored ...string) error {
	got, err := listKeys(ctx, s, prefix)
	if err != nil {
		return err
	}
	return sameKeys(prefix, got, stored)
}

// sameKeys is like wantKeys for the result of a List that the caller has made.
func sameKeys(prefix string, got, stored []string) error {
	listed := keySet(got)
	want := slices.DeleteFunc(slices.Clone(stored), func(key string) bool { return !strings.HasPrefix(key, prefix) })
	for _, key := range want {
		if !listed[key] {
			return fmt.Errorf("a List of prefix %.40q returned %d different keys and no error, but not %s; want %d keys",
				prefix, len(listed), showKey(key), len(want))
		}
	}
	isWanted := keySet(want)
	for _, key := range got {
		switch {
		case isWanted[key]:
		case strings.HasPrefix(key, prefix):
			return extraKeyError{fmt.Errorf("a List of prefix %.40q returned %s, which is not in the store", prefix, showKey(key))}
		default:
			return fmt.Errorf("a List of prefix %.40q returned %s, which does not begin with the prefix", prefix, showKey(key))
		}
	}
	return nil
}

func keySet(keys []string) map[string]bool {
	set := make(map[string]bool, len(keys))
	for _, key := range keys {
		set[key] = true
	}
	return set
}

// mustList is like mustAfter for a check of List, but quotes listOmitsRule for a key that is not in the store.
func (tr *storeTrial) mustList(circumstances string, err error) {
	if _, ok := errors.AsType[extraKeyError](err); ok {
		tr.cite(listOmitsRule)
	}
	tr.mustAfter(circumstances, err)
}

// list lists all keys, and checks those of l. Its results are like those of ledger.read.
func (l ledger) list(ctx context.Context, s storage.Store) (wrong, failed error) {
	got, err := listKeys(ctx, s, "")
	if err != nil {
		return nil, err
	}
	listed := keySet(got)
	for _, key := range slices.Sorted(maps.Keys(l)) {
		switch {
		case slices.ContainsFunc(l.possible(key), func(value []byte) bool { return (value != nil) == listed[key] }):
		case listed[key]:
			return extraKeyError{fmt.Errorf("a List of all keys returned %s, which is not in the store", showKey(key))}, nil
		default:
			return fmt.Errorf("a List of all keys returned %d keys and no error, but not %s", len(got), showKey(key)), nil
		}
	}
	return nil, nil
}

// settleList repeats ledger.list until the store answers. It quotes rule if List keeps failing.
func (tr *storeTrial) settleList(ctx context.Context, rule string, s storage.Store, l ledger, circumstances string) {
	var wrong error
	failed := tr.repeat(ctx, func(ctx context.Context) (failed error) {
		wrong, failed = l.list(ctx, s)
		return failed
	})
	tr.under(listIncludesRule, func() { tr.mustList(circumstances, wrong) })
	tr.mustFollow(rule, circumstances, failed)
}

func tryList(ctx context.Context, tr *storeTrial) {
	const prefix = "gossip."
	tr.under(listEmptyRule, func() { tr.mustList("in a new store", wantKeys(ctx, tr.s, prefix)) })
	one, two := nodeKey(6), nodeKey(7)
	for range 3 {
		tr.must(putValue(ctx, tr.s, one, []byte("value")))
		tr.mustList("after a Put", wantKeys(ctx, tr.s, prefix, one))
		tr.must(putValue(ctx, tr.s, two, nil))
		tr.mustList("after a Put of an empty value", wantKeys(ctx, tr.s, prefix, one, two))
		tr.must(putValue(ctx, tr.s, one, largeValue(0)))
		tr.mustList("after a Put of a large value", wantKeys(ctx, tr.s, prefix, one, two))
		tr.must(deleteKey(ctx, tr.s, one))
		tr.mustList("after a Delete", wantKeys(ctx, tr.s, prefix, two))
		tr.must(deleteKey(ctx, tr.s, two), deleteKey(ctx, tr.s, nodeKey(8)))
		tr.mustList("after the Delete of all keys", wantKeys(ctx, tr.s, prefix))
	}
}

// patternKeys contains keys that tell a literal prefix from a pattern of SQL's LIKE, a glob, a regular expression or a subject of
// a broker, and from a range with a wrong upper bound.
var patternKeys = []string{
	"p%q", "p_q", "p*q", "p?q", "p.q", "p+q", "p>q", "p#q", "p$q", "p^q", "p|q", "p!q", "p[x]q", "p[q", "p(q", "p{x,y}q", `p\q`, `p\\q`,
	`p\%q`, "p'q", "p&q", "pxq", "pXq", "Pxq", "pq", "p\x00q", "p\x7fq", "p\xffq", "p\xff\xff", "q", "\xff\xff", "\xff\xff\xffq",
	"p\uffffq", "p\U0010ffffq", "pé", "pe", "pß", "pss", "p/q/r", "p.q.r", "p.1", "p.10",
}

// tryListPrefixes lists each prefix of each unusual key. Prefixes of every length also find an encoding, such as base64, that
// keeps only some.
func tryListPrefixes(ctx context.Context, tr *storeTrial) {
	keys, prefixes := slices.Concat(storeKeys, patternKeys), map[string]bool{}
	for _, key := range keys {
		tr.must(putValue(ctx, tr.s, key, []byte("value")))
		for n := range min(len(key), 8) {
			prefixes[key[:n]] = true
		}
		prefixes[key], prefixes[key+"z"] = true, true
	}
	for _, prefix := range slices.Sorted(maps.Keys(prefixes)) {
		tr.must(wantKeys(ctx, tr.s, prefix, keys...))
	}
}

const (
	listManyCase = "list-many"

	// A page has 1,000 keys on S3 and GCS, and 5,000 on Azure. The case stores more than fewestListed keys only while it has time.
	fewestListed, mostListed = 1100, 5200

	manyPrefix = "gossip.many."
)

// tryListMany lists more keys than fit on a page: undisturbed, with a context that ends, and beside writes.
func tryListMany(ctx context.Context, tr *storeTrial) {
	var keys []string
	for i := range 2 { // DynamoDB ends a page after 1 MB, including the values
		keys = append(keys, fmt.Sprint(manyPrefix, "large.", i))
		tr.must(putValue(ctx, tr.s, keys[i], largeValue(i)))
	}
	want := scaled(mostListed, fewestListed)
	for hasTime := tr.budget(10 * time.Second); len(keys) < fewestListed || len(keys) < want && hasTime(); {
		var puts []func() error
		for range 8 {
			key := fmt.Sprint(manyPrefix, "kept.", len(keys))
			keys = append(keys, key)
			puts = append(puts, func() error { return putValue(ctx, tr.s, key, []byte("value")) })
		}
		tr.mustFollow(concurrentRule, "during concurrent calls for other keys", concurrently(puts...))
		if len(keys)%100 < len(puts) {
			sleep(ctx, time.Microsecond) // a simulation expects time to advance
		}
	}
	if len(keys) < want {
		tr.notChecked(fmt.Sprintf("a List of more than %d keys, because "+outOfTime, len(keys)))
	}

	// A server that filters each page after reading it returns empty pages for a narrow prefix.
	for _, prefix := range []string{manyPrefix, "", manyPrefix + "large.", manyPrefix + "kept.99"} {
		tr.mustList(fmt.Sprintf("in a store with %d keys", len(keys)), wantKeys(ctx, tr.s, prefix, keys...))
	}
	tr.interruptLists(ctx, keys)
	tr.listBesideWrites(ctx, keys)
}

// interruptLists ends a List at each of its steps, and after various times. The store must contain exactly keys.
func (tr *storeTrial) interruptLists(ctx context.Context, keys []string) {
	const what = "when a List was canceled part way"
	check := func(ending context.Context) {
		got, err := tr.s.List(ending, manyPrefix)
		if err == nil {
			tr.mustFollow(listFailsRule, what, sameKeys(manyPrefix, got, keys))
		}
	}
	began := time.Now()
	check(ctx)
	whole := time.Since(began)

	tr.interrupt(ctx, func(ending context.Context, _ int) { check(ending) })
	for eighths := range time.Duration(7) { // a client may wait on one Done channel for all its results
		ending, cancel := context.WithTimeout(ctx, whole*(eighths+1)/8)
		check(ending)
		cancel()
	}

	var got []string
	tr.mustRepeat(ctx, "after a List was canceled", func(ctx context.Context) (err error) {
		got, err = listKeys(ctx, tr.s, manyPrefix)
		return err
	})
	tr.mustFollow(listIncludesRule, "after a List was canceled", sameKeys(manyPrefix, got, keys))
}

// listBesideWrites lists while one goroutine deletes other keys, and another replaces values. The store must contain exactly keys.
// The deleted keys sort first, so each deletion shifts all later pages of a store that counts rows.
func (tr *storeTrial) listBesideWrites(ctx context.Context, keys []string) {
	const what, writes = "while other keys were deleted and values were replaced", 60
	var passing []string
	for i := range writes {
		passing = append(passing, fmt.Sprint(manyPrefix, "deleted.", i))
		tr.mustRepeat(ctx, "after a List was canceled", func(ctx context.Context) error { return putValue(ctx, tr.s, passing[i], nil) })
	}
	isPassing := keySet(passing)

	var finished atomic.Int32
	writer := func(write func(i int) error) func() error {
		return func() error {
			defer finished.Add(1)
			for i := range writes {
				if err := write(i); err != nil {
					return err
				}
				time.Sleep(time.Nanosecond) // lets the List proceed
			}
			return nil
		}
	}
	err := concurrently(
		writer(func(i int) error { return deleteKey(ctx, tr.s, passing[i]) }),
		writer(func(i int) error { return putValue(ctx, tr.s, keys[len(keys)-1-i*17], []byte("new")) }),
		func() error {
			for n := 0; n == 0 || n < writes && finished.Load() < 2; n++ {
				got, err := listKeys(ctx, tr.s, manyPrefix)
				if err == nil {
					err = sameKeys(manyPrefix, slices.DeleteFunc(got, func(key string) bool { return isPassing[key] }), keys)
				}
				if err != nil {
					return err
				}
				time.Sleep(time.Nanosecond) // lets the writers proceed
			}
			return nil
		})
	tr.cite(listIncludesRule)
	if _, ok := errors.AsType[failedCallError](err); ok {
		tr.cite(concurrentRule)
	}
	tr.mustList(what, err)
	tr.mustList("after deletions", wantKeys(ctx, tr.s, manyPrefix, keys...))
}

// disturbLists loses, and then cuts short, each response to a List in turn.
func (tr *storeTrial) disturbLists(ctx context.Context, l ledger) {
	const what = "after the response to a List was lost or cut short"
	tr.settleList(ctx, outlastRule, tr.s, l, "at first")
	for _, set := range []func(nth int) *trap{tr.servers.loseResponse, tr.servers.cutResponse} {
		hasTime := tr.budget(time.Duration(scaled(5000, 300)) * time.Millisecond)
		for nth, isCaught := 1, true; isCaught && nth <= mostRequests && (nth == 1 || hasTime()); nth++ {
			trap := set(nth)
			during, cancel := context.WithTimeout(ctx, outageLimit)
			wrong, _ := l.list(during, tr.s)
			cancel()
			isCaught = trap.disarm()
			tr.mustFollow(listFailsRule, what, wrong)
			tr.settleList(ctx, outlastRule, tr.s, l, what)
		}
	}
}

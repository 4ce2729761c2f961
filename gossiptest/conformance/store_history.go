package conformance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/storage"
)

// A model holds what a store must contain. A nil value stands for a key that was deleted.
type model map[string][]byte

// briefly calls f with a context that ends afterward, as the contexts of a node do.
func briefly(ctx context.Context, f func(ctx context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return f(ctx)
}

// write puts value, or deletes key if value is nil.
func (m model) write(ctx context.Context, s storage.Store, key string, value []byte) error {
	m[key] = value
	return briefly(ctx, func(ctx context.Context) error {
		if value == nil {
			return deleteKey(ctx, s, key)
		}
		given := bytes.Clone(value)
		defer clear(given)
		return putValue(ctx, s, key, given)
	})
}

func (m model) check(ctx context.Context, s storage.Store, key string) error {
	return briefly(ctx, func(ctx context.Context) error {
		if m[key] == nil {
			return wantMissing(ctx, s, key)
		}
		got, err := getValue(ctx, s, key)
		if err != nil {
			return err
		}
		defer clear(got)
		return sameValue(key, got, m[key])
	})
}

func (m model) checkAll(ctx context.Context, s storage.Store) error {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		if err := m.check(ctx, s, key); err != nil {
			return err
		}
	}
	return nil
}

// ledger returns a ledger in which each key has only the value that it has in m.
func (m model) ledger() ledger {
	l := ledger{}
	for key, value := range m {
		l.record(key, value, nil)
	}
	return l
}

// restart reopens the store if n is even and crashes it otherwise, as far as the harness can, and says what it has done.
func (tr *storeTrial) restart(ctx context.Context, n int) string {
	switch h := tr.harness; {
	case h.Crash != nil && (n%2 == 1 || h.Reopen == nil):
		tr.crash(ctx)
		return " and a crash"
	case h.Reopen != nil:
		tr.reopen(ctx)
		return " and a restart"
	}
	return ""
}

// verify compares the store with m before and after a restart.
func (tr *storeTrial) verify(ctx context.Context, m model, n int, circumstances string) {
	tr.mustAfter(circumstances, m.checkAll(ctx, tr.s))
	if how := tr.restart(ctx, n); how != "" {
		circumstances += how
		tr.mustAfter(circumstances, m.checkAll(ctx, tr.s))
	}
	tr.settleList(ctx, outlastRule, tr.s, m.ledger(), circumstances)
}

// verifySettled is like verify for a store whose calls may still fail, for example once on each dead connection of a pool.
func (tr *storeTrial) verifySettled(ctx context.Context, m model, n int, circumstances string) {
	tr.settle(ctx, m.ledger(), circumstances)
	if how := tr.restart(ctx, n); how != "" {
		tr.settle(ctx, m.ledger(), circumstances+how)
	}
}

// nodeKey returns a key like those that a node uses. The keys differ in length, and some are prefixes of others.
func nodeKey(i int) string { return fmt.Sprint("gossip.test.", i) }

// tryHistory compares the store with a map through enough writes to make it compact, grow, evict and roll over.
func tryHistory(ctx context.Context, tr *storeTrial) {
	m, data, r := model{}, newNoise(largestValue), rand.New(rand.NewPCG(1, 1))
	value := func(size int) []byte {
		switch r.IntN(8) {
		case 0:
			return make([]byte, size)
		case 1:
			return append(bytes.Clone(data.piece(r.IntN(noiseOffsets), size/2)), make([]byte, size-size/2)...)
		}
		return data.piece(r.IntN(noiseOffsets), size)
	}
	mixed := func(int) (string, []byte) {
		switch key := nodeKey(r.IntN(30)); r.IntN(8) {
		case 0, 1:
			return key, nil
		case 2:
			return key, value(len(m[key])) // neither the size nor, on a coarse clock, the time of a file changes
		case 3:
			return key, m[key]
		default:
			return key, value(r.IntN(1 << r.IntN(14)))
		}
	}
	restarts, planned, omitted := 0, 0, 0
	for _, phase := range []struct {
		what           string
		writes, period int // the store is verified after each period of writes
		next           func(i int) (key string, value []byte)
	}{
		{"writes of values whose sizes are near powers of two", 63, 9, func(i int) (string, []byte) {
			return nodeKey(i % 9), value(1<<(i/3) + i%3 - 1)
		}},
		{"mixed writes", 300, 25, mixed},
		{"mixed writes", 2500, 1250, mixed},
		{"writes of large values", 72, 36, func(i int) (string, []byte) { return nodeKey(6 + i%20), value(largestValue - i%3*1000) }},
		{"deletions of large values", 20, 20, func(i int) (string, []byte) { return nodeKey(6 + i), nil }},
		{"writes of new keys", 1100, 1100, func(i int) (string, []byte) { return nodeKey(6 + i), value(r.IntN(200)) }},
		{"deletions", 1100, 550, func(i int) (string, []byte) { return nodeKey(6 + i), nil }},
	} {
		hasTime := tr.budget(max(3*time.Second, time.Duration(phase.writes)*4*time.Millisecond))
		for i, more := 0, true; more; {
			key, value := phase.next(i)
			i++
			if i%100 == 0 {
				sleep(ctx, time.Microsecond) // a simulation expects time to advance
			}
			what := fmt.Sprintf("after %d %s", i, phase.what)
			tr.mustAfter(what, m.write(ctx, tr.s, key, value))
			tr.mustAfter(what, m.check(ctx, tr.s, nodeKey(r.IntN(len(m)))))
			if more = i < phase.writes && hasTime(); !more || i%phase.period == 0 {
				restarts++
				tr.verify(ctx, m, restarts, what)
			}
			if !more {
				omitted += phase.writes - i
			}
		}
		planned += phase.writes
	}
	if omitted > 0 {
		tr.notChecked(fmt.Sprintf("%d of %d writes, because "+outOfTime, omitted, planned))
	}

	// A node saves its peers and its entries concurrently. A write that another overtakes is lost only on disk.
	hasTime := tr.budget(3 * time.Second)
	for round := 0; round < 8 && hasTime(); round++ {
		var fs []func() error
		var parts []model
		for w := range 6 {
			part := model{}
			parts, fs = append(parts, part), append(fs, func() error {
				for i := 0; i < 1<<round && hasTime(); i++ {
					key := nodeKey(w + i%16*6)
					if err := errors.Join(part.write(ctx, tr.s, key, data.piece(round*1000+w*150+i, 10+i*131%4000)), part.check(ctx, tr.s, key)); err != nil {
						return err
					}
				}
				return nil
			})
		}
		tr.mustAfter("during concurrent writes", concurrently(fs...))
		for _, part := range parts {
			maps.Copy(m, part)
		}
		maps.DeleteFunc(m, func(_ string, value []byte) bool { return value == nil })
		tr.verify(ctx, m, round, "after concurrent writes")
	}

	checkLeaks := tr.watchLeaks(ctx, releaseRule, 0)
	n, hasTime := 0, tr.budget(time.Second)
	for ; n < 300 && hasTime(); n++ {
		key := nodeKey(n % 3)
		tr.must(m.write(ctx, tr.s, key, value(10)), m.check(ctx, tr.s, key), m.write(ctx, tr.s, key, nil), m.check(ctx, tr.s, key))
		_, err := listKeys(ctx, tr.s, key)
		tr.must(err)
	}
	checkLeaks(n, "calls of each method")
}

// throughOutage writes to s during an outage, which begin starts, and repeats the writes afterward as a node does. Calls
// may fail during the outage, but must not give a wrong answer. It returns what s must contain.
func (tr *storeTrial) throughOutage(ctx context.Context, s storage.Store, what string, begin func() (end func())) model {
	m := model{}
	for _, key := range []string{"kept", "replaced", "deleted"} {
		tr.mustRepeat(ctx, "before "+what, func(ctx context.Context) error { return m.write(ctx, s, key, []byte("old")) })
	}
	writes := []func(context.Context) error{
		func(ctx context.Context) error { return m.write(ctx, s, "replaced", []byte("new")) },
		func(ctx context.Context) error { return m.write(ctx, s, "deleted", nil) },
	}
	during, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	end := begin()
	got, err := s.Get(during, "kept")
	wrongList, _ := m.ledger().list(during, s)
	writes = slices.DeleteFunc(writes, func(write func(context.Context) error) bool { return write(during) == nil })
	end()
	tr.under(unknownRule, func() { tr.must(checkDuringOutage(what, got, err, m["kept"])) })
	tr.mustFollow(listFailsRule, "during "+what, wrongList)
	for _, write := range writes {
		tr.mustRepeat(ctx, "after "+what, write)
	}
	tr.settleIn(ctx, s, m.ledger(), "after "+what)
	return m
}

// tryStoreRecovers causes the failures that need no help from the harness.
func tryStoreRecovers(ctx context.Context, tr *storeTrial) {
	tr.needProcess()
	const noFiles, noServer = "a lack of file descriptors", "the loss of all connections"
	tr.cite(keepsRule)
	tr.verifySettled(ctx, tr.throughOutage(ctx, tr.s, noFiles, denyDescriptors), 1, "after "+noFiles)
	m := tr.throughOutage(ctx, tr.s, noServer, func() func() { cutConnections(tr.earlier); return func() {} })
	tr.throughFailedReads(ctx, m)
	tr.throughFailedOpen(ctx, m)
}

// throughFailedOpen finds a store that takes any error at its start for corruption, and starts afresh. It needs Flaky only
// as a sign that the harness expects failures, because a Second that predates that field may fail the test at any error.
func (tr *storeTrial) throughFailedOpen(ctx context.Context, m model) {
	var fields []string
	if tr.harness.Second == nil {
		fields = append(fields, "Second")
	}
	if tr.harness.Flaky == nil {
		fields = append(fields, "Flaky")
	}
	if fields != nil {
		tr.notChecked("a failure while the store is opened; set the harness's " + strings.Join(fields, " and "))
		return
	}
	tr.onTest(ctx, func() {
		defer denyDescriptors()()
		tr.harness.Second(tr.t, tr.dirs[len(tr.dirs)-1]) // is expected to fail
	})
	tr.verifySettled(ctx, m, 0, "after an attempt to open the store without a file descriptor")
}

// throughFailedReads gets existing keys while the store can neither read its open files nor open any. It restarts the store
// first, because a node reads at its start, when nothing is cached. The store must contain m.
func (tr *storeTrial) throughFailedReads(ctx context.Context, m model) {
	const what = "a failure to read its files"
	tr.mustRepeat(ctx, "before "+what, func(ctx context.Context) error { return m.write(ctx, tr.s, "large", testFrame(0, 64<<10)) })
	tr.restart(ctx, 0)
	during, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	allowReads, allowDescriptors := denyReads(tr.dirs[len(tr.dirs)-1]), denyDescriptors()
	hasFailed := false
	var wrong error
	for _, key := range []string{"kept", "large", "kept"} { // the store may remember a failure as a missing key
		got, err := tr.s.Get(during, key)
		hasFailed = hasFailed || err != nil && during.Err() == nil
		if wrong == nil {
			wrong = checkDuringOutage(what, got, err, m[key])
		}
	}
	allowDescriptors()
	allowReads()
	if wrong != nil {
		tr.cite(unknownRule)
		tr.must(wrong)
	}
	tr.settle(ctx, m.ledger(), "after "+what)
	if !hasFailed && tr.harness.Flaky == nil {
		tr.notChecked("a failed read of an existing key; set the harness's Flaky")
	}
}

// checkDuringOutage checks the result of a Get of an existing key. The call may fail, but must not give a wrong answer.
func checkDuringOutage(what string, got []byte, err error, want []byte) error {
	if errors.Is(err, storage.ErrNotFound) || errors.Is(err, storage.ErrDamaged) || err == nil && !bytes.Equal(got, want) {
		return fmt.Errorf("during %s, Get returned %s and error %v, so a node would start without its state", what, showValue(got), err)
	}
	return nil
}

// outlastFailure checks a wrapper around a store that fails for a while.
func (tr *storeTrial) outlastFailure(ctx context.Context, wrap func(*probeStore) storage.Store) {
	const what = "a failure of the wrapped store"
	probe := new(probeStore)
	m := tr.throughOutage(ctx, wrap(probe), what, func() func() {
		probe.isDown.Store(true)
		return func() { probe.isDown.Store(false) }
	})
	s := wrap(probe) // has nothing cached
	probe.isDown.Store(true)
	during, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := s.Get(during, "kept"); errors.Is(err, storage.ErrNotFound) {
		tr.fatalf("during %s, Get returned ErrNotFound, so a node would start without its state", what)
	}
	probe.isDown.Store(false)
	tr.settleIn(ctx, s, m.ledger(), "in a new wrapper, after "+what)
}

// tryStoreOverTime leaves the store idle, as a node does while nothing changes.
func tryStoreOverTime(ctx context.Context, tr *storeTrial) {
	m := model{}
	for i := range 8 {
		tr.must(m.write(ctx, tr.s, nodeKey(i), testFrame(i, 100<<i)))
	}
	tr.must(m.write(ctx, tr.s, nodeKey(7), nil))
	sleep(ctx, tr.extra)
	what := fmt.Sprintf("after %v without a call", tr.extra)
	tr.mustRepeat(ctx, what, func(ctx context.Context) error { return m.write(ctx, tr.s, nodeKey(0), []byte("new")) })
	tr.verifySettled(ctx, m, 1, what)
}

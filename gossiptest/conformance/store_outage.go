package conformance

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/storage"
)

// The cases in this file make calls fail, and check the store during and after the failure.

// failureModes is the number of ways in which the source or backend of a harness's Flaky may fail in turn.
const failureModes = 3

// outageLimit is how long the calls of one outage may block. A store's own error is more revealing than that of the
// context, so the limit exceeds the five seconds after which most database clients give up.
const outageLimit = 7 * time.Second

// afterEarlierOutage describes the first calls of a new store, whose server may still be recovering.
const afterEarlierOutage = "in a new store, after the backend may have failed"

// settle checks the given keys of l. Without any, it checks all keys of l, and List too. The store may take a while to recover, but must not give a wrong answer meanwhile.
func (tr *storeTrial) settle(ctx context.Context, l ledger, circumstances string, keys ...string) {
	tr.settleIn(ctx, tr.s, l, circumstances, keys...)
}

// settleIn is like settle for a store other than tr.s.
func (tr *storeTrial) settleIn(ctx context.Context, s storage.Store, l ledger, circumstances string, keys ...string) {
	tr.settleUnder(ctx, outlastRule, s, l, circumstances, keys...)
}

// settleUnder is like settleIn, but quotes rule if a call keeps failing, for a case in which no failure has to pass.
func (tr *storeTrial) settleUnder(ctx context.Context, rule string, s storage.Store, l ledger, circumstances string, keys ...string) {
	isWhole := keys == nil
	if isWhole {
		keys = slices.Sorted(maps.Keys(l))
	}
	for _, key := range keys {
		wrong, failed := tr.readSettled(ctx, s, l, key)
		tr.mustAfter(circumstances, wrong)
		tr.mustFollow(rule, circumstances, failed)
	}
	if isWhole {
		tr.settleList(ctx, rule, s, l, circumstances)
	}
}

// readSettled repeats ledger.read until the store answers.
func (tr *storeTrial) readSettled(ctx context.Context, s storage.Store, l ledger, key string) (wrong, failed error) {
	failed = tr.repeat(ctx, func(ctx context.Context) (failed error) {
		wrong, failed = l.read(ctx, s, key)
		return failed
	})
	return wrong, failed
}

// insist repeats a write until it succeeds.
func (tr *storeTrial) insist(ctx context.Context, l ledger, circumstances, key string, value []byte) {
	tr.mustRepeat(ctx, circumstances, func(ctx context.Context) error { return l.write(ctx, tr.s, key, value) })
}

// repeat makes a call until it succeeds, as a node does, or until the store has had its time to recover.
func (tr *storeTrial) repeat(ctx context.Context, call func(context.Context) error) error {
	return tr.retry(ctx, tr.recovery(), func() error {
		ctx, cancel := context.WithTimeout(ctx, tr.patience())
		defer cancel()
		return call(ctx)
	})
}

// mustRepeat is like repeat, but fails the case instead of returning an error.
func (tr *storeTrial) mustRepeat(ctx context.Context, circumstances string, call func(context.Context) error) {
	tr.mustFollow(outlastRule, circumstances, tr.repeat(ctx, call))
}

// tryInterrupted cancels each method at each of its steps. That finds a transaction that is not rolled back, a response
// that the next call reads, and a large value that is written in several transactions.
//
// Each write has its own key, so that a late write is not mistaken for one of these faults.
func tryInterrupted(ctx context.Context, tr *storeTrial) {
	l := ledger{}
	for i, w := range []struct {
		what       string
		old, value []byte
	}{
		{"Put", []byte("old"), []byte("new")},
		{"Delete", []byte("old"), nil},
		{"Put of a large value", largeValue(0), largeValue(1)},
	} {
		tr.interrupt(ctx, func(ending context.Context, step int) {
			key, what := fmt.Sprint("key/", i, "/", step), "after a "+w.what+" was canceled part way"
			tr.insist(ctx, l, what, key, w.old)
			l.write(ending, tr.s, key, w.value) // the ledger records a failure
			tr.settle(ctx, l, what, key)
			tr.insist(ctx, l, what, key, w.value)
			tr.settle(ctx, l, what+" and repeated", key)
			if len(w.value) == largestValue {
				tr.insist(ctx, l, what, key, nil)
				delete(l, key)
			}
		})
	}
	tr.interrupt(ctx, func(ending context.Context, step int) {
		const what = "after a Get was canceled part way"
		key, other := fmt.Sprint("key/read/", step), fmt.Sprint("key/other/", step)
		tr.insist(ctx, l, what, key, []byte(key))
		tr.insist(ctx, l, what, other, []byte(other))
		wrong, _ := l.read(ending, tr.s, key)
		tr.mustAfter("when a Get was canceled part way", wrong)
		tr.settle(ctx, l, what, other, key)
	})
	tr.settle(ctx, l, "after canceled calls"+tr.restart(ctx, 0))
}

// An outage describes the calls that a store gets while its backend fails.
type outage struct {
	what    string
	prepare preparation
	reads   []string // the keys to get
	lists   bool     // whether to list all keys after the reads
	key     string   // the key to write after the reads, or ""
	value   []byte   // the value to write; nil deletes the key
	then    sequel
	times   int // how often to make the calls, if more than once
	writers int // how many other keys to write concurrently, which a store may commit together
}

// A preparation says how the test uses a store before it makes the store's backend fail.
type preparation int

const (
	filled   preparation = iota
	unused               // nothing, so the outage affects the call that would connect to the backend
	used                 // filled, and each method called, so a client has prepared whatever it prepares on demand
	reopened             // filled and reopened, so nothing is cached, as when a node starts
)

// A sequel says what the test does after a write has failed. Each choice exposes a different bug in a store.
type sequel int

const (
	repeated  sequel = iota // repeat the write; exposes a store that treats the failed write as done
	abandoned               // do not write again; exposes a store that has lost the old value
)

// tryOutage takes a new store from the harness's Flaky through each outage, in each mode of failure.
func tryOutage(ctx context.Context, tr *storeTrial) {
	value := []byte("new")
	outages := []outage{
		{what: "a Put", key: "key", value: value},
		{what: "the first calls after Reopen", prepare: reopened, reads: []string{"kept", "kept"}, lists: true, key: "added", value: value},
		{what: "a Put of a large value", key: "key", value: largeValue(0), then: abandoned},
		{what: "a Get", reads: []string{"kept", "kept", "missing"}},
		{what: "a Delete", prepare: used, key: "key"},
		{what: "the first call", prepare: unused, key: "key", value: value},
		{what: "a List", lists: true},
		{what: "a Put that is not repeated", key: "key", value: value, then: abandoned},
		{what: "many calls", reads: []string{"kept"}, lists: true, key: "key", value: value, times: 100},
		{what: "concurrent Puts", writers: 8},
	}
	var failures outageFailures
	isPartial := false
	for mode := range failureModes {
		// If calls block, each mode gets a different share of the outages.
		share, hasTime := len(outages)/failureModes, tr.budget(5*time.Second)
		for i := range outages {
			if i >= share && !hasTime() {
				isPartial = true
				break
			}
			tr.throughFlaky(ctx, outages[(mode*share+i)%len(outages)], mode, &failures)
		}
	}
	tr.throughBriefOutages(ctx)

	remedy := "let Flaky's setFailing cause an error within " + outageLimit.String()
	if !failures.read {
		tr.atRisk(risk{"a failed read, because no Get has failed before its deadline", failedReadHarm, remedy})
	} else if tr.harness.Reopen == nil {
		tr.notChecked("a failed read with an empty cache; set the harness's Reopen")
	} else if !failures.readAfterReopen {
		tr.notChecked("a failed read with an empty cache; let Flaky's setFailing affect the store that Reopen returns")
	}
	if !failures.write {
		tr.atRisk(risk{"a failed write, because no Put or Delete has failed before its deadline", failedWriteHarm, remedy})
	}
	if usesServer(tr.earlier) {
		tr.maybeNotChecked("what a server forgets when it restarts, such as a loaded script, unless Flaky's setFailing restarts it")
	}
	if isPartial {
		tr.notChecked("some outages, because time ran out; give the store from Flaky short timeouts")
	}
}

const (
	failedReadHarm  = "a store that takes an error for a missing key lets a node start without its state"
	failedWriteHarm = "a store that hides a failed write, or does not recover from one, loses entries"
)

// usesServer reports whether the process has connected a socket since earlier was listed.
func usesServer(earlier []socket) bool {
	return slices.ContainsFunc(sockets(), func(s socket) bool { return s.remote != "" && !slices.Contains(earlier, s) })
}

// outageFailures records which calls have failed for another reason than the suite's own deadline.
type outageFailures struct{ read, readAfterReopen, write bool }

// openFlaky makes a store from the harness's Flaky the store under test. Its files are in dir, the latest of tr.dirs.
func (tr *storeTrial) openFlaky(ctx context.Context, dir string) (setFailing func(bool)) {
	tr.must(tr.dirErr)
	var set func(bool)
	tr.onTest(ctx, func() { tr.s.Store, set = tr.harness.Flaky(tr.t, dir) })
	return func(isFailing bool) { tr.onTest(ctx, func() { set(isFailing) }) }
}

func (tr *storeTrial) throughFlaky(ctx context.Context, o outage, mode int, failures *outageFailures) {
	if o.prepare == reopened && tr.harness.Reopen == nil {
		return
	}
	var dir string
	tr.onTest(ctx, func() { dir = tr.newDir() })
	l, setFailing := ledger{}, tr.openFlaky(ctx, dir)
	if o.prepare != unused {
		tr.insist(ctx, l, afterEarlierOutage, "kept", []byte("value"))
		tr.insist(ctx, l, afterEarlierOutage, "key", []byte("old"))
	}
	if o.prepare == used {
		tr.insist(ctx, l, afterEarlierOutage, "deleted", []byte("value"))
		tr.settle(ctx, l, afterEarlierOutage, "deleted")
		tr.insist(ctx, l, afterEarlierOutage, "deleted", nil)
		tr.settleList(ctx, outlastRule, tr.s, l, afterEarlierOutage)
	}
	if o.prepare == reopened {
		tr.reopen(ctx)
	}
	checkLeaks := func(int, string) {}
	if o.times > 0 {
		checkLeaks = tr.watchLeaks(ctx, releaseRule, 0)
	}
	for range mode { // skips the earlier modes
		setFailing(true)
		setFailing(false)
	}

	setFailing(true)
	during, cancel := context.WithTimeout(ctx, outageLimit)
	defer cancel()
	var wrong, wrongList, writeErr error
	n := 0
	for hasTime := tr.budget(time.Second); wrong == nil && (n == 0 || n < o.times && hasTime()); n++ {
		for _, key := range o.reads {
			w, failed := l.read(during, tr.s, key)
			if wrong == nil {
				wrong = w
			}
			if failed != nil && during.Err() == nil {
				failures.read, failures.readAfterReopen = true, failures.readAfterReopen || o.prepare == reopened
			}
		}
		if o.lists && wrongList == nil {
			wrongList, _ = l.list(during, tr.s)
		}
		if o.key != "" {
			writeErr = l.write(during, tr.s, o.key, o.value)
			failures.write = failures.write || writeErr != nil && during.Err() == nil
		}
	}
	var writes []func() error
	parts := make([]ledger, o.writers)
	for i := range parts {
		parts[i] = ledger{}
		writes = append(writes, func() error {
			parts[i].write(during, tr.s, fmt.Sprint("key/", i), []byte("value")) // the ledger records a failure
			return nil
		})
	}
	concurrently(writes...)
	for _, part := range parts {
		maps.Copy(l, part)
	}
	setFailing(false)
	tr.cite(unknownRule)
	tr.mustAfter("while the backend was failing", wrong)
	tr.mustFollow(listFailsRule, "while the backend was failing", wrongList)

	tr.cite(keepsRule)
	what := "after the backend had failed during " + o.what
	if writeErr != nil && o.then == repeated {
		tr.insist(ctx, l, what, o.key, o.value)
	}
	tr.settle(ctx, l, what)
	tr.insist(ctx, l, what, "later", []byte("value")) // follows whatever a failed write has left in a log
	tr.settle(ctx, l, what)
	checkLeaks(n, "calls of Get, List and Put that failed")
	if how := tr.restart(ctx, mode); how != "" {
		tr.settle(ctx, l, what+", a recovery"+how)
	}
}

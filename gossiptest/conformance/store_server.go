package conformance

import (
	"context"
	"fmt"
	"time"
)

// The cases in this file disturb the traffic between a store and its server; see Proxy.

const (
	lateWriteCase = "late-write"

	// mostRequests is the number of requests of one call that a case disturbs in turn. It is enough for a transaction, or for a
	// TLS handshake before the request.
	mostRequests = 16
)

// mayHaveServer reports whether the store, which has had a Put, may keep its data on a server. A persistent store without
// files must have one, even if it closes its connection after each call.
func (tr *storeTrial) mayHaveServer() bool {
	files := readFiles(tr.dirs[0])
	hasFiles := files == nil || len(files) > 0
	return usesServer(tr.earlier) || !hasFiles && (tr.harness.Reopen != nil || hasConnection())
}

// needStoreProxy ends the case unless the store's calls pass a proxy.
func (tr *storeTrial) needStoreProxy(ctx context.Context, l ledger, r risk) {
	tr.warmUp(ctx, l, "kept")
	tr.needProxy(func() { tr.insist(ctx, l, "at first", "kept", []byte("value")) }, tr.mayHaveServer(), "Open", r)
}

// warmUp leaves key with an old value, after a call of each method, so that a client has prepared its statements.
func (tr *storeTrial) warmUp(ctx context.Context, l ledger, key string) {
	tr.insist(ctx, l, "at first", key, nil)
	tr.insist(ctx, l, "at first", key, []byte("old"))
	tr.settle(ctx, l, "at first", key)
}

// An overtaking is a write whose request the network delays, and the write of the same key that follows it.
type overtaking struct {
	late, next []byte        // nil deletes the key
	restarts   bool          // the next write comes from the next process
	hold       time.Duration // how long the request is held if the store waits for it
}

// tryLateWrite holds back each request of a write in turn, cancels the write, and releases the request after the next write.
func tryLateWrite(ctx context.Context, tr *storeTrial) {
	l, r := ledger{}, risk{
		what: "a canceled write that the network delays until after the next one",
		harm: "with a plain upsert or SET, it replaces entries that the node has reported as stored",
	}
	tr.needStoreProxy(ctx, l, r)

	late, next, hold := []byte("late"), []byte("next"), time.Duration(scaled(1000, 200))*time.Millisecond
	run := func(name string, o overtaking) (hasWaited bool) { return tr.overtakeEach(ctx, l, "late/"+name, o) }
	hasWaited := run("put", overtaking{late: late, next: next, hold: hold})
	run("put-delete", overtaking{late: late, hold: hold})
	run("delete", overtaking{next: next, hold: hold})

	// A store that waits for its request is correct only if it never gives up.
	switch {
	case !hasWaited:
	case soakTime(tr.harness.Soak) == 0:
		r.remedy = "the store waits for its request, and may give up later; run without -short, and leave Soak at its default"
		tr.atRisk(r)
	case run("timeout", overtaking{late: late, next: next, hold: outageLimit}):
		r.remedy = fmt.Sprintf("the store waits for its request for over %v; unless it never gives up, shorten its timeout in the harness", outageLimit)
		tr.atRisk(r)
	}

	if tr.harness.Reopen != nil { // comes last, because Reopen need not call Proxy
		run("restart", overtaking{late: late, next: next, restarts: true, hold: hold})
	}
	sleep(ctx, serverTime) // a server may respond before it has finished
	tr.settle(ctx, l, afterDelayedRequest)
}

// overtakeEach calls overtake for each request of the late write. It reports whether the store has waited for any of them.
func (tr *storeTrial) overtakeEach(ctx context.Context, l ledger, prefix string, o overtaking) (hasWaited bool) {
	hasTime := tr.budget(max(2*o.hold, time.Duration(scaled(5000, 600))*time.Millisecond))
	for nth := 1; ; nth++ {
		isCaught, waited := tr.overtake(ctx, l, fmt.Sprint(prefix, "/", nth), o, nth)
		hasWaited = hasWaited || waited
		if !isCaught {
			return hasWaited
		}
		if nth == mostRequests || nth >= 2 && !hasTime() {
			tr.notChecked("the later requests of a write, because it makes too many, or time ran out")
			return hasWaited
		}
	}
}

const afterDelayedRequest = "after the network had delayed the request of a canceled write"

// overtake holds back the nth request of the late write. It reports whether there was one, and whether the store has waited for it.
func (tr *storeTrial) overtake(ctx context.Context, l ledger, key string, o overtaking, nth int) (isCaught, hasWaited bool) {
	tr.warmUp(ctx, l, key)
	held, release := context.WithCancel(ctx)
	defer release()
	trap := tr.servers.holdRequest(nth, held.Done())

	// A correct store may wait for the held request: it has only one connection, or the request holds a lock.
	whileHeld := func(f func()) {
		finished, hold := make(chan struct{}), o.hold
		defer close(finished)
		go func() {
			if _, ok := await(finished, hold); !ok {
				release()
			}
		}()
		f()
	}

	ending, cancel := context.WithCancel(ctx)
	defer cancel()
	returned := background(func() error {
		defer cancel()
		return l.write(ending, tr.s, key, o.late)
	})
	select {
	case <-trap.caught:
	case <-ending.Done():
	}
	cancel()
	whileHeld(func() { <-returned }) // the ledger records a failure
	if !trap.disarm() {
		return false, false
	}
	what := afterDelayedRequest
	if o.restarts {
		whileHeld(func() { tr.reopen(ctx) })
		what += ", and a restart"
		o.hold = max(o.hold, time.Second) // the new store has to connect first
	}
	whileHeld(func() { tr.insist(ctx, l, what, key, o.next) })
	hasWaited = held.Err() != nil
	release()
	await(trap.answered, 2*serverTime) // some requests get no response
	tr.settle(ctx, l, what, key)
	return true, hasWaited
}

// tryStoreLosesConnection resets the connection instead of delivering each response of a call in turn. Unlike in an outage, the
// server has then acted, and the client had no warning. It also resets the connection in the middle of the responses to a Get.
func tryStoreLosesConnection(ctx context.Context, tr *storeTrial) {
	l := ledger{}
	tr.needStoreProxy(ctx, l, risk{
		what: "a connection that breaks after the server has acted",
		harm: "a store that takes the write for undone, or the missing response for a missing key, loses entries",
	})
	for i, c := range []briefCall{
		{what: "a Get", rule: unknownRule, isRead: true},
		{what: "a Put", rule: seesPutRule, value: []byte("new")},
		{what: "a Delete", rule: deletedRule},
	} {
		hasTime := tr.budget(time.Duration(scaled(5000, 300)) * time.Millisecond)
		for nth, isCaught := 1, true; isCaught && nth <= mostRequests && (nth == 1 || hasTime()); nth++ {
			key, what := fmt.Sprint("lost/", i, "/", nth), "after the response to "+c.what+" was lost"
			tr.warmUp(ctx, l, key)
			tr.cite(c.rule)
			trap := tr.servers.loseResponse(nth)
			during, cancel := context.WithTimeout(ctx, outageLimit)
			var wrong error
			if c.isRead {
				wrong, _ = l.read(during, tr.s, key)
			} else {
				l.write(during, tr.s, key, c.value) // the ledger records a failure
			}
			cancel()
			isCaught = trap.disarm()
			tr.mustAfter(what, wrong)
			tr.settle(ctx, l, what, key)

			// This finds a store that skips a write because it believes that the server still has that value.
			tr.cite(seesPutRule)
			tr.insist(ctx, l, what, key, []byte("old"))
			l[key] = keyWrites{stored: []byte("old")} // the failed write was not delayed, so it must not be blamed as a late one
			tr.settle(ctx, l, what+", and a Put of the previous value", key)
		}
	}
	tr.cutResponses(ctx, l)
}

// cutResponses cuts each response to a Get short in turn. A client reports that failure in another place than a lost response,
// typically while the store reads the body, and the store may take it for a damaged, missing or shorter value.
//
// TLS delivers only whole records, so a client sees a part of a response only if that spans several. The value therefore exceeds
// the 16 KiB of a record, and the second piece is cut even if time has run out, because the first may hold a single record.
func (tr *storeTrial) cutResponses(ctx context.Context, l ledger) {
	const key, what = "cut", "after the response to a Get was cut short"
	tr.cite(unknownRule)
	tr.insist(ctx, l, "at first", key, testFrame(0, 20<<10))
	tr.settle(ctx, l, "at first", key)
	hasTime := tr.budget(time.Duration(scaled(5000, 300)) * time.Millisecond)
	for nth, isCaught := 1, true; isCaught && nth <= mostRequests && (nth <= 2 || hasTime()); nth++ {
		trap := tr.servers.cutResponse(nth)
		during, cancel := context.WithTimeout(ctx, outageLimit)
		wrong, _ := l.read(during, tr.s, key)
		cancel()
		isCaught = trap.disarm()
		tr.mustAfter(what, wrong)
		tr.settle(ctx, l, what, key)
	}
}

// tryStoreDeadConnection freezes the connections to the server. It fails only for a wrong answer, because the contract sets no
// time limit for a recovery.
func tryStoreDeadConnection(ctx context.Context, tr *storeTrial) {
	l := ledger{}
	tr.needStoreProxy(ctx, l, risk{
		what: "a connection to the server that dies silently",
		harm: "a node sets no deadline, so a store without a timeout persists nothing more",
	})
	tr.servers.freeze()
	defer tr.servers.cut()

	// Like a node, the case does not end a call to make the store discard its connection.
	limited, cancel := context.WithTimeout(ctx, replacementTime)
	defer cancel()
	stop := context.AfterFunc(limited, tr.servers.cut) // ends a call that ignores its context, which is for another case to report
	err := tr.retry(limited, replacementTime, func() error { return l.write(limited, tr.s, "key", []byte("new")) })
	if !stop() || err != nil {
		tr.advise(fmt.Sprintf("no Put has succeeded for %v after the connections to the server had silently died, although new ones got through; "+
			"a node sets no deadline, so give each request a timeout, and then discard its connection", replacementTime), outlastRule)
	}
	tr.servers.cut()
	tr.cite(keepsRule)
	tr.settle(ctx, l, "after the connections to the server had silently died")
}

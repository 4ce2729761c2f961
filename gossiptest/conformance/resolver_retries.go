package conformance

import (
	"context"
	"fmt"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/race"
	"github.com/grapevine-go/grapevine/resolver"
)

const (
	backoffRule = "A resolver that retries by itself, in Resolve or in Watch, should back off exponentially, or every node " +
		"floods a source that is already failing."

	// A backoff that doubles from a millisecond makes 11 attempts in backoffWindow.
	backoffWindow = time.Second
	mostAttempts  = 15
)

// A requestCounter counts HTTP requests, or else attempts to connect, whether or not they reach a server.
type requestCounter struct{ requests, dials atomic.Int32 }

func (c *requestCounter) attach(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn:      func(string) { c.requests.Add(1) },
		ConnectStart: func(string, string) { c.dials.Add(1) },
	})
}

// take returns the count, and resets it.
func (c *requestCounter) take() int {
	requests, dials := c.requests.Swap(0), c.dials.Swap(0)
	if requests == 0 {
		return int(dials)
	}
	return int(requests)
}

// A countedWatch is a single call of Watch. It is not repeated, because that backoff is the node's job.
type countedWatch struct {
	requestCounter
	ended chan struct{}
}

func startCountedWatch(ctx context.Context, r resolver.Watcher) *countedWatch {
	w := &countedWatch{ended: make(chan struct{})}
	go func() {
		defer close(w.ended)
		if r != nil {
			r.Watch(w.attach(ctx), func() {}) // may fail
		}
	}()
	return w
}

// inWindow returns the count after backoffWindow, or when Watch returns.
func (w *countedWatch) inWindow() int {
	await(w.ended, backoffWindow)
	return w.take()
}

// checkRetries checks the retries that a resolver makes by itself. A lookup of its source, which has the list whole,
// takes the given number of requests.
func (tr *resolverTrial) checkRetries(ctx context.Context, whole wholeList, requests int) {
	if isShort() {
		tr.notChecked("backoff, and " + retriesLeftOut)
		return
	}
	// The source has failed many times by now, so a correct resolver may be backing off for long.
	hasTime := tr.budget(10 * time.Second)
	isReady := func() bool {
		if hasTime() && tr.awaitResult(ctx, hasAtLeast(len(setOf(whole.addrs)))) == nil {
			return true
		}
		tr.notChecked("some retries, because time ran out or the resolver has not recovered; give the resolver from Flaky short timeouts")
		return false
	}

	isVisible := false
	for range failureModes {
		if !isReady() {
			return
		}
		isVisible = tr.checkBackoff(ctx, mostAttempts*max(requests, 1)) || isVisible
	}
	if !isVisible {
		tr.notChecked("backoff, because the suite sees only HTTP requests and dials with the context of Resolve or Watch; " +
			"count the requests at a failing source")
	}

	if race.Enabled {
		tr.notChecked(retriesLeftOut)
		return
	}
	b := briefOutage{tr: &tr.trial, setFailing: tr.setFailing, call: func(ctx context.Context) (wrong, failed error) {
		got, err := tr.r.Resolve(ctx)
		return tr.checkWhole(got, err, whole), err
	}}
	hasRetried := false
	for range failureModes {
		if !isReady() {
			return
		}
		result := b.run(ctx)
		// The outage may have ended after one source had given up. The contract then requires the results of the others,
		// which the suite cannot tell from a retry that has lost addresses.
		if result.endedWithin && result.failed == nil {
			result.unless = "the lookup combines several sources, such as A and AAAA records, or " + mayBeDisturbed
		}
		hasRetried = tr.judgeRetry(recoverRule, "a lookup", result) || hasRetried
	}
	if !hasRetried {
		tr.maybeNotChecked(noRetrySeen)
	}
}

// checkBackoff gives advice if a call makes more than limit requests in an outage. It reports whether it could count them.
func (tr *resolverTrial) checkBackoff(ctx context.Context, limit int) (isVisible bool) {
	watching, stop := context.WithCancel(ctx)
	defer stop()
	older := startCountedWatch(watching, tr.watcher)
	tr.waitIdle(ctx)
	atStart := older.take()

	tr.onTest(ctx, func() { tr.setFailing(true) })
	newer := startCountedWatch(watching, tr.watcher)
	var lookup requestCounter
	var byOlder, byNewer int
	var wg sync.WaitGroup
	wg.Go(func() { byOlder = older.inWindow() })
	wg.Go(func() { byNewer = newer.inWindow() })
	lookUp(lookup.attach(ctx), tr.r, backoffWindow)
	wg.Wait()
	tr.onTest(ctx, func() { tr.setFailing(false) })

	const flood = "one call of %s made %d requests in about %v while its source was failing; return the error, or back off"
	byLookup, byWatch := lookup.take(), max(byOlder, byNewer)
	if byLookup > limit {
		tr.advise(fmt.Sprintf(flood, "Resolve", byLookup, backoffWindow), backoffRule)
	}
	// A harness may let a resolver poll very often, so the outage must also have raised the rate.
	if byWatch > limit && byWatch > 3*startCountedWatch(watching, tr.watcher).inWindow() {
		tr.advise(fmt.Sprintf(flood, "Watch", byWatch, backoffWindow), backoffRule)
	}
	select {
	case <-older.ended:
		return atStart+byWatch+byLookup > 0
	default:
		return atStart+byWatch > 0
	}
}

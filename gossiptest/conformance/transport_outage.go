package conformance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// The code in this file takes the broker or network of a transport down, with the harness's Flaky.

const (
	redialCase         = "redial"
	lostConnectionCase = "lost-connection"

	briefOutageTime = 200 * time.Millisecond
	shortOutageTime = 2 * time.Second // replaces Soak if the long cases are left out
)

// outagePart returns the part of the case that uses the harness's Flaky, or nil if it has none.
func (c TransportCase) outagePart() func(context.Context, *outageTrial) {
	switch c.Name {
	case redialCase:
		return tryRedialAfterOutage
	case lostConnectionCase:
		return tryLinksThroughOutage
	}
	return nil
}

// An outageTrial is a trial on two transports from the harness's Flaky.
type outageTrial struct {
	*transportTrial
	acceptor    *acceptor
	setFailing  func(bool) // from the harness, so it must run on the test's goroutine
	hasLostTail bool       // awaitTail has waited in vain, so it need not wait again
}

// addOutage runs the part of the case that uses the harness's Flaky, and merges its outcome with that of the rest.
func (c TransportCase) addOutage(t *testing.T, h TransportHarness, rest outcome) outcome {
	const recoveries = 3 * failureModes // in each outage, one for each direction and one for the old links
	tr := &outageTrial{transportTrial: &transportTrial{trial: newTrial(), harness: h}}
	tr.stall, tr.timeout = defaultStall, cmp.Or(h.Timeout, defaultTimeout)
	tr.extra = max(tr.longOutage(), maxSilence)
	tr.work = recoveries * tr.recoveryLimit(tr.longOutage())
	result := tr.try(c.Name, c.Rule, h.Timeout,
		func() {
			var ts []transport.Transport
			ts, tr.setFailing = h.Flaky(t, 2)
			tr.use(ts, redialRule) // an Accept that fails has given up
		},
		func(ctx context.Context) {
			tr.acceptor = tr.serve(ctx, 0, 1)
			tr.under(dialRule, func() { closeAll(tr.acceptor.mustConnect(ctx, "on the transports from Flaky", 0, tr.ts[1].Addr())) })
			c.outagePart()(ctx, tr)
		})
	result.err = tr.addRefusal(result.err)
	if rest.skipped != "" && rest.skipKind != inapplicable {
		result.unchecked = append(result.unchecked, "the part that does not use Flaky: "+rest.skipped)
	}
	result.unchecked = slices.Concat(rest.unchecked, result.unchecked)
	result.risks = slices.Concat(rest.risks, result.risks)
	return result
}

// longOutage returns the duration of the outage in which a client should run out of attempts, if it limits them.
func (tr *outageTrial) longOutage() time.Duration {
	return max(soakTime(tr.harness.Soak), shortOutageTime)
}

// recoveryLimit returns how long the transports may take to recover from an outage. A node never gives up, and the
// pauses of a client that backs off grow with the outage.
func (tr *outageTrial) recoveryLimit(outage time.Duration) time.Duration {
	return max(tr.timeout, tr.patience(), 3*outage)
}

// throughOutage calls during while the broker or network is down, and waits until each transport can dial the other again.
func (tr *outageTrial) throughOutage(ctx context.Context, during func()) {
	begin := time.Now()
	tr.onTest(ctx, func() { tr.setFailing(true) })
	during()
	tr.onTest(ctx, func() { tr.setFailing(false) })
	outage := time.Since(begin).Round(100 * time.Millisecond)
	limit := tr.recoveryLimit(outage)
	for from := range 2 {
		d, a, err := tr.acceptor.insist(ctx, from, tr.ts[1-from].Addr(), limit)
		what := fmt.Sprintf("for %v after an outage of %v, transport %d could not open a link (a client must reconnect "+
			"without a limit on its attempts, and subscribe again; if it is only slow, raise the harness's Timeout)", limit, outage, from)
		tr.mustFollow(redialRule, what, err)
		tr.closeLinks(d, a)
	}
}

// closeLinks closes links after an outage. It ignores their errors, which may report the outage. It has a time limit
// because that of the case, which allows for every recovery, exceeds the default of go test -timeout.
func (tr *outageTrial) closeLinks(links ...transport.Link) {
	tr.mustFollow(promptCloseRule, "after an outage", within(tr.patience(), "Link.Close", func() error { closeAll(links...); return nil }))
}

// connect opens a link between the two transports, which may still be settling after an outage.
func (tr *outageTrial) connect(ctx context.Context) (dialed, accepted transport.Link) {
	dialed, accepted, err := tr.acceptor.insist(ctx, 0, tr.ts[1].Addr(), tr.recoveryLimit(0))
	tr.mustFollow(redialRule, "between two outages", err)
	return dialed, accepted
}

// tryRedialAfterOutage keeps dialing through outages, as a node does. The first is long enough for a client to give up,
// and for a link that resumes to overflow a buffer or lose a session.
func tryRedialAfterOutage(ctx context.Context, tr *outageTrial) {
	hasFailed := false
	for _, outage := range [failureModes]time.Duration{tr.longOutage(), briefOutageTime, briefOutageTime} {
		l := tr.track(ctx, "a busy link", func() {}, func(int64) { sleep(ctx, tick) })
		tr.throughOutage(ctx, func() {
			for hasTime := tr.budget(outage); hasTime(); sleep(ctx, outage/20) {
				if !tr.acceptor.works(ctx, tr.ts[1].Addr(), min(outage/4, promptly)) {
					hasFailed = true
				}
			}
		})
		l.expect(1)
		tr.awaitSettled(ctx, promptly, []*trackedLink{l}, []*trackedLink{l}) // lost-connection judges a link that stays silent
		tr.closeLinks(l.dialed, l.accepted)
	}
	if !hasFailed {
		tr.atRisk(outageRisk("an outage, because links kept working", "let Flaky's setFailing stop the broker or network"))
	}
	if soakTime(tr.harness.Soak) < defaultSoak {
		tr.notChecked(fmt.Sprintf("a client that stops reconnecting after more than %v; run without -short, "+
			"and leave Soak at its default", tr.longOutage()))
	} else {
		tr.maybeNotChecked(fmt.Sprintf("a client that stops reconnecting after more than %v, unless Flaky shortens "+
			"the delay between its attempts", tr.longOutage()))
	}
}

func outageRisk(what, remedy string) risk {
	return risk{what, "a client that does not reconnect and subscribe again leaves the node cut off until it restarts", remedy}
}

// tryLinksThroughOutage checks that each link either closes in an outage or resumes without a gap.
func tryLinksThroughOutage(ctx context.Context, tr *outageTrial) {
	for range failureModes {
		if !tr.keepLinksThroughOutage(ctx) {
			return
		}
	}
}

// keepLinksThroughOutage causes one outage. It reports whether another is worth its time.
func (tr *outageTrial) keepLinksThroughOutage(ctx context.Context) bool {
	sending, stop := context.WithCancel(ctx)
	defer stop()
	down, up, resumed := make(chan struct{}), make(chan struct{}), make(chan struct{})
	wait := func(c <-chan struct{}) {
		select {
		case <-c:
		case <-sending.Done():
		}
	}
	const burst, tail, slowly = 50, 3, 5 * tick

	// Frames are in flight when the outage begins, and whenever one transport reconnects before the other.
	busy := tr.track(sending, "a busy link", func() {}, func(int64) {
		select {
		case <-down:
			sleep(sending, slowly)
		default:
			sleep(sending, 2*time.Millisecond)
		}
	})
	// Frames wait in whatever buffers the broker or network has.
	unread := tr.track(sending, "a link with unread frames", func() { wait(up) }, func(i int64) {
		if i >= burst {
			wait(up)
			sleep(sending, slowly)
		}
	})
	// No later frame reveals the loss of the frames that are sent during the outage.
	quiet := tr.track(sending, "a quiet link", func() {}, func(i int64) {
		wait(down)
		if i >= tail {
			wait(resumed)
			sleep(sending, slowly)
		}
	})
	links := []*trackedLink{busy, unread, quiet}

	sleep(ctx, 2*tick)
	tr.throughOutage(ctx, func() {
		close(down)
		sleep(ctx, briefOutageTime)
	})
	close(up)
	for _, l := range links {
		l.expect(1) // a frame that is sent from now on shows the receiver any gap
	}
	quiet.expect(0)
	tr.awaitTail(ctx, quiet, links)
	close(resumed)
	quiet.expect(1)

	limit := max(tr.recoveryLimit(0), maxSilence)
	l := tr.awaitSettled(ctx, limit, links, links)
	if l == nil {
		for _, l := range links {
			tr.closeLinks(l.dialed, l.accepted)
		}
		return true
	}
	what := fmt.Sprintf("for %v after an outage had ended, %s stayed open at both ends without delivering its frames", limit, l.what)
	if !l.isSendBlocked() {
		tr.cite(noLossRule)
		tr.fatalf("%s, although new links worked", what)
	}
	tr.advise(what+", and Send blocked; close the links when the connection is lost", noLossRule)
	return false
}

// awaitTail waits until the last frames of the quiet link have arrived, or the link has closed. It only gives advice: a
// transport needs no heartbeats, so it may notice their loss only at the next frame, which a node sends within maxSilence.
func (tr *outageTrial) awaitTail(ctx context.Context, quiet *trackedLink, all []*trackedLink) {
	limit := min(tr.longOutage(), maxSilence)
	if tr.hasLostTail || tr.awaitSettled(ctx, limit, []*trackedLink{quiet}, all) == nil {
		return
	}
	tr.hasLostTail = true
	if limit < maxSilence {
		tr.notChecked("whether a link notices that its last frames were lost; run without -short, and leave Soak at its default")
	} else {
		tr.advise(fmt.Sprintf("for %v after an outage had ended, a link stayed open without its last frames; "+
			"close the links when the connection is lost", limit), noLossRule)
	}
}

// awaitSettled waits until the wanted links have settled, and otherwise returns one that has not. It fails the case as
// soon as any of all has broken a rule.
func (tr *outageTrial) awaitSettled(ctx context.Context, limit time.Duration, wanted, all []*trackedLink) (unsettled *trackedLink) {
	for ; sleep(ctx, tick); limit -= tick {
		i := slices.IndexFunc(wanted, func(l *trackedLink) bool { return !l.isSettled() })
		for _, l := range all {
			if err := l.violation.Load(); err != nil {
				tr.mustAfter("on "+l.what+" that went through an outage", *err)
			}
		}
		tr.progress.note()
		if i < 0 {
			return nil
		}
		if limit <= 0 {
			return wanted[i]
		}
	}
	return nil
}

// A trackedLink carries numbered frames in both directions until it closes.
type trackedLink struct {
	what             string
	dialed, accepted transport.Link
	ways             [2]trackedWay
	hasEnded         atomic.Bool // an end has returned ErrClosed; the other end need not learn of that
	violation        atomic.Pointer[error]
}

// A trackedWay counts the frames in one direction of a trackedLink.
type trackedWay struct {
	begun, arrived atomic.Int64
	sendingSince   atomic.Pointer[time.Time] // the start of the Send in progress, or nil
	expected       int64                     // accessed only by the case's goroutine
}

// track opens a link and sends on it until ctx is done. Each end calls hold before its first Recv, and pace before each Send.
func (tr *outageTrial) track(ctx context.Context, what string, hold func(), pace func(frame int64)) *trackedLink {
	l := &trackedLink{what: what}
	l.dialed, l.accepted = tr.connect(ctx)
	for i, way := range bothWays(l.dialed, l.accepted) {
		go l.send(ctx, way.from, &l.ways[i], pace)
		go func() {
			hold()
			l.receive(way.to, &l.ways[i])
		}()
	}
	return l
}

func numberedFrame(i int64) []byte {
	return append(fmt.Appendf(nil, "frame %08d ", i), testFrame(int(i), 200)...)
}

func (l *trackedLink) send(ctx context.Context, end transport.Link, way *trackedWay, pace func(int64)) {
	for i := int64(0); ; i++ {
		pace(i)
		if ctx.Err() != nil {
			return
		}
		now := time.Now()
		way.begun.Add(1)
		way.sendingSince.Store(&now)
		err := end.Send(numberedFrame(i))
		way.sendingSince.Store(nil)
		if err != nil {
			l.end("Send", err)
			return
		}
	}
}

func (l *trackedLink) receive(end transport.Link, way *trackedWay) {
	for i := int64(0); ; i++ {
		f, err := end.Recv()
		if err != nil {
			l.end("Recv", err)
			return
		}
		if err := sameFrame(fmt.Sprint("frame ", i), f, numberedFrame(i)); err != nil {
			err = breaks(noGapsRule, fmt.Errorf("Link.Recv returned %s, but the link must close or resume without a gap: %w", showValue(f), err))
			l.violation.CompareAndSwap(nil, &err)
			return
		}
		way.arrived.Add(1)
	}
}

// end records the error with which the named call has failed.
func (l *trackedLink) end(call string, err error) {
	if err := wantClosed(call, err); err != nil {
		l.violation.CompareAndSwap(nil, &err)
	}
	l.hasEnded.Store(true)
}

// expect makes isSettled wait for the frames that have been sent so far, and for the given number of later ones.
func (l *trackedLink) expect(later int64) {
	for i := range l.ways {
		l.ways[i].expected = l.ways[i].begun.Load() + later
	}
}

// isSettled reports whether the link has closed, or has delivered the expected frames.
func (l *trackedLink) isSettled() bool {
	isComplete := func(way *trackedWay) bool { return way.arrived.Load() >= way.expected }
	return l.hasEnded.Load() || isComplete(&l.ways[0]) && isComplete(&l.ways[1])
}

// isSendBlocked reports whether flow control keeps back the frame that would reveal a gap.
func (l *trackedLink) isSendBlocked() bool {
	isBlocked := func(way *trackedWay) bool {
		since := way.sendingSince.Load()
		return since != nil && time.Since(*since) > time.Second
	}
	return isBlocked(&l.ways[0]) || isBlocked(&l.ways[1])
}

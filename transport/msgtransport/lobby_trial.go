package msgtransport

import (
	"context"
	"errors"
	"time"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/redact"
)

// This file finds out whether the broker closes a node's usual connection when its listener connects. See "The lobby" in DESIGN.md.
const (
	// A connection counts as broken if trialPings pings, or trialBeacons beacons, do not return through it.
	trialPings   = 5
	trialBeacons = 4

	// displaceDelay is how long a broker may take to end the older of two connections.
	displaceDelay = 2 * time.Second

	// exclusiveFor is how long a node does not listen after its listener has displaced the usual connection. Afterward, it tries again
	// only while it has no link. The conclusion must not be final, because a series of faults can look the same.
	exclusiveFor = time.Hour
)

var errDisplaced = errors.New("a second connection displaces the first one, so the adapter or the broker allows only one; " +
	"with MQTT, leave the client ID empty, or make it depend on the inbox")

// A trial tests a listener beside the usual connection.
type trial struct {
	mayReconnect chan struct{} // closed when a new usual connection no longer spoils the trial
	reconnected  chan *session // receives that connection once it works
	stamps       chan uint64   // those of the beacons that have returned

	// The endpoint's mutex guards the following fields.
	isSuspect bool  // whether the listener has worked after the usual connection had stopped
	failure   error // why that has stopped, if the trial has to report it
	hasRival  bool  // whether another listener has answered since, which may take the subscription or its messages
	isOver    bool
}

func newTrial() *trial {
	return &trial{mayReconnect: make(chan struct{}), reconnected: make(chan *session, 1), stamps: make(chan uint64, 2*trialBeacons)}
}

// returned records the arrival of a beacon, without blocking. The trial may be nil.
func (t *trial) returned(stamp uint64) {
	if t != nil {
		select {
		case t.stamps <- stamp:
		default:
		}
	}
}

// resume records that the node has reconnected, without blocking. The trial may be nil.
func (t *trial) resume(s *session) {
	if t != nil {
		select {
		case t.reconnected <- s:
		default:
		}
	}
}

// isRunning reports whether the trial has yet to end. The trial may be nil. The caller holds the endpoint's mutex.
func (t *trial) isRunning() bool { return t != nil && !t.isOver }

// isDeciding reports whether the trial is running, and the usual connection has failed. The same rules apply as to isRunning.
func (t *trial) isDeciding() bool { return t.isRunning() && t.isSuspect }

// try runs the trial of li, whose connection is conn. The usual connection is s. The caller does not hold the endpoint's mutex.
func (l *lobby) try(li *listener, conn Conn, s *session) {
	e, t := l.e, li.trial
	e.mu.Lock()
	pause := l.patience()
	e.mu.Unlock()

	// The first test comes early, so that the links outlast a silent end of s. An outage of the broker breaks both connections.
	since := e.now() + pause
	isCompatible := s.worksAfter(li.ctx, pause)
	if isCompatible {
		since = e.now() + displaceDelay
		isCompatible = s.worksAfter(li.ctx, displaceDelay)
	}
	isSuspect := !isCompatible && l.echoes(li, conn, 1, pause)
	e.mu.Lock()
	if isSuspect && s.aliveAt >= since && s.ctx.Err() == nil { // the pings were only slow
		isCompatible, isSuspect = true, false
	}
	t.isSuspect = isSuspect
	e.mu.Unlock()
	close(t.mayReconnect)

	// A failover or a reset can break only the usual one. But then the next usual connection does not break the listener.
	var isExclusive bool
	if isSuspect {
		s.fail(errors.New("the connection has stopped working"))
		select {
		case next := <-t.reconnected:
			isCompatible = next.sleep(li.ctx, displaceDelay, nil) == nil && l.stillListens(li, conn, pause)
			isExclusive = !isCompatible && next.worksAfter(li.ctx, 0)
		case <-time.After(maxConnectTimeout):
		case <-li.ctx.Done():
		}
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	t.isOver, l.attempts.isCompatible = true, l.attempts.isCompatible || isCompatible
	switch {
	case isExclusive && !t.hasRival:
		l.attempts.err, l.attempts.retryAt = errDisplaced, e.now()+exclusiveFor
		e.notify(notice(unheardText, errDisplaced))
	case t.failure != nil && e.outage == nil && e.session.isUp:
		e.notify(notice(outageText, t.failure))
		e.notify(notice(recoveryText, nil))
	}
	if !isCompatible && li == l.listener {
		l.stopListening()
	}
}

// stillListens reports whether li receives anything. It also sends a call, which reveals any other listener.
func (l *lobby) stillListens(li *listener, conn Conn, pause time.Duration) bool {
	e := l.e
	e.mu.Lock()
	start := e.now()
	l.survey(start)
	l.update(start)
	e.mu.Unlock()
	if l.echoes(li, conn, 2, pause) {
		return true
	}
	select { // leaves time for the calls, because Publish may have failed immediately
	case <-time.After(trialBeacons * pause):
	case <-li.ctx.Done():
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return li.heardAt >= start
}

// echoes reports whether a beacon with the given stamp, published through conn, returns to li.
func (l *lobby) echoes(li *listener, conn Conn, stamp uint64, pause time.Duration) bool {
	beacon := message{kind: kindPing, isHidden: true, from: l.id, stamp: stamp, name: l.e.name}
	for i := 0; i < trialBeacons && li.ctx.Err() == nil; i++ {
		ctx, cancel := context.WithTimeout(li.ctx, minAnswerTimeout) // closing the connection releases a call that blocks
		err := redact.Error(callout.Await(ctx, "Conn.Publish", func() error { return conn.Publish(lobbyInbox, beacon.encode()) }, nil))
		cancel()
		if err != nil {
			return false
		}
		for timeout := time.After(pause); timeout != nil; {
			select {
			case got := <-li.trial.stamps:
				if got == stamp {
					return true
				}
			case <-timeout:
				timeout = nil
			case <-li.ctx.Done():
				return false
			}
		}
	}
	return false
}

// worksAfter waits for delay, and then pings until a message shows that the connection works. It gives up sooner than confirm, so that
// links outlast a connection that has been displaced.
func (s *session) worksAfter(ctx context.Context, delay time.Duration) bool {
	if s.sleep(ctx, delay, nil) != nil {
		return false
	}
	e := s.e
	e.mu.Lock()
	defer e.mu.Unlock()
	start, pause := e.now(), e.firstTimeout()
	for range trialPings {
		s.ping()
		returned := s.nextPong
		e.mu.Unlock()
		err := s.sleep(ctx, pause, returned)
		e.mu.Lock()
		if err != nil || s.aliveAt >= start {
			return err == nil
		}
	}
	return false
}

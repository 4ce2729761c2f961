package msgtransport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/internal/callout"
)

// This file has the second connection to the broker, through which a node listens in the lobby.
const (
	// The pause before a node listens again grows from firstListenPause to longestListenPause while its attempts fail.
	firstListenPause   = 250 * time.Millisecond
	longestListenPause = 16 * time.Second

	// A trial sends up to trialPings pings through the usual connection, and then up to trialBeacons through the listener.
	trialPings   = 10
	trialBeacons = 4

	// exclusiveFor is how long a node does not listen after its listener has displaced the usual connection. Afterward, it tries again
	// only while it has no link. The conclusion must not be final, because a fault of the network can look the same.
	exclusiveFor = time.Hour
)

var errDisplaced = errors.New("a second connection displaces the first one, so the adapter or the broker allows only one; " +
	"with MQTT, leave the client ID empty, or make it depend on the inbox")

// listenAttempts is what a lobby has learned from its listeners.
type listenAttempts struct {
	err      error   // why the last one has failed, or nil
	failures int     // in a row
	retryAt  instant // when the next one may begin

	publishErr error // the result of the last Publish to the lobby

	wasInterrupted bool // whether the last one has ended with the usual connection
	isCompatible   bool // whether one has worked beside the usual connection
}

// A listener is a connection that subscribes to the lobby. It ends with the usual connection, so that it follows a failover, and
// never takes the place of that connection at a broker that limits them.
type listener struct {
	ctx      context.Context
	hangUp   context.CancelFunc
	tried    chan struct{} // closed when the attempt to connect and any trial have ended
	released chan struct{} // closed when Connect has failed, or Conn.Close has returned
	trial    chan struct{} // receives a value when a beacon of the trial has returned

	// The endpoint's mutex guards the following fields.
	hasDialed   bool // whether Connect has been called
	isConnected bool
	hasEcho     bool // whether one of the node's own calls has arrived
	unheard     int  // the node's calls since anything last arrived
}

// listen connects to the lobby in the background, unless the node is listening already or has to wait.
func (l *lobby) listen(now instant) {
	a := &l.attempts
	if l.listener != nil || now < a.retryAt || a.err == errDisplaced && len(l.e.conns) > 0 {
		return
	}
	li := &listener{tried: make(chan struct{}), released: make(chan struct{}), trial: make(chan struct{}, 1)}
	li.ctx, li.hangUp = context.WithCancel(l.e.ctx)
	l.listener = li
	go l.serve(li, l.e.session, a.isCompatible)
}

func (l *lobby) stopListening() {
	if l.listener != nil {
		l.listener.hangUp()
		l.listener, l.isAlone = nil, false
	}
}

// dropDeafListener ends a listener that has heard none of its calls. That is routine if another listener has displaced it, or takes
// the messages from a work queue.
func (l *lobby) dropDeafListener(now instant) {
	if !l.isInDoubt || l.listener.hasEcho {
		l.stopListening()
		return
	}
	err := errors.New("its own messages do not come back; check the permissions to publish and subscribe there")
	if publishErr := l.attempts.publishErr; publishErr != nil {
		err = fmt.Errorf("publish to the broker: %w", publishErr)
	}
	l.listenerFailed(err, now)
}

// listenerFailed ends the listener, and delays the next one. A single failure is not reported, because an outage may be its cause.
func (l *lobby) listenerFailed(err error, now instant) {
	l.stopListening()
	a := &l.attempts
	err = fmt.Errorf("inbox %q: %w", lobbyInbox, err)
	a.err, a.retryAt = err, now+backoff.New(firstListenPause, longestListenPause).At(a.failures)
	a.failures++
	if a.failures > 1 {
		l.e.reportUnheard(err, now)
	}
}

// The callers of the following methods do not hold the endpoint's mutex.

// serve connects li, and closes the connection when li ends. The usual connection is s.
func (l *lobby) serve(li *listener, s *session, isCompatible bool) {
	defer close(li.released)
	e := l.e
	if !l.mayConnect(li, s) {
		close(li.tried)
		return
	}
	timeout := time.AfterFunc(maxConnectTimeout, func() {
		l.connected(li, fmt.Errorf("connect to the broker: %w within %v", errNoResponse, maxConnectTimeout))
	})
	conn, err := e.connectTo(li.ctx, lobbyInbox, func(message []byte) { l.deliver(li, message) })
	timeout.Stop()
	l.connected(li, err)

	if err == nil && !isCompatible && l.displaces(li, conn, s) {
		e.mu.Lock()
		s.isDisplaced = true
		s.fail(errDisplaced)
		l.stopListening()
		l.attempts.err, l.attempts.retryAt = errDisplaced, e.now()+exclusiveFor
		e.notify(notice(unheardText, errDisplaced))
		e.mu.Unlock()
	}
	close(li.tried)
	if err == nil {
		<-li.ctx.Done()
		_ = call("Conn.Close", conn.Close) // a mistake recurs when the usual connection is closed
	}
}

// mayConnect waits until a ping shows that s works. The calls may have gone unanswered only because it does not, and a trial would
// then blame the listener.
func (l *lobby) mayConnect(li *listener, s *session) bool {
	works := s.worksAfter(li.ctx, 0)
	l.e.mu.Lock()
	defer l.e.mu.Unlock()
	if !works && li == l.listener {
		l.stopListening()
	}
	li.hasDialed = li == l.listener
	return li.hasDialed
}

// connected records the result of the attempt to connect li.
func (l *lobby) connected(li *listener, err error) {
	l.e.mu.Lock()
	defer l.e.mu.Unlock()
	now := l.e.now()
	switch {
	case li != l.listener:
	case err != nil:
		l.listenerFailed(err, now)
	default:
		li.isConnected = true
		l.survey(now)
		l.update(now)
	}
}

// deliver handles a message that has arrived through li. It silently ignores other programs, because every listener would report them.
func (l *lobby) deliver(li *listener, data []byte) {
	var m message
	if m.decode(data) != nil || m.kind != kindPing {
		return
	}
	l.e.mu.Lock()
	defer l.e.mu.Unlock()
	switch {
	case li != l.listener:
	case m.from.run == l.id.run && m.stamp != 0:
		select {
		case li.trial <- struct{}{}:
		default:
		}
	default:
		l.hear(&m, l.e.now())
	}
}

// displaces is the trial of a node's first listener, whose connection is conn. It reports whether s has stopped working although
// conn works. An outage of the broker breaks both.
func (l *lobby) displaces(li *listener, conn Conn, s *session) bool {
	e := l.e
	e.mu.Lock()
	pause := l.patience()
	since := e.now() + pause // the broker may take a moment to end the older connection
	e.mu.Unlock()
	if s.worksAfter(li.ctx, pause) {
		e.mu.Lock()
		defer e.mu.Unlock()
		l.attempts.isCompatible = true
		return false
	}

	beacon := message{kind: kindPing, isHidden: true, from: l.id, stamp: 1, name: e.name}
	for i := 0; i < trialBeacons && li.ctx.Err() == nil; i++ {
		// Closing the connection releases a call that blocks.
		publish := func() error { return conn.Publish(lobbyInbox, beacon.encode()) }
		if callout.Await(li.ctx, "Conn.Publish", publish, nil) != nil {
			return false
		}
		select {
		case <-li.trial:
			e.mu.Lock()
			defer e.mu.Unlock()
			l.attempts.isCompatible = s.aliveAt >= since && s.ctx.Err() == nil // the pings were only slow
			return !l.attempts.isCompatible
		case <-time.After(pause):
		case <-li.ctx.Done():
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

// leaveLobby ends the listener after the usual connection s has failed, or the endpoint has been closed. It first lets a trial
// finish, which a new connection would spoil, and reports whether the listener has displaced s.
func (e *endpoint) leaveLobby(s *session) (isDisplaced bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ctx.Err() == nil {
		s.isUp = false // no further listener may begin
	}
	if l := e.lobby; l != nil && l.listener != nil {
		li := l.listener
		if !l.attempts.isCompatible {
			e.await(li.tried, e.answerTimeout(), e.ctx.Done())
		}
		l.attempts.wasInterrupted = li.hasEcho && li == l.listener
		l.stopListening()
		e.await(li.released, closeTimeout, nil)
	}
	return s.isDisplaced
}

// await releases e.mu, which the caller holds, until done or abort is closed, or d has passed.
func (e *endpoint) await(done <-chan struct{}, d time.Duration, abort <-chan struct{}) {
	e.mu.Unlock()
	defer e.mu.Lock()
	select {
	case <-done:
	case <-abort:
	case <-time.After(d):
	}
}

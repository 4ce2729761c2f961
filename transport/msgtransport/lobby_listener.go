package msgtransport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
)

// This file has the second connection to the broker, through which a node listens in the lobby.
const (
	// The pause before a node listens again grows from firstListenPause to longestListenPause while its attempts fail.
	firstListenPause   = 250 * time.Millisecond
	longestListenPause = 16 * time.Second
)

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
// does not keep the node from reconnecting to a broker that limits the connections.
type listener struct {
	ctx      context.Context
	hangUp   context.CancelFunc
	released chan struct{} // closed when Connect has failed, or Conn.Close has returned
	trial    *trial        // nil if an earlier listener has worked beside the usual connection

	// The endpoint's mutex guards the following fields.
	hasDialed   bool // whether Connect has been called
	isConnected bool
	hasEcho     bool    // whether one of the node's own calls has arrived
	heardAt     instant // when anything last arrived
	unheard     int     // the node's calls since anything last arrived
}

// listen connects to the lobby in the background, unless the node is listening already or has to wait.
func (l *lobby) listen(now instant) {
	a := &l.attempts
	if l.listener != nil || now < a.retryAt || a.err == errDisplaced && len(l.e.conns) > 0 {
		return
	}
	li := &listener{released: make(chan struct{})}
	if !a.isCompatible {
		li.trial = newTrial()
	}
	li.ctx, li.hangUp = context.WithCancel(l.e.ctx)
	l.listener = li
	go l.serve(li, l.e.session)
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
func (l *lobby) serve(li *listener, s *session) {
	defer close(li.released)
	if !l.mayConnect(li, s) {
		return
	}
	timeout := time.AfterFunc(maxConnectTimeout, func() {
		l.connected(li, fmt.Errorf("connect to the broker: %w within %v", errNoResponse, maxConnectTimeout))
	})
	conn, err := l.e.connectTo(li.ctx, lobbyInbox, func(message []byte) { l.deliver(li, message) })
	timeout.Stop()
	l.connected(li, err)
	if err != nil {
		return
	}

	if li.trial != nil {
		l.try(li, conn, s)
	}
	<-li.ctx.Done()
	_ = call("Conn.Close", conn.Close) // a mistake recurs when the usual connection is closed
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
		li.trial.returned(m.stamp)
	default:
		l.hear(&m, l.e.now())
	}
}

// leaveLobby ends the listener after the usual connection s has failed with err, or the endpoint has been closed. It first waits
// for a trial, which a new connection would spoil. It reports whether the trial goes on, and has taken over the report of err.
func (e *endpoint) leaveLobby(s *session, err error) (isSuspect bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ctx.Err() == nil {
		s.isUp = false // no further listener may begin
	}
	l := e.lobby
	if l == nil || l.listener == nil {
		return false
	}

	li := l.listener
	if t := li.trial; t.isRunning() && t.failure == nil {
		e.await(t.mayReconnect, e.answerTimeout(), li.ctx.Done())
		if t.isSuspect && e.ctx.Err() == nil {
			t.failure = err
			return true
		}
	}
	l.attempts.wasInterrupted = li.hasEcho && li == l.listener
	l.stopListening()
	e.await(li.released, closeTimeout, nil)
	return false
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

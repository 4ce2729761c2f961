package msgtransport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
)

const (
	// A call of Broker.Connect is given up after a time between these two; see connectTimeout. Listen allows the longest.
	minConnectTimeout = 3 * time.Second
	maxConnectTimeout = 30 * time.Second

	// The pause between the starts of two attempts grows from firstPause to longestPause. It starts again at firstPause only
	// after a connection has lasted for stableAfter.
	firstPause   = 50 * time.Millisecond
	longestPause = time.Second
	stableAfter  = 10 * time.Second
)

// start makes the first connection, and then keeps the endpoint connected until it is closed.
func (e *endpoint) start(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	s, took, err := e.connectFirst(ctx)
	if err != nil {
		return err
	}
	err = s.checkSize(ctx)
	if err != nil && err != errSampleLost && ctx.Err() == nil {
		// The large message may have broken the connection, but so may any fault of the broker. Another connection tells which.
		_ = s.end(err) // a mistake of Conn.Close recurs at the end of the next session
		if s, took, err = e.connectFirst(ctx); err != nil {
			return err
		}
		err = s.checkSize(ctx)
	}
	if err != nil && ctx.Err() != nil {
		return explainWait(ctx, "wait for a large message to come back through the broker", err)
	}
	if err != nil {
		return fmt.Errorf("test Broker.MaxMessage with a message of %d bytes: %w", e.broker.MaxMessage, err)
	}
	e.resume(s)
	e.maintainer.Go(func() { e.maintain(s, took) })
	return nil
}

// connectFirst returns a session for Listen through which a small message has come back, and how long it took to connect.
func (e *endpoint) connectFirst(ctx context.Context) (s *session, took time.Duration, err error) {
	start := e.now()
	if s, err = e.connect(ctx, maxConnectTimeout); err != nil {
		return nil, 0, err
	}
	took = e.now() - start // excludes the time for a backlog
	return s, took, s.awaitPing(ctx, maxConnectTimeout)
}

// connect starts a session, and waits until Broker.Connect has succeeded. The caller must end the
// session. That is nil only if the endpoint is closed.
func (e *endpoint) connect(ctx context.Context, timeout time.Duration) (*session, error) {
	s, err := e.newSession()
	if err != nil {
		return nil, err
	}
	if err := s.sleep(ctx, timeout, s.connected); err != nil {
		return s, explainWait(ctx, "connect to the broker", err)
	}
	if !s.isConnected() {
		return s, fmt.Errorf("connect to the broker: %w within %v", errNoResponse, timeout.Round(time.Second))
	}
	return s, nil
}

// awaitPing completes an attempt with the given timeout. It waits until a ping has returned, which shows that the subscription works.
func (s *session) awaitPing(ctx context.Context, timeout time.Duration) error {
	err := s.confirm(ctx, timeout/4)
	s.e.mu.Lock()
	defer s.e.mu.Unlock()
	return explainWait(ctx, "wait for a message to come back through the broker"+s.staleHint(), err)
}

// explainWait adds the operation to err if that is only the error of ctx.
func explainWait(ctx context.Context, operation string, err error) error {
	if err != nil && err == ctx.Err() {
		return fmt.Errorf("%s: %w", operation, err)
	}
	return err
}

// maintain replaces the session whenever it stops working, until the endpoint is closed. It took the given time to connect s.
func (e *endpoint) maintain(s *session, took time.Duration) {
	r := reconnector{e: e, took: took}
	for s != nil {
		upAt := e.now()
		err := s.watch(e.ctx)
		if e.leaveLobby(s, err) {
			err = errDisplaced
		}
		if e.now()-upAt >= stableAfter {
			r.pause = 0
		}
		s = r.replace(s, err)
	}
}

// A reconnector remembers what one outage has shown for the next.
type reconnector struct {
	e     *endpoint
	took  time.Duration // the duration of the last successful attempt
	pause time.Duration // the last pause between attempts

	// slow is an attempt that has timed out in Broker.Connect, but may continue until maxConnectTimeout, or nil. A short timeout alone
	// would never reach a broker behind a dead first host, and a long one would be late to notice that a silent broker is back.
	slow   *session
	slowAt instant // when it began
	expiry *time.Timer
}

// replace ends s, which has failed with err, and returns a session that works. It returns nil if the endpoint is closed, and
// then leaves it to Close to end the last session.
func (r *reconnector) replace(s *session, err error) *session {
	e := r.e
	defer func() { r.end(r.slow, errSuperseded) }()
	downAt := e.now()
	reason := err // the latest failure other than a timeout of Broker.Connect
	for attemptAt := downAt; e.ctx.Err() == nil; {
		if r.slow != nil && r.slow.ctx.Err() != nil {
			if late := context.Cause(r.slow.ctx); late != errSuperseded {
				reason = late
			}
			r.end(r.slow, errSuperseded)
		}
		// Behind a dead first host, only the slow attempt learns why the others refuse, so timeouts must not hide that.
		switch {
		case err == errDisplaced: // the lobby's trial reports the cause once it is certain
		case errors.Is(err, errNoResponse) && reason != errDisplaced:
			e.reportOutage(fmt.Errorf("%w; before that: %w", err, reason))
		default:
			reason = err
			e.reportOutage(err)
		}
		if r.slow == nil && s.ctx.Err() == nil && !s.isConnected() {
			r.keep(s, attemptAt)
		} else {
			r.end(s, err)
		}

		r.pause = backoff.New(firstPause, longestPause).After(r.pause)
		e.mu.Lock()
		pause := r.pause/2 + e.random.N(r.pause/2)
		e.mu.Unlock()
		select {
		case <-time.After(attemptAt + pause - e.now()):
		case <-e.ctx.Done():
		}
		attemptAt = e.now()
		if s, err = r.attempt(connectTimeout(r.took, attemptAt-downAt)); err == nil {
			e.resume(s)
			return s
		}
	}
	return nil
}

var (
	errSuperseded = errors.New("another attempt to connect has replaced this one")
	errNoResponse = errors.New("no response")
)

// keep makes s, which began at the given time, the slow attempt.
func (r *reconnector) keep(s *session, start instant) {
	r.slow, r.slowAt = s, start
	r.expiry = time.AfterFunc(start+maxConnectTimeout-r.e.now(), func() {
		if !s.isConnected() {
			s.fail(errSuperseded)
		}
	})
}

func (r *reconnector) forgetSlow() {
	r.slow = nil
	r.expiry.Stop()
}

// attempt starts a session, and waits until it works. If the slow attempt connects first, it continues with that one instead.
// The caller must end the session, which is nil only if the endpoint is closed.
func (r *reconnector) attempt(timeout time.Duration) (*session, error) {
	e, slow, start := r.e, r.slow, r.e.now()
	s, err := r.connect(timeout)
	if err != nil && slow != nil && slow.isConnected() {
		r.end(s, errSuperseded)
		if err = e.adopt(slow); err != nil {
			return nil, err
		}
		// The longer timeout that follows from this start matters if the broker allows one connection for each client. The attempts
		// that were given up may still reach it and displace this one, and the next outage must not repeat that.
		s, start = slow, r.slowAt
		r.forgetSlow()
	}
	if err == nil {
		err = s.awaitPing(e.ctx, timeout)
	}
	if err == nil || s == slow {
		r.took = e.now() - start
	}
	return s, err
}

// connect is like endpoint.connect, but fails as soon as the slow attempt has connected.
func (r *reconnector) connect(timeout time.Duration) (*session, error) {
	slow := r.slow
	if slow == nil {
		return r.e.connect(r.e.ctx, timeout)
	}
	if slow.isConnected() {
		return nil, errSuperseded
	}
	ctx, cancel := context.WithCancel(r.e.ctx)
	defer cancel()
	go func() {
		select {
		case <-slow.connected:
			cancel()
		case <-ctx.Done():
		}
	}()
	return r.e.connect(ctx, timeout)
}

// end ends s unless it is nil.
func (r *reconnector) end(s *session, cause error) {
	if s == nil {
		return
	}
	if s == r.slow {
		r.forgetSlow()
	}
	if mistake := s.end(cause); mistake != nil {
		r.e.notify(notice(outageText, mistake))
	}
}

// connectTimeout returns how long an attempt may take, given the duration of the last successful one and of the outage. A short
// timeout notices sooner that a broker which dropped all packets is back. It grows in a long outage, in case the broker has become
// slow and allows only one connection for each client, so that each attempt ends reconnector.slow.
func connectTimeout(took, outage time.Duration) time.Duration {
	return min(max(minConnectTimeout, 2*took, outage/40), maxConnectTimeout)
}

// resume lets the streams send through s, whose subscription works.
func (e *endpoint) resume(s *session) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s.isUp = s.ctx.Err() == nil
	if e.outage != nil {
		close(e.outage.over)
		e.outage = nil
		e.notify(notice(recoveryText, nil))
	}
	now := e.now()
	for _, c := range e.sortedConns() {
		c.stream.retry(now) // the previous connection has lost its last messages
		c.update(now)
	}
	if e.lobby != nil {
		e.lobby.resume(now)
	}
	s.work.Signal()
}

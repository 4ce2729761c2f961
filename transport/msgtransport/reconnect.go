package msgtransport

import (
	"context"
	"fmt"
	"math/rand/v2"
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
	s, err := e.connect(ctx, maxConnectTimeout)
	if err != nil {
		return err
	}
	took := e.now()
	if err := s.checkSize(ctx); err != nil {
		return fmt.Errorf("test Broker.MaxMessage with a message of %d bytes: %w", e.broker.MaxMessage, err)
	}
	e.resume(s)
	e.maintainer.Go(func() { e.maintain(s, took) })
	return nil
}

// connect starts a session, and waits until a ping has returned, which shows that the subscription works. The caller must end
// the session. That is nil only if the endpoint is closed.
func (e *endpoint) connect(ctx context.Context, timeout time.Duration) (*session, error) {
	s, err := e.newSession()
	if err != nil {
		return nil, err
	}
	if err := s.sleep(ctx, timeout, s.connected); err != nil {
		return s, explainWait(ctx, "connect to the broker", err)
	}
	select {
	case <-s.connected:
		return s, explainWait(ctx, "wait for a message to come back through the broker", s.confirm(ctx, timeout/4))
	default:
		return s, fmt.Errorf("connect to the broker: no response within %v", timeout.Round(time.Second))
	}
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
}

// replace ends s, which has failed with err, and returns a session that works. It returns nil if the endpoint is closed, and
// then leaves it to Close to end the last session.
func (r *reconnector) replace(s *session, err error) *session {
	e := r.e
	downAt := e.now()
	for attemptAt := downAt; e.ctx.Err() == nil; {
		e.reportOutage(err)
		if mistake := s.end(err); mistake != nil {
			e.notify(notice(outageText, mistake))
		}

		r.pause = backoff.New(firstPause, longestPause).After(r.pause)
		select {
		case <-time.After(attemptAt + r.pause/2 + rand.N(r.pause/2) - e.now()):
		case <-e.ctx.Done():
		}
		attemptAt = e.now()
		if s, err = e.connect(e.ctx, connectTimeout(r.took, attemptAt-downAt)); err == nil {
			r.took = e.now() - attemptAt
			e.resume(s)
			return s
		}
	}
	return nil
}

// connectTimeout returns how long an attempt may take, given the duration of the last successful one and of the outage. A short
// timeout notices sooner that a broker which dropped all packets is back. It grows in a long outage, in case the broker has only
// become slow.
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
	for _, c := range e.conns {
		c.stream.retry(now) // the previous connection has lost its last messages
		c.update(now)
	}
	s.work.Signal()
}

package msgtransport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

// This file tests a connection to the broker with pings, which a transport publishes to its own inbox.
const (
	// pingDelay is how long no message may show that a connection works before it is pinged.
	pingDelay = 2 * time.Second

	// routinePing is the interval between the pings of a working connection. They keep the round-trip time current, and reveal
	// another process with the same inbox.
	routinePing = 20 * time.Second

	// minAnswerTimeout is how long a ping or a dial waits for an answer from a nearby broker. It is shorter than a node's timeout for
	// a dial, so that the node learns why a dial has failed.
	minAnswerTimeout = 4 * time.Second

	// Each old message in the inbox lets Listen wait staleTime longer for its first ping, up to maxDrain. A backlog arrives faster
	// than that. The new opens of peers do not, so they hardly delay the error if the pings are lost.
	staleTime = 50 * time.Millisecond
	maxDrain  = time.Minute

	// A ping or an open is first repeated after minFirstTimeout, and a ping at least every maxPingInterval. Both are longer
	// for a distant broker.
	minFirstTimeout = 200 * time.Millisecond
	maxPingInterval = time.Second

	// sampleAttempts is how often a message of the largest size must be lost before Listen fails. Each attempt allows
	// sampleRate bytes per second, and waits sampleGrace for a message that a later ping has overtaken.
	sampleAttempts = 12
	sampleRate     = 10_000
	sampleGrace    = 100 * time.Millisecond
)

// answerTimeout returns how long an answer may take before its absence is an error. The caller holds e.mu.
func (e *endpoint) answerTimeout() time.Duration { return max(minAnswerTimeout, 4*e.pingTime) }

// firstTimeout returns when to repeat a message for which no round trip has been measured. That to a peer passes through the
// broker twice, and so takes about twice as long as a ping. The caller holds e.mu.
func (e *endpoint) firstTimeout() time.Duration { return max(minFirstTimeout, 3*e.pingTime) }

// watch returns why the connection has stopped working, or the error of ctx.
func (s *session) watch(ctx context.Context) error {
	for {
		s.e.mu.Lock()
		wait := min(s.aliveAt+pingDelay, instantOf(s.pongStamp)+routinePing) - s.e.now()
		s.e.mu.Unlock()

		var err error
		if wait > 0 {
			err = s.sleep(ctx, wait, nil)
		} else {
			err = s.confirm(ctx, 0)
		}
		if err != nil {
			return err
		}
	}
}

// confirm pings until a ping has returned. It fails if no message shows that the connection works within answerTimeout plus extra.
func (s *session) confirm(ctx context.Context, extra time.Duration) error {
	e := s.e
	e.mu.Lock()
	defer e.mu.Unlock()
	start, earlier := e.now(), s.pingStamp
	pingAt, interval := start, e.firstTimeout()
	longest := max(interval, maxPingInterval)

	for s.pongStamp <= earlier {
		now, timeout := e.now(), e.answerTimeout()+extra
		giveUpAt := max(start, s.aliveAt) + timeout
		if now >= giveUpAt {
			return s.silenceError(timeout, now)
		}
		if now >= pingAt {
			s.ping()
			pingAt, interval = now+interval, min(2*interval, longest)
		}

		returned := s.nextPong
		e.mu.Unlock()
		err := s.sleep(ctx, min(pingAt, giveUpAt)-now, returned)
		e.mu.Lock()
		if err != nil {
			return err
		}
	}
	return nil
}

// checkSize fails unless a message of the largest size comes back unchanged. Each attempt is followed by a small ping, which
// tells a message that is lost from one that is slow.
func (s *session) checkSize(ctx context.Context) error {
	e, size := s.e, s.e.broker.MaxMessage
	m := message{kind: kindPing, to: s.id, from: s.id, name: e.name}
	m.payload = make([]byte, size-len(m.encode()))
	_, _ = rand.NewChaCha8([32]byte{}).Read(m.payload) // has all byte values, and cannot be compressed
	sample := m.encode()

	isIntact := func() bool {
		e.mu.Lock()
		defer e.mu.Unlock()
		return s.sample == nil
	}
	e.mu.Lock()
	s.sample = sample
	e.mu.Unlock()

	for range sampleAttempts {
		e.mu.Lock()
		s.push(outgoing{inbox: e.addr.String(), data: bytes.Clone(sample), kind: kindPing})
		e.mu.Unlock()

		err := s.confirm(ctx, time.Duration(size)*time.Second/sampleRate)
		if err == nil && !isIntact() {
			err = s.sleep(ctx, sampleGrace, nil)
		}
		if err != nil || isIntact() {
			return err
		}
	}
	return errSampleLost
}

var errSampleLost = errors.New("small messages come back, but this one is dropped or altered")

// flush waits briefly until the broker has taken the queued messages, which a ping shows by returning after them.
func (s *session) flush() {
	s.e.mu.Lock()
	isUp := s.isUp
	s.e.mu.Unlock()
	if isUp {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		_ = s.confirm(ctx, 0) // a peer that misses a reset notices the silence
	}
}

// sleep waits until d has passed or wake has a value. It returns an error if ctx is done or the session ends first.
func (s *session) sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-wake:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

// The callers of the following methods hold the endpoint's mutex.

// ping queues a ping.
func (s *session) ping() {
	s.pingStamp = max(s.pingStamp+1, stampOf(s.e.now()))
	s.push(s.e.encode(s.e.addr.String(), &message{kind: kindPing, to: s.id, from: s.id, stamp: s.pingStamp}))
}

// pingReturned records the arrival of a ping, of which data is the encoding.
func (s *session) pingReturned(m *message, data []byte, now instant) {
	switch {
	case m.to != s.id || m.stamp > s.pingStamp:
	case bytes.Equal(data, s.sample):
		s.sample = nil
	case m.stamp > s.pongStamp:
		s.pongStamp, s.aliveAt = m.stamp, now
		s.e.pingTime = min(now-instantOf(m.stamp), maxRoundTrip)
		close(s.nextPong)
		s.nextPong = make(chan struct{})
	}
}

// noteBacklog takes an incoming segment as evidence that the connection works, because the pings may be waiting behind many
// more. It does not show that publishing works. But peers soon stop sending segments to a transport that does not acknowledge them.
func (s *session) noteBacklog(now instant) {
	if !s.isPublishStuck(now) {
		s.aliveAt = now
	}
}

// noteStale counts a message for an earlier process with this inbox, or an open. The first ping may be waiting behind many more.
func (s *session) noteStale(now instant) {
	if s.stale == 0 {
		s.firstStaleAt = now
	}
	s.stale++
	s.aliveAt = min(now, s.firstStaleAt+min(time.Duration(s.stale)*staleTime, maxDrain))
}

// staleHint returns the part of an error that mentions the messages counted by noteStale, or "".
func (s *session) staleHint() string {
	if s.stale == 0 {
		return ""
	}
	return fmt.Sprintf(" (%d other messages have arrived; check the permission to publish, and whether the inbox has a backlog of old messages)", s.stale)
}

func (s *session) isPublishStuck(now instant) bool { return now-s.publishedAt >= pingDelay }

// silenceError says why no ping may have returned.
func (s *session) silenceError(timeout time.Duration, now instant) error {
	silence := fmt.Sprintf("no message has come back through inbox %q for %v", s.e.name, timeout.Round(time.Second))
	switch {
	case s.isPublishStuck(now):
		return fmt.Errorf("%s, and Conn.Publish is blocked with a message for inbox %q", silence, s.publishedTo)
	case s.pongStamp > 0:
		return errors.New(silence + "; the connection is dead, or has lost its subscription")
	case s.hasStrays:
		return errors.New(silence + ", but unreadable ones have; check that the adapter preserves arbitrary bytes")
	case s.stale > 0:
		return errors.New(silence + s.staleHint())
	}
	return errors.New(silence + "; check that Broker.Connect subscribes to it, and the broker's permissions")
}

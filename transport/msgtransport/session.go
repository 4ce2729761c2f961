package msgtransport

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/redact"
)

const (
	// maxQueued is the number of messages in a session's queue from which resets and opens are dropped.
	maxQueued = 4096

	// maxReplies is the number of checks and answers of the lobby that can wait. Further ones are dropped.
	maxReplies = 2 * replyBurst

	// closeTimeout limits the wait for the broker to take the last messages, and the wait for Conn.Close.
	closeTimeout = 500 * time.Millisecond
)

// A session is one call of Broker.Connect, and the connection that it returns. The adapter's methods run on goroutines of the
// session, so one that blocks delays nothing else.
type session struct {
	e       *endpoint
	id      end
	isFirst bool // whether this is the session of Listen

	ctx       context.Context // canceled, with the reason, when the session ends
	fail      context.CancelCauseFunc
	connected chan struct{} // closed when Connect has succeeded
	released  chan struct{} // closed when Connect has failed, or Conn.Close has returned
	closeErr  error         // a mistake of Conn.Close; set before released is closed

	// The endpoint's mutex guards the following fields.
	work        sync.Cond  // wakes the publisher
	queue       []outgoing // pings, resets, answers to opens, and the last messages of a transport that closes
	replies     []outgoing // checks and answers of the lobby, which enter queue one at a time, so that a flood cannot delay the pings
	isQueueTurn bool       // whether queue comes before the streams, with which it alternates
	isUp        bool       // whether the subscription is known to work, so that streams may send
	publishedAt instant    // when the current call of Publish began, or never
	publishedTo string     // the inbox of that call

	aliveAt   instant       // when a message last showed that the connection works
	pingStamp uint64        // of the last ping that was sent
	pongStamp uint64        // the highest that has returned
	nextPong  chan struct{} // closed and replaced when a ping returns
	hasStrays bool          // whether a message could not be decoded

	// These fields count the messages that arrive before the first ping of Listen returns.
	stale        int
	firstStaleAt instant

	sample []byte // the ping with which checkSize tests the largest size, until it has returned unchanged
}

// newSession starts a session, which replaces the previous one.
func (e *endpoint) newSession() (*session, error) {
	s := &session{
		e:           e,
		connected:   make(chan struct{}),
		nextPong:    make(chan struct{}),
		released:    make(chan struct{}),
		publishedAt: never,
	}
	s.work.L = &e.mu

	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.ctx.Err(); err != nil {
		return nil, err
	}
	s.ctx, s.fail = context.WithCancelCause(context.Background())
	s.id, s.isFirst, e.session = e.newEnd(), e.session == nil, s
	go s.run()
	return s, nil
}

// adopt makes s the current session again. It fails if the endpoint is closed.
func (e *endpoint) adopt(s *session) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.ctx.Err(); err != nil {
		return err
	}
	e.session = s
	return nil
}

// isConnected reports whether Connect has succeeded.
func (s *session) isConnected() bool {
	select {
	case <-s.connected:
		return true
	default:
		return false
	}
}

// run connects, publishes until the session ends, and closes the connection.
func (s *session) run() {
	defer close(s.released)
	conn, err := s.e.connectTo(s.ctx, s.e.addr.String(), func(message []byte) { s.e.deliver(s, message) })
	if err != nil {
		s.fail(err)
		return
	}

	close(s.connected)
	go func() {
		if err := call("Conn.Publish", func() error { return s.publish(conn) }); err != nil {
			s.fail(fmt.Errorf("publish to the broker: %w", err))
		}
	}()
	<-s.ctx.Done()

	s.e.mu.Lock()
	s.isUp, s.queue, s.replies = false, nil, nil
	s.work.Signal()
	s.e.mu.Unlock()
	if err := call("Conn.Close", conn.Close); callout.IsMistake(err) {
		s.closeErr = err
	}
}

// connectTo calls Broker.Connect. The caller must close the connection unless there is an error.
func (e *endpoint) connectTo(ctx context.Context, inbox string, deliver func([]byte)) (Conn, error) {
	var conn Conn
	err := call("Broker.Connect", func() (err error) {
		conn, err = e.broker.Connect(ctx, inbox, deliver)
		return err
	})
	if err == nil && conn == nil {
		err = callout.Mistake("Broker.Connect", "returned neither a connection nor an error, but must return one of them")
	}
	if err == nil {
		return conn, nil
	}
	if conn != nil && callout.IsMistake(err) { // Connect has succeeded, but has returned a nil pointer as its error
		_ = call("Conn.Close", conn.Close)
	}
	return nil, fmt.Errorf("connect to the broker: %w", redact.Error(err))
}

// call calls a method of the adapter, and turns a panic, runtime.Goexit or a nil pointer as an error into an error.
func call(method string, f func() error) error {
	return callout.Await(context.Background(), method, f, nil)
}

// end ends the session, unless it has ended already, and waits briefly for its connection to close.
func (s *session) end(cause error) error {
	s.fail(cause)
	select {
	case <-s.released:
		return s.closeErr
	case <-time.After(closeTimeout):
		return nil // the adapter is waiting for the broker, and run finishes when it gives up
	}
}

// publish passes messages to conn until the session ends, or a ping cannot be published.
func (s *session) publish(conn Conn) error {
	for {
		out, ok := s.take()
		if !ok {
			return nil
		}
		if out.isLocal {
			s.e.deliver(s, out.data)
			continue
		}
		err := redact.Error(callout.Vet("Conn.Publish", conn.Publish(out.inbox, out.data)))
		switch {
		case out.isLobby:
			s.lobbyPublished(out.inbox, err)
		case err == nil:
		case out.kind == kindPing:
			return err
		default:
			s.publishFailed(out, err)
		}
	}
}

// take waits for the next message to publish. It returns false if the session has ended.
func (s *session) take() (_ outgoing, ok bool) {
	s.e.mu.Lock()
	defer s.e.mu.Unlock()
	if s.publishedAt != never && s.ctx.Err() == nil {
		s.e.notePublish(s.publishedAt, s.e.now())
	}
	s.publishedAt = never
	for s.ctx.Err() == nil {
		now := s.e.now()
		if len(s.queue) == 0 && len(s.replies) > 0 {
			s.queue = append(s.queue, s.replies[0])
			s.replies[0], s.replies = outgoing{}, s.replies[1:]
		}
		var out outgoing
		if s.isUp && (len(s.queue) == 0 || !s.isQueueTurn) {
			out, ok = s.e.dequeue(now)
		}
		s.isQueueTurn = ok
		if !ok && len(s.queue) > 0 {
			out, ok = s.queue[0], true
			s.queue[0], s.queue = outgoing{}, s.queue[1:]
		}
		if ok {
			s.publishedAt, s.publishedTo = now, out.inbox
			return out, true
		}
		s.work.Wait()
	}
	return outgoing{}, false
}

// publishFailed handles an error for a peer's inbox. The fault may lie with that inbox alone, as with a denied permission, and
// must then not disturb the links to other peers. A ping decides whether the connection is broken.
func (s *session) publishFailed(out outgoing, err error) {
	s.e.mu.Lock()
	defer s.e.mu.Unlock()
	if s.ctx.Err() != nil {
		return // closing the connection has interrupted the call
	}
	s.publishedAt = never // a call that hangs and then fails is an outage, which notePublish must not count as slowness
	err = fmt.Errorf("publish to inbox %q: %w", out.inbox, err)
	s.e.reportUnpublished(err, s.e.now())
	if out.kind == kindOpen && out.conn.stream.phase == opening {
		out.conn.finish(flatten(err))
	}
	if len(s.queue) <= maxQueued {
		s.ping()
	}
}

// lobbyPublished records the result of Publish for a message of the lobby. An error is not reported, because a broker may refuse
// messages for a lobby without a listener, and for a node that has gone. It only explains why a listener hears nothing.
func (s *session) lobbyPublished(inbox string, err error) {
	s.e.mu.Lock()
	defer s.e.mu.Unlock()
	if err != nil {
		s.publishedAt = never // as in publishFailed
	}
	if inbox == lobbyInbox {
		s.e.lobby.attempts.publishErr = err
	}
}

// pushReply queues a check or an answer of the lobby, unless too many are waiting. The caller holds the mutex.
func (s *session) pushReply(out outgoing) {
	if s.isUp && len(s.replies) < maxReplies {
		s.replies = append(s.replies, out)
		s.work.Signal()
	}
}

// push queues a message. The caller holds the mutex.
func (s *session) push(out outgoing) {
	if s.ctx.Err() == nil {
		s.queue = append(s.queue, out)
		s.work.Signal()
	}
}

package msgtransport

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	platform "github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/transport"
)

// These limits bound the memory that messages from the inbox can take.
const (
	maxHalfOpen = 4096 // a further open replaces the oldest, so that a flood cannot lock out real peers
	maxBacklog  = 256  // the connections that wait for Accept; further ones stay half open
	maxClosing  = 1024 // a further connection that is closed ends immediately
)

// An endpoint is the [net.Listener] and the dialer of one transport. It passes each incoming message to its stream, and
// decides which stream sends next.
type endpoint struct {
	addr   transport.Addr
	name   []byte // the inbox, as in addr
	broker Broker
	run    uint64
	epoch  time.Time // the instant zero

	backlog chan *conn
	notices chan *plugin.Notice // see notify

	ctx        context.Context // canceled by Close
	cancel     context.CancelFunc
	maintainer sync.WaitGroup

	mu         sync.Mutex // guards the fields below, and all sessions, conns and paths
	random     *rand.Rand
	serial     uint64 // the last one that was given to an end
	conns      map[uint64]*conn
	paths      map[string]*path
	halfOpen   []*conn // oldest first
	ready      []*conn // those that may have a message to send, which take turns
	closing    int     // the number of conns in the phase closing
	busy       int     // see path.allBusy
	lossyUntil instant // see path.lossyUntil

	session  *session      // the latest connection to the broker, or attempt at one
	outage   *outage       // nil while that connection works
	pingTime time.Duration // the round-trip time of the latest ping
	load     load          // of Conn.Publish
	lobby    *lobby        // nil until "*" is dialed

	unusable []transport.Addr // the addresses that reportUnusable has reported

	strayAt, unpublishedAt, twinAt, slowAt, unheardAt instant // when the next notice of each kind is allowed
}

func newEndpoint(addr transport.Addr, b Broker) *endpoint {
	// A test can seed crypto/rand, as gossiptest.Run does, but not the global source of math/rand/v2.
	var seed [32]byte
	cryptorand.Read(seed[:])
	random := rand.New(rand.NewChaCha8(seed))
	e := &endpoint{
		addr:    addr,
		name:    []byte(addr.String()),
		broker:  b,
		run:     1 + random.Uint64N(math.MaxUint64),
		random:  random,
		epoch:   time.Now(),
		backlog: make(chan *conn, maxBacklog),
		notices: make(chan *plugin.Notice, maxNotices),
		conns:   make(map[uint64]*conn),
		paths:   make(map[string]*path),
		twinAt:  twinDelay,
	}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	return e
}

func (e *endpoint) now() instant { return time.Since(e.epoch) }

// deadline converts a deadline of a net.Conn, for which the zero time means none.
func (e *endpoint) deadline(t time.Time) instant {
	if t.IsZero() {
		return never
	}
	return t.Sub(e.epoch)
}

// Addr implements [net.Listener]. It replaces the application's name for the network with the one for which streamtransport
// asks for no credentials.
func (e *endpoint) Addr() net.Addr {
	return transport.MakeAddr(platform.BrokerNetwork, e.addr.String())
}

// Accept implements [net.Listener]. It also returns the notices, after which streamtransport calls it again.
func (e *endpoint) Accept() (net.Conn, error) {
	select {
	case c := <-e.backlog:
		return c, nil
	case n := <-e.notices:
		return nil, n
	case <-e.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener]. It ends all streams, gives the broker a moment to take their last messages, and
// disconnects. It must be called only once.
func (e *endpoint) Close() error {
	e.mu.Lock()
	e.cancel()
	s, now := e.session, e.now()
	if e.lobby != nil {
		e.lobby.timer.Stop()
	}
	for _, c := range e.sortedConns() {
		for s.isUp && c.stream.out.canSend() {
			s.push(c.send(now))
		}
		if s.isUp && c.remote != (end{}) {
			s.push(e.encode(c.peer, &message{kind: kindReset, to: c.remote, from: c.local}))
		}
		c.finish(net.ErrClosed)
	}
	e.mu.Unlock()

	e.maintainer.Wait()
	if s == nil {
		return nil
	}
	s.flush()
	return s.end(net.ErrClosed)
}

// dial opens a stream to the inbox that to names. During an outage it waits as usual, because a node backs off after each
// failed dial, and would notice the end of the outage later.
func (e *endpoint) dial(ctx context.Context, to transport.Addr) (net.Conn, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.checkPeer(to); err != nil {
		e.reportUnusable(to, err)
		return nil, err
	}
	if to.String() == plugin.AnyNode && e.ctx.Err() == nil {
		return e.dialAny(ctx)
	}
	return e.open(ctx, to.String())
}

// open opens a stream to the given inbox. The caller holds e.mu, which open releases while it waits.
func (e *endpoint) open(ctx context.Context, peer string) (net.Conn, error) {
	if e.ctx.Err() != nil {
		return nil, net.ErrClosed
	}
	now := e.now()
	c := e.newConn(peer, opening, now)
	c.update(now)
	defer context.AfterFunc(ctx, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if c.stream.phase == opening {
			c.finish(ctx.Err())
		}
	})()
	for c.err == nil && c.stream.phase == opening {
		c.writable.Wait()
	}
	if c.err != nil {
		return nil, c.err
	}
	return c, nil
}

// checkPeer returns an error if to can never be dialed. Such an address is usually a mistyped seed.
func (e *endpoint) checkPeer(to transport.Addr) error {
	var err error
	switch {
	case to.Network() != e.addr.Network():
		err = fmt.Errorf("the address is in the network %q, but this node is in %q", to.Network(), e.addr.Network())
	case !isName(to.String()) && to.String() != plugin.AnyNode:
		err = errBadName
	case to.String() == lobbyInbox:
		err = errReservedName
	default:
		return nil
	}
	return fmt.Errorf("%w; write each seed separately, as %[2]s:NAME or %[2]s:*", err, e.addr.Network())
}

// deliver handles a message that has arrived through s.
func (e *endpoint) deliver(s *session, data []byte) {
	var m message
	err := m.decode(data)

	e.mu.Lock()
	defer e.mu.Unlock()
	now := e.now()
	switch {
	case s != e.session:
	case err != nil:
		s.hasStrays = true
		e.reportStray(len(data), err, now)
	case s.isFirst && s.pongStamp == 0 && m.to.run != e.run:
		s.noteStale(now)
	case m.kind == kindOpen:
		e.answerOpen(&m, now)
	case m.kind == kindPing && m.to.run != e.run:
		e.reportTwin(now)
	case m.to.run != e.run: // for an earlier process with this name, or for another one
	case m.kind == kindPing:
		s.pingReturned(&m, data, now)
	case e.lobby != nil && m.to == e.lobby.id:
		e.lobby.receive(&m, now)
	default:
		e.deliverToStream(s, &m, now)
	}
}

// The callers of the following methods hold e.mu.

// answerOpen creates a half-open stream, which costs little and is not accepted yet. It does so for a repeated open too: the
// dialer takes the first answer, and resets the others.
//
// The answer waits in the session's queue, so that a flood of opens takes at most half of the turns from the open streams.
// An open is ignored until the session is up. It may be one of thousands that a queue has kept, whose answers would delay the pings.
func (e *endpoint) answerOpen(m *message, now instant) {
	if e.ctx.Err() != nil || !e.session.isUp || len(e.session.queue) >= maxQueued {
		return
	}
	if len(e.halfOpen) == maxHalfOpen {
		e.halfOpen[0].finish(net.ErrClosed)
	}
	c := e.newConn(string(m.name), halfOpen, now)
	e.halfOpen = append(e.halfOpen, c)
	c.remote = m.from
	c.stream.receive(m, now)
	e.session.push(c.send(now))
	c.update(now)
}

// deliverToStream handles an ack, a segment, a close or a reset for this run.
func (e *endpoint) deliverToStream(s *session, m *message, now instant) {
	if m.kind == kindData && m.from.run != e.run {
		s.noteBacklog(now)
	}
	c := e.conns[m.to.serial]
	switch {
	case c == nil || !c.expects(m):
		if m.kind != kindReset {
			e.reset(string(m.name), m.from, m.to)
		}
	case m.kind == kindReset:
		c.finish(io.EOF)
	case m.kind == kindClose:
		c.abort(io.EOF)
	case c.stream.phase == halfOpen && len(e.backlog) == maxBacklog:
		// The dialer takes the message for lost, and tries again.
	default:
		before := c.stream.phase
		if c.stream.receive(m, now) && m.from.run != e.run {
			s.aliveAt = now
		}
		if c.stream.phase != before {
			e.establish(c, before, m.from, now)
		}
		c.update(now)
	}
}

// establish completes the opening of a stream that has left the given phase.
func (e *endpoint) establish(c *conn, before phase, remote end, now instant) {
	c.remote, c.openedAt = remote, now
	if before == halfOpen {
		e.halfOpen = without(e.halfOpen, c)
		e.backlog <- c // does not block, because only the holder of e.mu sends, and has checked the length
	}
}

// sortedConns returns the conns in the order of their creation, so that the order of their messages does not depend on that of a map.
func (e *endpoint) sortedConns() (conns []*conn) {
	for _, serial := range slices.Sorted(maps.Keys(e.conns)) {
		conns = append(conns, e.conns[serial])
	}
	return conns
}

func (e *endpoint) newEnd() end {
	e.serial++
	return end{run: e.run, serial: e.serial}
}

func (e *endpoint) newConn(peer string, ph phase, now instant) *conn {
	p := e.paths[peer]
	if p == nil {
		p = newPath(e.firstTimeout(), &e.busy, &e.lossyUntil)
		e.paths[peer] = p
	}
	c := &conn{
		e: e, peer: peer, local: e.newEnd(), stream: newStream(ph, p),
		phaseAt: now, readDeadline: never, writeDeadline: never, trimAt: never, timerAt: never,
	}
	c.readable.L, c.writable.L = &e.mu, &e.mu
	e.conns[c.local.serial] = c
	return c
}

// forget removes every reference to a conn whose stream has ended.
func (e *endpoint) forget(c *conn) {
	delete(e.conns, c.local.serial)
	if c.stream.path.streams == 0 {
		delete(e.paths, c.peer)
	}
	if c.isQueued {
		e.ready = without(e.ready, c)
	}
	switch c.stream.phase {
	case halfOpen:
		e.halfOpen = without(e.halfOpen, c)
	case closing:
		e.closing--
	}
}

// without removes c from conns, which must contain it.
func without(conns []*conn, c *conn) []*conn {
	i := slices.Index(conns, c)
	return slices.Delete(conns, i, i+1)
}

// enqueue gives c a turn to send. Its message is built only when the turn comes, so it has the latest acknowledgment and all
// the bytes that were written meanwhile, and nothing piles up behind a slow Publish.
func (e *endpoint) enqueue(c *conn) {
	if !c.isQueued {
		c.isQueued = true
		e.ready = append(e.ready, c)
		e.session.work.Signal()
	}
}

// dequeue returns the message of the next stream that has one.
func (e *endpoint) dequeue(now instant) (_ outgoing, ok bool) {
	for len(e.ready) > 0 {
		c := e.ready[0]
		e.ready, c.isQueued = slices.Delete(e.ready, 0, 1), false
		if now >= c.stream.sendAt() {
			out := c.send(now)
			c.update(now)
			return out, true
		}
		c.update(now)
	}
	return outgoing{}, false
}

// reset tells the end to, at inbox, that the end from does not exist. It may drop the message, as a broker may, because the peer
// gets another reset when it sends again.
func (e *endpoint) reset(inbox string, to, from end) {
	if s := e.session; len(s.queue) < maxQueued {
		s.push(e.encode(inbox, &message{kind: kindReset, to: to, from: from}))
	}
}

// An outgoing message is ready for Publish.
type outgoing struct {
	inbox string
	data  []byte
	kind  kind
	conn  *conn // the sender, if that is a stream

	isLobby bool // whether the message is a beacon, a check or an answer
	isLocal bool // whether it bypasses the broker
}

func (e *endpoint) encode(inbox string, m *message) outgoing {
	m.name = e.name
	// A node that is alone keeps dialing "*", which leads to itself. Those handshakes would quadruple its traffic.
	isLocal := e.lobby != nil && m.kind != kindPing && inbox == e.addr.String()
	return outgoing{inbox: inbox, data: m.encode(), kind: m.kind, isLocal: isLocal}
}

// flatten returns an error with only the text of err. The error of a dial or a link must not wrap one from the broker, or the
// node would take the broker's timeout, EOF or TLS alert for that of a peer.
func flatten(err error) error { return errors.New(err.Error()) }

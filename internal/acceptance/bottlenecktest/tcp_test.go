package bottlenecktest

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// The parameters of TCP, as on Linux.
const (
	segmentSize   = 1400
	sendBuffer    = 32 << 10
	firstWindow   = 10  // segments
	maxWindow     = 512 // segments
	ackDelay      = 40 * time.Millisecond
	minRTO        = 200 * time.Millisecond
	maxRTO        = 2 * time.Minute
	synRetries    = 5
	orphanRetries = 7
	dataRetries   = 15
)

// A segment is a part of a stream. Segments are numbered instead of bytes, and segment 0 is the SYN.
type segment struct {
	seq      int
	data     []byte
	syn, fin bool
}

type sentSegment struct {
	segment
	firstAt time.Time
	times   int
}

// A conn is one end of a TCP connection, with NewReno. The mutex of the bottleneck guards it.
type conn struct {
	host     *host
	remote   int
	peer     *conn // nil until a SYN of the peer has arrived
	acceptor *conn // the end that the dialed host has made for this dial, or nil
	isDialer bool
	isOpen   bool
	isClosed bool
	err      error
	changed  sync.Cond
	sender
	receiver
}

type sender struct {
	unsent             bytes.Buffer
	hasFin             bool
	unacked            map[int]*sentSegment
	acked, next, total int // the first segment that is unacknowledged, is yet to be sent, and is yet to be made
	window, threshold  float64
	duplicates         int
	recoversUntil      int // a loss has been detected among the segments below this one
	srtt, rttvar, rto  time.Duration
	timeouts           int
	timer              *time.Timer
	isTiming           bool
}

type receiver struct {
	unread        bytes.Buffer
	isEOF         bool
	early         map[int]segment
	expected      int
	owed          int // segments that have not been acknowledged
	ackTimer      *time.Timer
	deadline      time.Time
	deadlineTimer *time.Timer
}

func (h *host) newConn(remote int) *conn {
	c := &conn{host: h, remote: remote}
	c.changed.L = &h.mu
	timer := func(f func()) *time.Timer {
		t := time.AfterFunc(time.Hour, func() { h.locked(f) })
		t.Stop()
		return t
	}
	c.sender = sender{
		unacked: map[int]*sentSegment{0: {segment: segment{syn: true}}}, next: 1, total: 1,
		window: firstWindow, threshold: maxWindow, rto: time.Second, timer: timer(c.timeOut),
	}
	c.receiver = receiver{
		early: make(map[int]segment), expected: 1, ackTimer: timer(c.ackLate), deadlineTimer: timer(c.changed.Broadcast),
	}
	return c
}

func (c *conn) emit(p packet) {
	p.src, p.dst, p.ack, c.owed = c, c.peer, c.expected, 0
	c.host.route(c.host.number, c.remote, p)
}

func (c *conn) ackLate() {
	if c.owed > 0 && c.err == nil {
		c.emit(packet{})
	}
}

// transmit sends a segment, unless it has been acknowledged.
func (c *conn) transmit(seq int) {
	s := c.unacked[seq]
	if s == nil {
		return
	}
	if s.times == 0 {
		s.firstAt = time.Now()
	}
	s.times++
	c.emit(packet{segment: s.segment})
	if !c.isTiming {
		c.isTiming = true
		c.timer.Reset(c.rto)
	}
}

func (c *conn) timeOut() {
	c.isTiming = false
	if c.err != nil || c.acked == c.total {
		return
	}
	c.timeouts++
	if c.timeouts > dataRetries || c.isClosed && c.timeouts > orphanRetries || !c.isOpen && c.timeouts > synRetries {
		c.end(syscall.ETIMEDOUT)
		return
	}
	c.rto = min(2*c.rto, maxRTO)
	c.threshold, c.window = max(c.window/2, 2), 1
	c.next, c.recoversUntil = c.acked+1, c.total
	c.transmit(c.acked)
}

// pump sends what the congestion window allows.
func (c *conn) pump() {
	for c.err == nil && c.isOpen && c.next-c.acked < int(min(c.window, maxWindow)) {
		if c.next == c.total {
			s := segment{seq: c.total, data: bytes.Clone(c.unsent.Next(segmentSize))}
			if len(s.data) == 0 {
				if !c.isClosed || c.hasFin {
					return
				}
				s.fin, c.hasFin = true, true
			}
			c.unacked[c.total] = &sentSegment{segment: s}
			c.total++
		}
		c.transmit(c.next)
		c.next++
	}
}

func (c *conn) receive(p packet) {
	defer c.changed.Broadcast()
	switch {
	case p.rst && c.isOpen:
		c.end(syscall.ECONNRESET)
		return
	case p.rst:
		c.end(syscall.ECONNREFUSED)
		return
	case c.isClosed && len(p.data) > 0 && p.seq >= c.expected:
		c.abort()
		return
	case !c.isOpen:
		c.isOpen, c.peer = true, p.src
		if !c.isDialer {
			c.host.accepted <- c
		}
	}
	hasPayload := len(p.data) > 0 || p.fin
	switch {
	case p.ack > c.acked:
		c.acknowledged(p.ack)
	case !hasPayload && !p.syn && c.acked < c.next:
		c.acknowledgedAgain()
	}
	if p.syn || hasPayload && c.take(p.segment) {
		c.emit(packet{})
	}
	c.pump()
}

// acknowledged handles the news that all segments below ack have arrived.
//
// A segment that was sent again gives no sample of the round trip, and without a sample the timeout stays backed off (RFC 6298,
// sections 3 and 5). Otherwise a sender behind a long queue would never learn the new round trip, and would send every
// segment several times.
func (c *conn) acknowledged(ack int) {
	if s := c.unacked[ack-1]; s.times == 1 && ack > c.recoversUntil {
		rtt := time.Since(s.firstAt)
		if c.srtt == 0 {
			c.srtt, c.rttvar = rtt, rtt/2
		}
		c.rttvar += ((c.srtt - rtt).Abs() - c.rttvar) / 4
		c.srtt += (rtt - c.srtt) / 8
		c.rto = c.srtt + max(4*c.rttvar, minRTO)
	}
	usesWindow := float64(c.next-c.acked) >= c.window/2
	for ; c.acked < ack; c.acked++ {
		delete(c.unacked, c.acked)
		if usesWindow && c.window < c.threshold {
			c.window++
		} else if usesWindow {
			c.window += 1 / c.window
		}
	}
	c.next, c.duplicates, c.timeouts, c.isTiming = max(c.next, c.acked), 0, 0, c.acked < c.total
	if c.isTiming {
		c.timer.Reset(c.rto)
	} else {
		c.timer.Stop() // or the next segment would get only the rest of the timeout (RFC 6298, section 5.2)
	}
	if c.acked < c.recoversUntil && c.next >= c.recoversUntil && ack > 1 {
		c.transmit(c.acked) // a partial acknowledgment shows the next gap
	}
}

// acknowledgedAgain retransmits the first missing segment at the third duplicate acknowledgment.
func (c *conn) acknowledgedAgain() {
	c.duplicates++
	if c.duplicates == 3 && c.acked >= c.recoversUntil {
		c.threshold = max(c.window*0.7, 2)
		c.window, c.recoversUntil = c.threshold, c.total
		c.transmit(c.acked)
	}
}

// take stores a segment that has arrived, and reports whether it must be acknowledged immediately.
func (c *conn) take(s segment) (isUrgent bool) {
	c.owed++
	isUrgent = s.seq != c.expected || len(c.early) > 0 || c.owed > 1
	if s.seq >= c.expected {
		c.early[s.seq] = s
	}
	for next, ok := c.early[c.expected]; ok; next, ok = c.early[c.expected] {
		c.unread.Write(next.data)
		c.isEOF = c.isEOF || next.fin
		delete(c.early, c.expected)
		c.expected++
	}
	c.ackTimer.Reset(ackDelay)
	return isUrgent
}

func (c *conn) abort() {
	c.emit(packet{rst: true})
	c.end(net.ErrClosed)
}

func (c *conn) end(err error) {
	if c.err == nil {
		c.err = err
		c.timer.Stop()
		c.changed.Broadcast()
	}
}

func (c *conn) isOverdue() bool { return !c.deadline.IsZero() && !time.Now().Before(c.deadline) }

func (c *conn) Read(b []byte) (int, error) {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	for ; ; c.changed.Wait() {
		switch {
		case c.isClosed:
			return 0, net.ErrClosed
		case c.unread.Len() > 0:
			return c.unread.Read(b)
		case c.isEOF:
			return 0, io.EOF
		case c.err != nil:
			return 0, c.err
		case c.isOverdue():
			return 0, os.ErrDeadlineExceeded
		}
	}
}

func (c *conn) Write(b []byte) (n int, err error) {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	for n < len(b) {
		room := min(sendBuffer-c.unsent.Len(), len(b)-n)
		switch {
		case c.isClosed:
			return n, net.ErrClosed
		case c.err != nil:
			return n, c.err
		case c.isOverdue():
			return n, os.ErrDeadlineExceeded
		case room <= 0:
			c.changed.Wait()
		default:
			c.unsent.Write(b[n : n+room])
			n += room
			c.pump()
		}
	}
	return n, nil
}

func (c *conn) Close() error {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	if !c.isClosed && c.unread.Len() > 0 && c.err == nil {
		c.abort()
	}
	c.isClosed = true
	c.pump()
	c.changed.Broadcast()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	c.deadline = t
	if !t.IsZero() {
		c.deadlineTimer.Reset(time.Until(t))
	}
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error { return c.SetDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error  { return nil }
func (c *conn) LocalAddr() net.Addr               { return c.host.Addr() }
func (c *conn) RemoteAddr() net.Addr              { return transport.MakeAddr(network, nameOf(c.remote)) }

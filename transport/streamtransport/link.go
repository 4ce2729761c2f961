package streamtransport

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/transport"
)

// greeting is the first line that each end sends.
const greeting = "grapevine/1\n"

// What peers say that speak something else.
const (
	tlsAlert      = "\x15\x03\x01\x00\x02\x02\x46" // the record by which TLS refuses a protocol version
	tlsHandshake  = "\x16\x03"                     // the beginning of a TLS connection
	http2Settings = 4                              // type of the first frame of an HTTP/2 server
)

// link is a connection. One Send and one Recv run at a time, so neither needs a lock. Both block in
// conn and nowhere else: to close raw is to unblock them.
type link struct {
	transport  *Transport
	raw        net.Conn
	conn       net.Conn // raw, or TLS over it
	peer       transport.Peer
	names      []string // under which TLS has authenticated the peer
	isAccepted bool
	closed     atomic.Bool

	sendErr error // why Send has failed, which is final
	in      reader
}

// maxUnread limits the bytes that have been sent and that Recv has not read. Left alone, Linux would queue up
// to 32 MB for a peer that is slow for a moment, full of frames that are out of date. Over a round trip of 40
// ms, this limit lets 19 MB pass in a second; Linux has a higher one for longer ones. An idle link takes no
// memory for it.
const maxUnread = 768 << 10

// greet secures the connection and exchanges greetings; to is what was dialled.
func (l *link) handshake(ctx context.Context, to transport.Addr) error {
	l.conn = l.raw
	limitQueue(l.raw)
	if l.transport.opts.TLS != nil {
		if err := l.startTLS(ctx, to); err != nil {
			return err
		}
	}
	l.in.conn = l.conn
	if l.isAccepted { // the end that has dialled speaks first, and then hears what the other one speaks
		err := l.readGreeting()
		if _, writeErr := io.WriteString(l.conn, greeting); err == nil {
			err = writeErr
		}
		return err
	}
	if _, err := io.WriteString(l.conn, greeting); err != nil {
		return err
	}
	return l.readGreeting()
}

func (l *link) readGreeting() error {
	var line [len(greeting)]byte
	n, err := io.ReadFull(l.conn, line[:])
	if string(line[:n]) == greeting {
		return nil
	}
	if n == 0 {
		if !l.isAccepted && endpoint.IsRejection(err) {
			return fmt.Errorf("%w: %w", transport.ErrUnauthorized, err)
		}
		return err
	}
	switch said := string(line[:n]); {
	case strings.HasPrefix(said, tlsAlert[:2]), strings.HasPrefix(said, tlsHandshake):
		return errors.New("the peer requires TLS")
	case strings.HasPrefix(said, "PRI * HTTP/2"), n > 3 && said[0] == 0 && said[3] == http2Settings:
		return errors.New("protocol mismatch: the peer speaks HTTP/2 and may be using grpctransport")
	default:
		return fmt.Errorf("protocol mismatch: the peer sent %q instead of the gossip greeting", said)
	}
}

func (l *link) startTLS(ctx context.Context, to transport.Addr) error {
	var conn *tls.Conn
	if l.isAccepted {
		conn = tls.Server(l.raw, l.transport.acceptTLS)
	} else {
		config := endpoint.DialTLS(l.transport.opts.TLS, l.transport.opts.DialTLS)
		if config.ServerName == "" {
			config.ServerName = serverName(to)
		}
		conn = tls.Client(l.raw, config)
	}
	l.conn = conn
	if err := conn.HandshakeContext(ctx); err != nil {
		var plain tls.RecordHeaderError
		var certificate *tls.CertificateVerificationError
		switch {
		case errors.As(err, &plain):
			if l.isAccepted {
				_, _ = io.WriteString(l.raw, tlsAlert) // so that the peer learns what is wrong
			}
			return fmt.Errorf("the peer does not use TLS (it sent %q): %w", plain.RecordHeader, err)
		case !l.isAccepted && (errors.As(err, &certificate) || endpoint.IsRejection(err)):
			return fmt.Errorf("%w: %w", transport.ErrUnauthorized, err)
		}
		return err
	}
	state := conn.ConnectionState()
	if l.names = endpoint.Identities(&state); len(l.names) > 0 {
		l.peer.Identity = l.names[0]
	}
	return nil
}

// serverName returns the name that the certificate of a dialled peer has to have.
func serverName(to transport.Addr) string {
	if name := to.ServerName(); name != "" {
		return name
	}
	host, _, err := net.SplitHostPort(to.String())
	if err != nil {
		return "localhost" // to is the path of a socket
	}
	return endpoint.CertifiedHost(host)
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// keptBuffer is the size of the largest buffer that is used again, in bytes.
const maxPooledBuffer = 64 << 10

// Send writes the length and the frame at once, so that they travel in one packet.
func (l *link) Send(frame []byte) error {
	switch {
	case l.closed.Load() || l.sendErr != nil:
		return l.closedErr("send to", l.sendErr)
	case len(frame) > l.transport.opts.MaxFrame:
		return fmt.Errorf("send %d bytes to %s: %w: the limit is %d", len(frame), l.peer.Addr, transport.ErrFrameTooLarge, l.transport.opts.MaxFrame)
	}
	b := buffers.Get().(*[]byte)
	*b = append(binary.AppendUvarint((*b)[:0], uint64(len(frame))), frame...)
	_, l.sendErr = l.conn.Write(*b)
	if cap(*b) <= maxPooledBuffer {
		buffers.Put(b)
	}
	if l.sendErr != nil {
		return l.closedErr("send to", l.sendErr)
	}
	return nil
}

// CopiesFrames makes the link a [transport.Copier].
func (l *link) CopiesFrames() {}

// Recv returns the next frame, in memory that the next call uses again.
func (l *link) Recv() ([]byte, error) {
	if l.closed.Load() { // frames may be left, but where Close has returned, none is received
		return nil, l.closedErr("recv from", nil)
	}
	frame, err := l.in.next(l.transport.opts.MaxFrame)
	if err != nil || l.closed.Load() {
		err = l.closedErr("recv from", err)
		l.Close()
		return nil, err
	}
	return frame, nil
}

// ended returns the error of an operation on a link that has ended. The end of the stream is no cause,
// and neither is that this end has closed it.
func (l *link) closedErr(operation string, cause error) error {
	if cause == nil || errors.Is(cause, io.EOF) || errors.Is(cause, net.ErrClosed) {
		return fmt.Errorf("%s %s: %w", operation, l.peer.Addr, transport.ErrClosed)
	}
	return fmt.Errorf("%s %s: %w: %w", operation, l.peer.Addr, transport.ErrClosed, cause)
}

// Peer returns who is at the other end.
func (l *link) Peer() transport.Peer { return l.peer }

// Names returns the names in the certificate of the peer.
func (l *link) Names() []string { return l.names }

// Close closes the connection.
func (l *link) Close() error {
	if l.closed.Swap(true) {
		return nil
	}
	l.transport.untrack(l.raw)
	if err := l.raw.Close(); !errors.Is(err, net.ErrClosed) { // else the transport has closed it
		return err
	}
	return nil
}

// restingBuffer is the size of the buffer of a link on which only small frames come, in bytes.
const idleBufferSize = 2 << 10

// reader reads frames from a connection. Its buffer grows with what has come, not with what a peer
// announces, and is small again after the first small frame.
type reader struct {
	conn     io.Reader
	buf      []byte
	from, to int // what has been read and not returned
	last     int // size of the last frame
}

// next returns the next frame of up to so many bytes. It is valid until the next call.
func (r *reader) next(limit int) ([]byte, error) {
	for {
		size, n := binary.Uvarint(r.buf[r.from:r.to])
		if n < 0 || n > 0 && size > uint64(limit) {
			return nil, fmt.Errorf("%w: the local limit is %d bytes", transport.ErrFrameTooLarge, limit)
		}
		end := r.from + n + int(size)
		if n > 0 && end <= r.to {
			frame := r.buf[r.from+n : end : end]
			r.from, r.last = end, int(size)
			return frame, nil
		}
		if err := r.fill(end - r.from); err != nil {
			return nil, err
		}
	}
}

// fill reads more. The frame that comes has at least so many bytes, its length included.
func (r *reader) fill(size int) error {
	switch {
	case r.from == r.to && (r.buf == nil || len(r.buf) > idleBufferSize && r.last < idleBufferSize/2):
		r.buf = make([]byte, idleBufferSize)
		r.from, r.to = 0, 0
	case r.from > 0:
		r.to = copy(r.buf, r.buf[r.from:r.to])
		r.from = 0
	}
	if r.to == len(r.buf) {
		grown := make([]byte, min(max(size, idleBufferSize), 4*len(r.buf)))
		copy(grown, r.buf)
		r.buf = grown
	}
	n, err := r.conn.Read(r.buf[r.to:])
	r.to += n
	if n > 0 {
		return nil // an error comes again
	}
	if errors.Is(err, io.EOF) && r.to > r.from {
		return io.ErrUnexpectedEOF
	}
	return err
}

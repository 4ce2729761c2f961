package conns

import (
	"io"
	"net"
	"time"
)

const (
	// maxRefusals is the number of connections that are refused concurrently. Each takes a file descriptor beyond Config.Max.
	maxRefusals = 8

	// A refused client has refusalTime to send its request and close, or shortRefusalTime if others are waiting.
	refusalTime, shortRefusalTime = 500 * time.Millisecond, 10 * time.Millisecond
)

// A refusal is a connection that is being sent Config.Refusal.
type refusal struct {
	conn  net.Conn
	start time.Time
	done  chan struct{} // closed after conn
}

// refuse answers and closes conn in the background, so that a client that stays connected does not delay the next one. It
// ignores errors, because the connection closes in any case.
func (l *Listener) refuse(conn net.Conn) {
	l.endRefusals(maxRefusals - 1)
	r := refusal{conn, time.Now(), make(chan struct{})}
	l.refusals = append(l.refusals, r)
	conn.SetReadDeadline(r.start.Add(refusalTime))
	go func() {
		defer close(r.done)
		defer conn.Close()
		conn.Read(make([]byte, smallBytes)) // some clients discard a response that precedes their request
		conn.SetWriteDeadline(time.Now().Add(refusalTime))
		io.WriteString(conn, l.cfg.Refusal)
		io.Copy(io.Discard, conn) // closing with unread input would reset the connection
	}()
}

// endRefusals shortens all refusals but the newest n, and waits for them.
func (l *Listener) endRefusals(n int) {
	for len(l.refusals) > n {
		r := l.refusals[0]
		r.conn.SetReadDeadline(r.start.Add(shortRefusalTime))
		<-r.done
		l.refusals = l.refusals[1:]
	}
}

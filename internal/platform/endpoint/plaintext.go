package endpoint

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
)

// tlsHandshake is the first byte of every TLS connection. Neither transport starts a plaintext connection with it.
const tlsHandshake = 0x16

// Sniff waits for the first byte of an incoming connection, and reports whether the peer is starting TLS. The returned
// connection yields that byte again. The caller must have set a deadline on conn.
func Sniff(conn net.Conn) (_ net.Conn, isTLS bool, err error) {
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return nil, false, err
	}
	return &sniffedConn{Conn: conn, unread: first}, first[0] == tlsHandshake, nil
}

// A sniffedConn returns the bytes in unread before those of the connection.
type sniffedConn struct {
	net.Conn
	unread []byte
}

func (c *sniffedConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// AnsweredInPlaintext reports whether err, the error of a dial, means that the peer responded to the TLS handshake with
// something other than TLS. That is the only reason to dial again in plaintext. A timeout or a reset is not, because a
// peer that is merely slow or restarting would get a plaintext link that stays open.
func AnsweredInPlaintext(err error) bool {
	record, ok := errors.AsType[tls.RecordHeaderError](err)
	return ok && record.Conn != nil // package tls sets Conn only for the first record
}

package endpoint

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
)

// ErrWithoutTLS means that a plaintext connection was opened, but that the peer did not take part in the handshake. A gRPC
// server that requires TLS behaves that way, but so does one that is stopping, or a proxy whose backend is down.
var ErrWithoutTLS = errors.New("connected without TLS")

// A handshakeError marks an error for FailedInTLS, without changing its text.
type handshakeError struct{ error }

func (e handshakeError) Unwrap() error { return e.error }

// MarkHandshake returns err, the error of a dialer's TLS handshake, in a form that [FailedInTLS] recognizes. It returns err
// unchanged if the connection has broken or timed out. The mark is needed because many errors of package tls, and those of
// an application's VerifyConnection function, have no type of their own.
func MarkHandshake(err error) error {
	op, ok := errors.AsType[*net.OpError](err)
	switch {
	case ok && (op.Op == "local error" || op.Op == "remote error"): // an alert, in either direction
		return handshakeError{err}
	case IsDisconnect(err), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, context.Canceled), errors.As(err, new(net.Error)):
		return err
	}
	return handshakeError{err}
}

// FailedInTLS reports whether err, the error of a dial, means that TLS has refused the connection on either end, or that only
// one end uses TLS. It also recognizes the common errors of a handshake that a custom dialer or transport has performed.
func FailedInTLS(err error) bool {
	return errors.As(err, new(handshakeError)) || IsAlert(err) || IsMismatch(err) ||
		errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(tls.RecordHeaderError))
}

// IsAlert reports whether err is a TLS alert that the peer has sent.
func IsAlert(err error) bool {
	alert, ok := errors.AsType[*net.OpError](err)
	return ok && alert.Op == "remote error"
}

package endpoint

import "errors"

// These errors mean that only one of two nodes uses TLS. They do not wrap transport.ErrUnauthorized, because
// Gossip.WaitJoined would then fail in programs that turn on TLS with a rolling restart.
var (
	ErrTLSRequired   = errors.New("the peer requires TLS")
	ErrPlaintextPeer = errors.New("the peer does not use TLS")
)

// IsMismatch reports whether err says that only one of two nodes uses TLS.
func IsMismatch(err error) bool {
	return errors.Is(err, ErrTLSRequired) || errors.Is(err, ErrPlaintextPeer)
}

package endpoint

import "errors"

// These errors mean that only one of two nodes uses TLS. They do not wrap transport.ErrUnauthorized, because no
// credentials were checked. Gossip.WaitReady adds that error.
var (
	ErrTLSRequired   = errors.New("the peer requires TLS")
	ErrPlaintextPeer = errors.New("the peer does not use TLS")
)

// IsMismatch reports whether err says that only one of two nodes uses TLS.
func IsMismatch(err error) bool {
	return errors.Is(err, ErrTLSRequired) || errors.Is(err, ErrPlaintextPeer)
}

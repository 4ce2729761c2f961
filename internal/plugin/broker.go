package plugin

// This file has what msgtransport tells streamtransport and the node. Only this module can name these types, so they do not
// affect other listeners and connections.

// A Notice reports a problem of a transport that concerns no single link. A listener returns it from Accept. Package
// streamtransport passes it to the function of OnRefused, which every wrapper with an Unwrap method preserves, and goes on
// accepting. The node then logs it, and does not count it as a refusal. The bundled transports also report a failing
// listener with a Notice.
//
// A Notice does not wrap Err, so that streamtransport does not take that for a failure of the listener.
type Notice struct {
	Text string // the log message; constant for each kind of notice
	Err  error  // nil if the notice reports the end of a problem

	// Variant distinguishes notices with the same Text for the rate limit of the log. It must have only a few values.
	Variant string

	// OutageOver is nil unless the problem keeps all peers from dialing the transport. It is closed when that has ended.
	OutageOver <-chan struct{}
}

func (n *Notice) Error() string {
	if n.Err == nil {
		return n.Text
	}
	return n.Text + ": " + n.Err.Error()
}

// A ServerName is the name for which the certificate of a dialed peer must be valid.
type ServerName string

// A NamedConn is a connection that knows the peer's ServerName, although its address has no host.
type NamedConn interface {
	ServerName() ServerName
}

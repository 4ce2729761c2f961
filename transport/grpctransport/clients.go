package grpctransport

import (
	"context"
	"crypto/tls"
	"errors"

	"github.com/grapevine-go/grapevine/internal/platform/guard"
)

// sharedRemedy says how to let a shared server authenticate nodes, or how to do without that.
const sharedRemedy = "create the server with grpc.Creds(credentials.NewTLS(secure)), and pass &grpctransport.Options{TLS: secure} " +
	"to Register, where secure is from transport.LoadTLS or Keyring.TLS; or set Options.AllowPlaintext if every client that " +
	"the server admits may read and write all entries"

// These errors are the reasons for which a stream is refused. Both the client and the log of the server get their text.
var (
	errUnverified    = errors.New("the shared gRPC server has not verified the client's certificate or shared key: " + sharedRemedy)
	errNoCertificate = errors.New("the client has presented no certificate: replace Options.ServerCredentials and DialCredentials " +
		"with Options.TLS from transport.LoadTLS or Keyring.TLS, and add Options.AllowPlaintext if the clients need none")
)

// checkClient returns an error if the stream with the given context must not become a link. The address of the client does
// not count, because a proxy or a sidecar connects from loopback on behalf of anyone.
func (t *Transport) checkClient(ctx context.Context) error {
	state := tlsState(ctx)
	switch {
	case t.opts.AllowPlaintext:
		return nil
	case t.server == nil && !isVerified(state, t.opts.TLS):
		return errUnverified
	case t.needsCertificate && state != nil && len(state.PeerCertificates) == 0:
		return errNoCertificate
	}
	return nil
}

// isVerified reports whether the client of a shared server has proved who it is. Both arguments may be nil.
//
// A handshake records only that a CA has verified the certificate. It does not record that a callback has, as the callback of a
// transport.Keyring does, and the server may have accepted any certificate. The callbacks of config therefore run again,
// provided that they are meant to do the whole verification.
func isVerified(state *tls.ConnectionState, config *tls.Config) bool {
	switch {
	case state == nil || len(state.PeerCertificates) == 0:
		return false
	case len(state.VerifiedChains) > 0:
		return true
	case config == nil, config.ClientAuth != tls.RequestClientCert && config.ClientAuth != tls.RequireAnyClientCert,
		config.VerifyPeerCertificate == nil && config.VerifyConnection == nil:
		return false
	}
	config = guard.TLS(config)
	var raw [][]byte
	for _, c := range state.PeerCertificates {
		raw = append(raw, c.Raw)
	}
	if config.VerifyPeerCertificate != nil && config.VerifyPeerCertificate(raw, nil) != nil {
		return false
	}
	return config.VerifyConnection == nil || config.VerifyConnection(*state) == nil
}

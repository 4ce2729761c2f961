package grpctransport

import (
	"context"
	"errors"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/guard"
)

// sharedRemedy says how to let a shared server authenticate nodes, or how to do without that.
const sharedRemedy = "create the server with grpc.Creds(credentials.NewTLS(secure)), and pass &grpctransport.Options{TLS: secure} " +
	"to Register, where secure is from transport.LoadTLS or Keyring.TLS; or set Options.AllowPlaintext if every client that " +
	"the server admits may read and write all entries"

// These errors are the reasons for which a stream is refused. Both the client and the log of the server get their text.
var (
	errSharedServer      = errors.New("the shared gRPC server has not verified the client's certificate or shared key: " + sharedRemedy)
	errServerCredentials = errors.New("the server's credentials have not verified the client's certificate against a CA: replace " +
		"Options.ServerCredentials and DialCredentials with Options.TLS from transport.LoadTLS or Keyring.TLS; or set " +
		"Options.AllowPlaintext if every client that the credentials admit may read and write all entries")
)

// checkClient returns an error if the stream with the given context must not become a link. The address of the client does
// not count, because a proxy or a sidecar connects from loopback on behalf of anyone.
func (t *Transport) checkClient(ctx context.Context) error {
	if t.ifUnverified != nil && endpoint.VerifyClient(tlsState(ctx), guard.TLS(t.opts.TLS)) != nil {
		return t.ifUnverified
	}
	return nil
}

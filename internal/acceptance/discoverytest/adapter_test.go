package discoverytest

// .ci/released/linked compiles this file again with the packages of an earlier release, and with its number added to the name
// "startAdapter". The file must therefore declare no other names, and use only the public API of that release.

import (
	"context"
	"log/slog"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// startAdapter is a startFunc.
func startAdapter(ctx context.Context, b *broker, name, seed string, logger *slog.Logger) (anyRelease, error) {
	connect := func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		return b.connect(ctx, name, inbox, deliver)
	}
	tr, err := msgtransport.Listen(ctx, transport.MakeAddr(network, name), msgtransport.Broker{Connect: connect}, nil)
	if err != nil {
		return nil, err
	}
	return grapevine.Start(ctx, grapevine.Config{
		Cluster: clusterName, Name: name, Transport: tr, Seeds: []string{network + ":" + seed}, WaitReady: true, Logger: logger,
	})
}

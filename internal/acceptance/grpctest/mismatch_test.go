package grpctest_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// TestStreamTransportRecognizesGRPC checks that dialing a node with the other transport gives a helpful error.
func TestStreamTransportRecognizesGRPC(t *testing.T) {
	peer, err := grpctransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	tr, err := streamtransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tr.Close()
	const want = "may be using grpctransport"
	_, err = tr.Dial(t.Context(), peer.Addr())
	if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, transport.ErrUnauthorized) {
		t.Errorf("Dial = %v, want an error with %q that does not wrap ErrUnauthorized", err, want)
	}
}

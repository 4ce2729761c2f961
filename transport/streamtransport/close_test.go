package streamtransport_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// TestDialWhileClosing checks that Dial can be called at any point during Close.
func TestDialWhileClosing(t *testing.T) {
	refuse := func(context.Context, transport.Addr) (net.Conn, error) {
		return nil, errors.New("nobody there")
	}
	for range shortrun.Size(2000, 100) {
		tr, err := streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{Dialer: refuse})
		if err != nil {
			t.Fatal(err)
		}
		var dials sync.WaitGroup
		for range 4 {
			dials.Go(func() {
				for err := error(nil); !errors.Is(err, transport.ErrClosed); {
					_, err = tr.Dial(t.Context(), transport.MakeAddr("tcp", "127.0.0.1:1"))
				}
			})
		}
		if err := tr.Close(); err != nil {
			t.Error(err)
		}
		dials.Wait()
	}
}

func TestCloseOfZeroTransport(t *testing.T) {
	if err := new(streamtransport.Transport).Close(); err != nil {
		t.Errorf("Close = %v, want nil", err)
	}
}

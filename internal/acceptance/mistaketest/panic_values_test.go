package mistaketest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// TestErrorMatchesPanicValue panics with an error in Setup and in a codec. The caller must be able to match that error.
func TestErrorMatchesPanicValue(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cause := &fs.PathError{Op: "open", Path: "schema", Err: errBoom}
		check := func(call, method string, err error) {
			t.Helper()
			var found *fs.PathError
			if !errors.Is(err, errBoom) || !errors.As(err, &found) || !strings.Contains(err.Error(), method+" must not panic") {
				t.Errorf("%s = %.80v, want an error that reports the panic and matches its value", call, err)
			}
		}
		cfg := startConfig(net, "a")
		cfg.Setup = func(*grapevine.Node) error { panic(cause) }
		check("Start", "Config.Setup", errorOf(grapevine.Start(t.Context(), cfg)))

		n, err := grapevine.Start(t.Context(), startConfig(net, "b"))
		nodetest.Must(t, err)
		defer n.Close()
		codec := gossip.Codec[int]{
			Encode: func(int) ([]byte, error) { panic(cause) },
			Decode: func([]byte) (int, error) { return 0, nil },
		}
		check("Key.Put", "Codec.Encode", gossip.NewKey("k", codec, nil).Put(t.Context(), n, 1, nil))
		check("Topic.Publish", "Codec.Encode", events.NewTopic("t", codec, nil).Publish(t.Context(), nil, 1))
	})
}

// TestPanicOfStoreIsNotItsResult panics in Store.Get with errors that would have a meaning as a result. The node must not
// act on them, and above all must not take the store for empty and overwrite it.
func TestPanicOfStoreIsNotItsResult(t *testing.T) {
	for _, cause := range []error{storage.ErrNotFound, storage.ErrDamaged, context.Canceled, context.DeadlineExceeded, transport.ErrClosed} {
		t.Run(cause.Error(), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
				cfg := startConfig(net, "a")
				cfg.Store = &gossipfake.Store{
					GetFunc: func(_ context.Context, key string) ([]byte, error) { panic(fmt.Errorf("get %s: %w", key, cause)) },
					PutFunc: func(_ context.Context, key string, _ []byte) error {
						t.Errorf("the node writes %q to a store that it cannot read", key)
						return nil
					},
				}
				n, err := grapevine.Start(within(t, time.Minute), cfg)
				if err == nil {
					n.Close()
				}
				if err == nil || errors.Is(err, cause) || !strings.Contains(err.Error(), "Store.Get must not panic") {
					t.Errorf("Start = %.200v, want an error that reports the panic and does not match its value", err)
				}
			})
		})
	}
}

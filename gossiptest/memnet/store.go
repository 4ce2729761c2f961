package memnet

// This file cuts a node off from its store when its endpoint crashes. The node would otherwise save its last writes as it stops.

import (
	"context"
	"fmt"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

var _ simhook.Machine = (*endpoint)(nil)

// errCrashed wraps the error that the crashed endpoint returns too. A node that stops may meet either error first, and package
// gossiptest must recognize the crash in both cases.
var errCrashed = fmt.Errorf("memnet: the process has crashed: %w", transport.ErrClosed)

// AttachStore implements simhook.Machine.
func (ep *endpoint) AttachStore(s simhook.Store) storage.Store { return attachedStore{s, ep} }

// AttachTransport implements simhook.Machine. It does nothing, because the faults of a Network act only on its own endpoints.
func (ep *endpoint) AttachTransport(transport.Addr, func()) {}

// NoteStart implements simhook.Machine. It does nothing.
func (ep *endpoint) NoteStart() {}

// NoteStop implements simhook.Machine. It does nothing, because a Network cannot tell whether a node will return.
func (ep *endpoint) NoteStop(func() bool) {}

// An attachedStore refuses writes once its endpoint has crashed. Reads have no effect that outlasts the node.
type attachedStore struct {
	storage.Store
	endpoint *endpoint
}

func (s attachedStore) Put(ctx context.Context, key string, value []byte) error {
	if s.endpoint.hasCrashed.Load() {
		return errCrashed
	}
	return s.Store.Put(ctx, key, value)
}

func (s attachedStore) Delete(ctx context.Context, key string) error {
	if s.endpoint.hasCrashed.Load() {
		return errCrashed
	}
	return s.Store.Delete(ctx, key)
}

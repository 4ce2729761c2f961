package memnet

// This file cuts a node off from its store when its endpoint crashes. The node would otherwise save its last writes as it stops.

import (
	"context"
	"errors"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/storage"
)

var _ simhook.Machine = (*endpoint)(nil)

var errCrashed = errors.New("memnet: the process has crashed")

// AttachStore implements simhook.Machine.
func (ep *endpoint) AttachStore(s simhook.Store) storage.Store { return attachedStore{s, ep} }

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

package persist

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/storage"
)

// unreadyKey is in the Store while the stored entries are not those of a node that has been ready. Its value is the version of
// its format, and only its presence matters.
//
// A node that has restored a ready state need not wait for its seeds, but a node that has stopped before it was ever ready may
// have stored only a part of the entries. The key marks the exception, so that a node that is ready before its first write of
// entries never needs it, and a store without the key counts as ready.
const unreadyKey = "gossip.unready"

// A readyState says whether the entries in the Store are those of a node that has been ready.
type readyState uint8

const (
	unmarked    readyState = iota // they are not, and the Store does not have unreadyKey
	maybeMarked                   // they are not, and the Store may have unreadyKey
	marked                        // they are not, and the Store has unreadyKey
	storedReady                   // they are
)

// readReadyState returns the state of the Store from which r has been loaded. Damaged entries are no ready state, and
// neither are the bans that a node stores without Config.KeepInfos.
func (s *Entries) readReadyState(ctx context.Context, r *LastRun) (readyState, error) {
	if len(s.cfg.KeepInfos) == 0 {
		return unmarked, nil
	}
	// The mark precedes the first entries, so a Store without entries may have it too.
	switch _, err := s.store.Get(ctx, unreadyKey); {
	case err == nil, errors.Is(err, storage.ErrDamaged):
		return marked, nil
	case !errors.Is(err, storage.ErrNotFound):
		return 0, fmt.Errorf("read %q: %w", unreadyKey, err)
	case !r.HadInfos, len(r.Damaged) > 0, !slices.ContainsFunc(r.Records, func(rec *core.Record) bool { return !syskeys.IsBan(rec.Key()) }):
		return unmarked, nil
	}
	return storedReady, nil
}

// NoteReady records that the node has become ready. The next write stores the entries that it has now.
func (s *Entries) NoteReady() {
	s.isReady = true
	if s.mayBeMarked {
		s.inspectionDue = true // makes a write follow even if one is in flight
		s.schedule(infosWriteDelay)
	}
}

// markUnready must precede a write of entries.
func (b *batch) markUnready(ctx context.Context) error {
	s := b.s
	if b.isReady || s.readyState >= marked || len(s.cfg.KeepInfos) == 0 {
		return nil
	}
	s.readyState = maybeMarked // a Put that fails may still take effect
	if err := s.store.Put(ctx, unreadyKey, []byte("1")); err != nil {
		return err
	}
	s.readyState = marked
	return nil
}

// markReady must follow a write that has stored all changes.
func (b *batch) markReady(ctx context.Context) error {
	s := b.s
	if !b.isReady {
		return nil
	}
	if s.readyState == marked || s.readyState == maybeMarked {
		if err := s.store.Delete(ctx, unreadyKey); err != nil {
			return err
		}
	}
	s.readyState = storedReady
	return nil
}

package adoption

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
)

// This file reads the stores that a node needs before it is ready (rule D4).

// startPauses are the delays after failed rounds of a start.
var startPauses = backoff.New(250*time.Millisecond, 4*time.Second)

var errMoved = errors.New("segments that the store had listed were gone before the node could read them, so it reads all stores again")

// start is the state of the stage reading.
//
// The node must end up with everything that the table held when it first listed it, although it reads one store at a time. Suppose that
// it reads B, that B then takes A over, and that the node finds A empty. It has then missed A's entries in both places. So every
// segment of a listing must still be there when its store is read, or else the node begins again. It then also reads its own store
// again, to which another process with its ID may have moved the entries.
type start struct {
	isRead    map[uint64]bool // the stores that have been read whole, by owner
	hasFailed map[uint64]bool // the stores for which that has failed
	hasListed bool            // whether a List has preceded the reads in isRead
	hasMoved  bool            // whether the node has had to begin again
	pause     time.Duration   // the delay after the latest failure, or 0

	isFromZero bool // whether the start has ended without a source
}

func (s *start) beginAgain() {
	clear(s.isRead)
	s.hasListed, s.hasMoved = false, true
}

// stillHas reports whether the last List has shown all segments among the given keys of a store.
func (a *Adopter) stillHas(owner uint64, keys []string) bool {
	listed := a.ownKeys
	if owner != a.cfg.NodeID {
		listed = cmp.Or(a.stores[owner], new(otherStore)).keys
	}
	return !slices.ContainsFunc(keys, func(key string) bool { return infodb.IsSegment(key) && !has(listed, key) })
}

func (a *Adopter) beginStart() {
	a.start = start{isRead: make(map[uint64]bool), hasFailed: make(map[uint64]bool)}
	a.startRound()
}

// hasSource reports whether the node has caught up from a ready node that uses this table, and that has therefore read it.
func (a *Adopter) hasSource() bool { return a.stores[a.cfg.Core().Source()] != nil }

// isNeeded reports whether the start has yet to read s. With a source, the other stores can add only the last writes of nodes that have
// crashed or are cut off. The node then does without a store that it cannot read, so that one bad key does not stall every deploy.
func (a *Adopter) isNeeded(s *otherStore) bool {
	switch {
	case a.start.isRead[s.owner], !slices.ContainsFunc(s.keys, infodb.IsSegment):
		return false
	case a.hasSource():
		return a.isOrphan(s) && !a.cfg.Core().HasLeftLast(s.owner) && !a.start.hasFailed[s.owner]
	}
	return true
}

// needed returns the stores that the start has yet to read.
func (a *Adopter) needed() []*otherStore {
	needed := a.filter(a.isNeeded)
	if own := (&otherStore{owner: a.cfg.NodeID, keys: a.ownKeys}); a.start.hasMoved && a.isNeeded(own) {
		needed = append(needed, own)
	}
	return needed
}

// startRound lists the table, and reads the stores that are needed. Without a source, it ends the start only at a second List. A List is
// no snapshot, so the first may have omitted both an orphan and the new store that has taken it over.
func (a *Adopter) startRound() {
	unread := make(map[uint64][]string)
	for _, s := range a.needed() {
		unread[s.owner] = s.keys
	}
	a.list(func(err error) {
		if err != nil {
			a.report(err)
			a.retryStart(err)
			return
		}
		for owner, keys := range unread {
			if !a.stillHas(owner, keys) {
				a.start.beginAgain()
			}
		}
		needed := a.needed()
		if len(needed) == 0 && (a.start.hasListed || a.hasSource()) {
			a.endStart()
			return
		}
		a.start.hasListed = true
		a.readNeeded(needed, nil)
	})
}

// readNeeded reads the given stores. failed is the first error of the round so far.
func (a *Adopter) readNeeded(stores []*otherStore, failed error) {
	for len(stores) > 0 && !a.isNeeded(stores[0]) { // a source has appeared
		stores = stores[1:]
	}
	if len(stores) == 0 {
		if failed != nil && !a.hasSource() {
			a.retryStart(failed)
		} else {
			a.startRound()
		}
		return
	}
	s := stores[0]
	a.read(s, func(isWhole bool) {
		a.start.isRead[s.owner], a.start.hasFailed[s.owner] = isWhole, !isWhole
		if !isWhole && s.err == nil {
			a.start.beginAgain()
			a.readNeeded(nil, errMoved)
			return
		}
		a.readNeeded(stores[1:], cmp.Or(failed, s.err))
	})
}

func (a *Adopter) retryStart(err error) {
	if errors.Is(err, infodb.ErrOtherStore) {
		a.cfg.Fail(fmt.Errorf("start node: %w", err))
		return
	}
	a.noteResult(err)
	a.start.pause = startPauses.After(a.start.pause)
	a.cfg.Jobs.After(a.start.pause, a.startRound)
}

func (a *Adopter) endStart() {
	a.start = start{isFromZero: !a.hasSource()}
	a.noteResult(nil)
	a.merge(func() {
		a.stage = hasRead
		a.cfg.Step(core.Input{Kind: core.InAllAdopted})
		a.cfg.Jobs.After(a.interval(), a.listWhileNotReady)
	})
}

// listWhileNotReady makes a node that holds the entries, but is not ready, notice that its store has been taken over. The other nodes
// count it as absent only while it has a store.
func (a *Adopter) listWhileNotReady() {
	if a.stage != hasRead {
		return
	}
	a.isBusy = true
	a.list(func(err error) {
		if err != nil {
			a.report(err)
		}
		a.endRound(err)
		a.cfg.Jobs.After(a.interval(), a.listWhileNotReady)
	})
}

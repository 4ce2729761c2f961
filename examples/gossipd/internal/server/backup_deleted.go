package server

import (
	"context"
	"fmt"
	"sync"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

// maxDeletedEntries and maxDeletedBytes bound the entries that an import repairs concurrently, and the size of their values.
const maxDeletedEntries, maxDeletedBytes = 256, 1 << 20

// deletedEntries holds the entries of a backup that may lose to a deletion. Only [gossip.WriteOptions.Repair] overrides
// a deletion, and each such call waits for all members. An import therefore collects the entries, so that they share that wait.
type deletedEntries struct {
	entries []deletedEntry
	bytes   int
}

type deletedEntry struct {
	key         string
	info        gossip.Info
	isForgotten bool // the entry counts toward api.Imported.Forgotten if it is restored
}

// add adds an entry, and reports whether d is then full.
func (d *deletedEntries) add(e deletedEntry) (isFull bool) {
	d.entries = append(d.entries, e)
	d.bytes += len(e.info.Value)
	return len(d.entries) >= maxDeletedEntries || d.bytes >= maxDeletedBytes
}

// restoreDeleted restores the entries of d whose deletions are older than --tombstone-ttl, counts the outcomes in done, and
// empties d. It returns the first error that has left a key deleted.
func (s *Server) restoreDeleted(ctx context.Context, d *deletedEntries, done *api.Imported) (first error) {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	errs := make([]error, len(d.entries))
	var wg sync.WaitGroup
	for i, e := range d.entries {
		wg.Go(func() {
			errs[i] = s.Node.Put(ctx, e.key, e.info.Value, &gossip.WriteOptions{Version: e.info.Stamp, TTL: e.info.TTL, Repair: true})
		})
	}
	wg.Wait()

	for i, e := range d.entries {
		// An import does not promise that other nodes have its keys, so an error does not matter if this node has the key.
		switch s.outcomeOf(e.key, e.info) {
		case entryWritten:
			countWritten(done, e.isForgotten)
		case entrySuperseded:
			done.Newer++
		case entryDeleted:
			done.Deleted++
			if first == nil && errs[i] != nil {
				first = fmt.Errorf("restore a deleted key: %w", withAdvice(errs[i]))
			}
		}
	}
	*d = deletedEntries{}
	return first
}

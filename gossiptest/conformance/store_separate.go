package conformance

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/storage"
)

const (
	separateCase = "separate"
	separateRule = "One store must then neither change nor list the keys of another"
)

// sharingRisk returns the risk that remains if the suite has not seen two stores in one database.
func sharingRisk(remedy string) risk {
	return risk{
		what:   "two stores in one database",
		harm:   "a statement that does not name its store erases or replaces the entries of other nodes",
		remedy: remedy,
	}
}

const sharingRemedy = "let all stores use one server, derive the name of each from its dir, and erase nothing in Open"

// A neighbor is one of two stores that may share a database.
type neighbor struct {
	store  storage.Store
	ledger ledger
}

// trySeparate checks that the writes to one store leave another alone.
func trySeparate(ctx context.Context, tr *storeTrial) {
	first, key := neighbor{tr.s, ledger{}}, nodeKey(6)
	tr.insist(ctx, first.ledger, "at first", key, []byte("of the first store"))
	mayHaveServer, servers := tr.mayHaveServer(), tr.servers.count()
	withoutProxy := sharingRisk("in the harness's Open, connect to conformance.Proxy(t, server); " + sharingRemedy)
	switch {
	case servers > 0:
		tr.replace(ctx, func() storage.Store { return tr.harness.Open(tr.t, tr.newLongerDir()) })
	case tr.harness.Flaky != nil: // unlike Open, it may be called repeatedly
		var dir string
		tr.onTest(ctx, func() { dir = tr.newDir() })
		tr.openFlaky(ctx, dir)
	case mayHaveServer:
		tr.skipAtRisk(withoutProxy)
	default:
		tr.skipWithoutServer(withoutProxy)
	}
	second := neighbor{tr.s, ledger{}}

	// Only a harness that calls Proxy has promised two separate stores. But if the first store has lost its value, the harness
	// empties the database for each store, and may reuse one name.
	if servers > 0 && errors.Join(tr.readSettled(ctx, first.store, first.ledger, key)) == nil {
		tr.settle(ctx, second.ledger, "in a new store, while another has that key (derive the name of each store from its dir)", key)
		tr.checkNeighbors(ctx, first, second)
	} else {
		tr.probeNeighbors(ctx, first, second)
		tr.probeNeighbors(ctx, second, first)
	}

	switch {
	case servers > 0 && tr.servers.count() > servers:
		tr.atRisk(sharingRisk(sharingRemedy))
	case servers == 0 && mayHaveServer:
		tr.maybeNotChecked("two stores in one database, unless Open and Flaky use the same one")
	}
}

// newLongerDir is like newDir, but the name begins with that of the latest directory, as "node-10" does with "node-1". A store
// that joins its name and a key without a separator then lists the keys of its neighbor.
func (tr *storeTrial) newLongerDir() string {
	dir := tr.dirs[len(tr.dirs)-1] + "00"
	tr.dirErr = os.Mkdir(dir, 0o700)
	tr.dirs = append(tr.dirs, dir)
	return dir
}

const afterOtherDelete = "after a Delete of the same key in another store"

// checkNeighbors writes the same keys in two stores that must be separate. The second is tr.s.
func (tr *storeTrial) checkNeighbors(ctx context.Context, first, second neighbor) {
	write := func(n neighbor, key string, value []byte, circumstances string) {
		tr.mustRepeat(ctx, "beside another store", func(ctx context.Context) error { return n.ledger.write(ctx, n.store, key, value) })
		tr.settleIn(ctx, first.store, first.ledger, circumstances, key)
		tr.settleIn(ctx, second.store, second.ledger, circumstances, key)
		tr.listOwnKeys(ctx, first, circumstances)
		tr.listOwnKeys(ctx, second, circumstances)
	}
	const afterPut = "after a Put of the same key in another store"
	for i, values := range [][2][]byte{{[]byte("first"), []byte("second")}, {largeValue(0), largeValue(1)}} {
		key := nodeKey(i)
		write(first, key, values[0], afterPut)
		write(second, key, values[1], afterPut)
		write(second, key, nil, afterOtherDelete)
		write(second, key, values[1], afterPut)
		write(first, key, nil, afterOtherDelete)
	}
	if tr.harness.Reopen != nil { // a cache would hide the loss
		tr.reopen(ctx)
		tr.settle(ctx, second.ledger, afterOtherDelete+", and a restart")
	}
}

// listOwnKeys checks that the store of n lists no key that n has not stored.
func (tr *storeTrial) listOwnKeys(ctx context.Context, n neighbor, circumstances string) {
	tr.mustRepeat(ctx, circumstances, func(ctx context.Context) error {
		keys, err := listKeys(ctx, n.store, "")
		for _, key := range keys {
			if !slices.ContainsFunc(n.ledger.possible(key), func(value []byte) bool { return value != nil }) {
				tr.fatalf("%s: a List of all keys returned %s, which is not in this store", circumstances, showKey(key))
			}
		}
		return err
	})
}

// probeNeighbors is for a harness that may give all stores the same name, or support only one at a time. It fails the case only if
// a Delete in one store affects the other, although the two keep different values for one key.
func (tr *storeTrial) probeNeighbors(ctx context.Context, deleting, other neighbor) {
	key, ofDeleting, ofOther := nodeKey(0), []byte("deleted"), []byte("kept")
	differ := func(wait time.Duration) {
		ctx, cancel := context.WithTimeout(ctx, wait+tr.patience())
		defer cancel()
		err := errors.Join(other.ledger.write(ctx, other.store, key, ofOther), deleting.ledger.write(ctx, deleting.store, key, ofDeleting))
		sleep(ctx, wait)
		if errors.Join(err, wantValue(ctx, other.store, key, ofOther), wantValue(ctx, deleting.store, key, ofDeleting)) != nil {
			tr.skipAtRisk(sharingRisk("two stores of the harness do not keep different values; unless that is a bug of the store, " + sharingRemedy))
		}
	}
	differ(0)
	tr.mustRepeat(ctx, "beside another store", func(ctx context.Context) error { return deleting.ledger.write(ctx, deleting.store, key, nil) })
	if wrong, _ := tr.readSettled(ctx, other.store, other.ledger, key); wrong != nil {
		differ(promptly) // two clients of one store seem separate until their caches learn of each other's writes
		tr.mustAfter(afterOtherDelete, wrong)
	}
}

package conformance

import (
	"context"
	"errors"

	"github.com/grapevine-go/grapevine/storage"
)

const (
	separateCase = "separate"
	separateRule = "Each node needs its own store, because two nodes that shared one would mistake each other's state for their own."
)

// sharingRisk returns the risk that remains if the suite has not seen two stores in one database.
func sharingRisk(remedy string) risk {
	return risk{
		what:   "two stores in one database",
		harm:   "a statement that does not name its store erases or replaces the entries of other nodes",
		remedy: remedy,
	}
}

// trySeparate checks that the writes to one store leave another alone.
//
// A harness that does not call Proxy has never promised two separate stores. It may give all of them the same name, or support
// only one at a time. So it fails only after both stores have held different values for one key.
func trySeparate(ctx context.Context, tr *storeTrial) {
	const sameName = "let all stores use one server, derive the name of each from its dir, and erase nothing in Open"
	first, ofFirst, key := tr.s, ledger{}, nodeKey(6)
	tr.insist(ctx, ofFirst, "at first", key, []byte("of the first store"))
	mayHaveServer, servers := tr.mayHaveServer(), tr.servers.count()
	switch {
	case servers > 0:
		tr.replace(ctx, func() storage.Store { return tr.harness.Open(tr.t, tr.newDir()) })
	case tr.harness.Flaky != nil: // unlike Open, it may be called repeatedly
		var dir string
		tr.onTest(ctx, func() { dir = tr.newDir() })
		tr.openFlaky(ctx, dir)
	case mayHaveServer:
		tr.skipAtRisk(sharingRisk("in the harness's Open, connect to conformance.Proxy(t, server); " + sameName))
	default:
		tr.doesNotApply("the suite sees no connection to a server; if stores can share a database, set the harness's Flaky")
	}

	// If the first store has lost its value, the harness empties the database for each store, and may reuse one name.
	isPromised := servers > 0 && errors.Join(tr.readSettled(ctx, first, ofFirst, key)) == nil
	ofSecond := ledger{}
	if isPromised {
		tr.settle(ctx, ofSecond, "in a new store, while another has that key (derive the name of each store from its dir)", key)
	}

	for i, values := range [][2][]byte{{[]byte("first"), []byte("second")}, {largeValue(0), largeValue(1)}} {
		for _, deletesInFirst := range []bool{false, true} {
			key := nodeKey(i)
			if isPromised {
				tr.mustRepeat(ctx, "beside another store", func(ctx context.Context) error { return ofFirst.write(ctx, first, key, values[0]) })
				tr.insist(ctx, ofSecond, "beside another store", key, values[1])
				tr.settleIn(ctx, first, ofFirst, "after a Put of the same key in another store", key)
				tr.settle(ctx, ofSecond, "after a Put of the same key in another store", key)
			} else {
				setup, cancel := context.WithTimeout(ctx, tr.patience())
				err := errors.Join(ofFirst.write(setup, first, key, values[0]), ofSecond.write(setup, tr.s, key, values[1]),
					wantValue(setup, first, key, values[0]), wantValue(setup, tr.s, key, values[1]))
				cancel()
				if err != nil {
					tr.skipAtRisk(sharingRisk("two stores of the harness do not keep different values; unless that is a bug of the store, " + sameName))
				}
			}

			const what = "after a Delete of the same key in another store"
			if !deletesInFirst {
				tr.insist(ctx, ofSecond, "beside another store", key, nil)
				tr.settleIn(ctx, first, ofFirst, what, key)
				continue
			}
			tr.mustRepeat(ctx, "beside another store", func(ctx context.Context) error { return ofFirst.write(ctx, first, key, nil) })
			tr.settle(ctx, ofSecond, what, key)
			if isPromised && tr.harness.Reopen != nil { // a cache would hide the loss
				tr.reopen(ctx)
				tr.settle(ctx, ofSecond, what+", and a restart", key)
			}
		}
	}

	switch {
	case servers > 0 && tr.servers.count() > servers:
		tr.atRisk(sharingRisk(sameName))
	case servers == 0 && mayHaveServer:
		tr.maybeNotChecked("two stores in one database, unless Open and Flaky use the same one")
	}
}

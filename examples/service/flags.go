package main

import (
	"context"
	"maps"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
)

// hasFlag takes a key and a revision, and returns once the member's reads of the key reflect that revision.
var hasFlag = calls.NewMethod("has-flag", gossip.JSON[[2]string](), gossip.JSON[bool](), nil)

// confirmFlags makes the node answer setFlag. Call it in Config.Setup.
func confirmFlags(node *grapevine.Node) error {
	return hasFlag.Handle(node, func(ctx context.Context, _ calls.Caller, r [2]string) (bool, error) {
		return true, node.WaitRevision(ctx, r[0], r[1])
	})
}

// setFlag writes key, and waits until every member in service has that value or a newer one. It returns the members that
// have confirmed. Members that are starting, draining or failed are not in service; they get the flag without confirming.
//
// A node cannot tell a crashed member from one that is cut off, so more than half of size must confirm too. The size is
// the most instances that ever run together, including the surge of a deploy. The small side of a partition then waits
// until ctx is done, which does not undo the write. The large side succeeds once the others count as failed, although they
// may still serve the old value.
func setFlag(ctx context.Context, node *grapevine.Node, key string, value []byte, size int) (confirmed map[grapevine.Member]bool, err error) {
	if err := node.Put(ctx, key, value, nil); err != nil {
		return nil, err
	}
	revision, err := node.Revision(ctx, key)
	for ; err == nil; err = ctx.Err() {
		q := hasFlag.Query(ctx, node, [2]string{key, revision}, nil)
		if confirmed = maps.Collect(q.Answers()); q.Wait() == nil && len(confirmed) > size/2 {
			break
		}
		time.Sleep(time.Second / 3) // A member that has crashed counts as failed after a few seconds.
	}
	return confirmed, err
}

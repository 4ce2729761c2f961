package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
)

const flagPrefix = "flag:" // begins the keys that freshFlag can read

// listFlags takes a key, and returns a map that has the member's revision of the key, if any. The types must not change,
// because instances are upgraded one at a time.
var listFlags = calls.NewMethod("list-flags", gossip.JSON[[1]string](), gossip.JSON[map[string]string](),
	&calls.Options{MaxSize: 4 << 20})

// serveRevisions makes the node answer freshFlag. Call it together with confirmFlags.
func serveRevisions(node *grapevine.Node) error {
	return listFlags.Handle(node, func(ctx context.Context, _ calls.Caller, r [1]string) (map[string]string, error) {
		if !strings.HasPrefix(r[0], flagPrefix) {
			return nil, fmt.Errorf("the key does not begin with %q", flagPrefix)
		}
		revision, err := node.Revision(ctx, r[0])
		if errors.Is(err, gossip.ErrNotFound) {
			return nil, nil
		}
		return map[string]string{r[0]: revision}, err
	})
}

// freshFlag reads key once the node has the latest write that any of need instances has, including the caller. The error
// wraps gossip.ErrNotFound only if the flag is not set. After any other error its value is unknown, so refuse the request.
func freshFlag(ctx context.Context, node *grapevine.Node, key string, need int) ([]byte, error) {
	if err := node.WaitReady(ctx); err != nil {
		return nil, err
	}
	if need <= 1 {
		return node.GetInfo(key)
	}

	q := listFlags.Query(ctx, node, [1]string{key}, otherMembers(node))
	answers := 1
	for _, revisions := range q.Answers() {
		if revision := revisions[key]; revision != "" {
			if err := node.WaitRevision(ctx, key, revision); err != nil {
				return nil, err
			}
		}
		answers++
		if answers >= need {
			return node.GetInfo(key)
		}
	}
	return nil, errors.Join(fmt.Errorf("read %s: %d instances have answered, want %d", key, answers, need), q.Wait())
}

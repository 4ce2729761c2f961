package main

import (
	"context"
	"fmt"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// This file only serves instances of release 8, during an upgrade and after a rollback. A new service does not need it.

// rollPrefix begins the keys in which the instances of release 8 list themselves. They require a majority of that list, the roll.
const rollPrefix = "flag-roll:"

// removeInstance takes an instance off the roll. The error wraps gossip.ErrNotFound if it is neither on it nor a
// member. Later instances are members without an entry, and scripts still remove them.
func removeInstance(ctx context.Context, node *grapevine.Node, id gossip.NodeID) error {
	key := fmt.Sprint(rollPrefix, id)
	if _, err := node.GetInfo(key); err != nil {
		_, err = node.GetNodeDescriptor(id)
		return err
	}
	return node.Delete(ctx, key, nil)
}

// removeFormerInstances removes the entries of this node's previous run, and of the members that leave, until the node stops.
// Instances of release 8 remove each other, but no node would remove the last one, which would then count against the
// majority after a rollback. Most members have no entry, and an operator can remove one that remains, so errors are ignored.
func removeFormerInstances(node *grapevine.Node) {
	ctx := context.Background()
	go func() {
		if node.WaitReady(ctx) == nil {
			_ = removeInstance(ctx, node, node.GetNodeID())
		}
	}()
	for e := range node.WatchMembers(ctx) {
		if e.Kind == members.Left {
			_ = removeInstance(ctx, node, e.Member.NodeID)
		}
	}
}

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"net/url"

	"github.com/grapevine-go/grapevine/gossip"
)

// blocksOf returns the prefix of a client's keys. Escaping keeps "a" from matching the keys of "a:b".
func blocksOf(client string) string { return "blocked:" + url.QueryEscape(client) + ":" }

// block writes a new key each time, so that an unblock that has not seen this call cannot undo it.
func block(ctx context.Context, w gossip.Writer, client string) error {
	// A counter would repeat after a restart. Eight random characters are enough to tell the blocks of one client apart.
	return w.Put(ctx, blocksOf(client)+rand.Text()[:8], nil, nil)
}

// unblock undoes the blocks that have reached this node. Pass the node as both r and w.
func unblock(ctx context.Context, r gossip.Reader, w gossip.Writer, client string) (err error) {
	for key := range r.Infos(blocksOf(client)) {
		err = errors.Join(err, w.Delete(ctx, key, nil))
	}
	return err
}

// isBlocked reports whether any block of the client remains.
func isBlocked(r gossip.Reader, client string) bool {
	for range r.Infos(blocksOf(client)) {
		return true
	}
	return false
}

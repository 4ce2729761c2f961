package main

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// A sessionStore keeps each session under two keys. A request writes only "seen:ID", so it cannot undo a change of "session:ID".
type sessionStore struct {
	node     *gossip.Gossip
	idle     time.Duration // a session ends between two thirds and all of this time after its last use
	lifetime time.Duration // a session ends at the latest this long after the last call of set
}

// set begins a session, or replaces its value.
func (s sessionStore) set(ctx context.Context, id string, value []byte) error {
	if err := s.node.Put(ctx, "session:"+id, value, &gossip.WriteOptions{TTL: s.lifetime}); err != nil {
		return err
	}
	return s.node.Put(ctx, "seen:"+id, nil, &gossip.WriteOptions{TTL: s.idle})
}

// use returns the value of a session, and extends the session. The error wraps gossip.ErrNotFound if the session has ended.
func (s sessionStore) use(ctx context.Context, id string) ([]byte, error) {
	value, err := s.node.GetInfo("session:" + id)
	if err != nil {
		return nil, err
	}
	seen, err := s.node.Explain("seen:" + id)
	if err != nil {
		return nil, err
	}
	if seen.Info.Age < seen.Info.TTL/3 { // Most requests of a busy session write nothing.
		return value, nil
	}
	return value, s.node.Put(ctx, "seen:"+id, nil, &gossip.WriteOptions{TTL: s.idle})
}

// end ends a session. Do not call it because a session seems idle, as it may be in use beyond a partition.
func (s sessionStore) end(ctx context.Context, id string) error {
	return s.node.Delete(ctx, "session:"+id, nil)
}

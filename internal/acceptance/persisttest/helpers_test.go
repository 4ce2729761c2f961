package persisttest

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// These helpers have short names because nearly every test uses them.
var (
	bubble    = nodetest.Bubble
	config    = nodetest.Config
	mustAdd   = nodetest.MustAdd
	mustStop  = nodetest.MustStop
	pass      = nodetest.Pass
	start     = nodetest.Start
	startStop = nodetest.StartStop
	wantInfo  = nodetest.WantInfo
)

// These are the prefixes of the keys in which a node stores its entries, and its incarnation and ID.
const (
	segmentPrefix = "gossip.log."
	selfPrefix    = "gossip.self."
)

func isSegment(key string) bool { return strings.HasPrefix(key, segmentPrefix) }

// storedValues returns the values whose keys have the given prefix.
func storedValues(t *testing.T, store storage.Store, prefix string) map[string]string {
	t.Helper()
	keys, err := store.List(t.Context(), prefix)
	nodetest.Must(t, err)
	values := make(map[string]string)
	for _, key := range keys {
		if value, err := store.Get(t.Context(), key); err == nil { // a running node may have deleted the key
			values[key] = string(value)
		}
	}
	return values
}

// segmentWith returns the key of the only segment that contains text.
func segmentWith(t *testing.T, store storage.Store, text string) string {
	t.Helper()
	var keys []string
	for key, value := range storedValues(t, store, segmentPrefix) {
		if strings.Contains(value, text) {
			keys = append(keys, key)
		}
	}
	if len(keys) != 1 {
		t.Fatalf("the segments with %q are %q, want one", text, keys)
	}
	return keys[0]
}

// countStored returns how often the segments contain text.
func countStored(t *testing.T, store storage.Store, text string) (n int) {
	t.Helper()
	for _, value := range storedValues(t, store, segmentPrefix) {
		n += strings.Count(value, text)
	}
	return n
}

// cleanupTime is long enough for a node to delete the segments that it has replaced.
const cleanupTime = 3 * time.Minute

// newDatabase returns a database with the given rows, whose calls take no time.
func newDatabase(rows map[string]string) *gossiptest.Database {
	db := &gossiptest.Database{Latency: -1}
	db.Restore(rows)
	return db
}

// storeWith returns a store with the given rows, such as those that a crash has left.
func storeWith(rows map[string]string) storage.Store { return newDatabase(rows).Connect(nil, nil) }

// dumpingBeforeDeletes returns a connection to db that appends to crashes what a crash before each Delete would leave.
func dumpingBeforeDeletes(db *gossiptest.Database, crashes *[]map[string]string) storage.Store {
	return intercept(db.Connect(nil, nil), func(method, _ string) error {
		if method == "Delete" {
			*crashes = append(*crashes, db.Dump())
		}
		return nil
	})
}

// intercept returns a view of store that calls before ahead of each call. If that returns an error, the call fails without an effect.
func intercept(store storage.Store, before faultFunc) storage.Store {
	return &gossipfake.Store{
		GetFunc: func(ctx context.Context, key string) ([]byte, error) {
			if err := before("Get", key); err != nil {
				return nil, err
			}
			return store.Get(ctx, key)
		},
		ListFunc: func(ctx context.Context, prefix string) ([]string, error) {
			if err := before("List", prefix); err != nil {
				return nil, err
			}
			return store.List(ctx, prefix)
		},
		PutFunc: func(ctx context.Context, key string, value []byte) error {
			if err := before("Put", key); err != nil {
				return err
			}
			return store.Put(ctx, key, value)
		},
		DeleteFunc: func(ctx context.Context, key string) error {
			if err := before("Delete", key); err != nil {
				return err
			}
			return store.Delete(ctx, key)
		},
	}
}

// interceptSegments is like intercept, but calls before only ahead of each List, and of each call for a segment.
func interceptSegments(store storage.Store, before faultFunc) storage.Store {
	return intercept(store, func(method, key string) error {
		if method != "List" && !isSegment(key) {
			return nil
		}
		return before(method, key)
	})
}

// withSlowTimers is like nodetest.WithSlowTimers, and also lets the node ask its resolvers only once a minute.
func withSlowTimers(cfg gossip.Config) gossip.Config {
	cfg.Timers.Resolve = time.Minute
	return nodetest.WithSlowTimers(cfg)
}

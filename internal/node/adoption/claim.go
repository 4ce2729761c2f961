package adoption

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/storage"
)

// This file keeps other clusters out of the table (rule D1). Nodes exchange entries through the table without ever linking, so the checks
// of the handshake do not protect it.

// claimKey is the key of the claim. A store of a single node has its index there, so a node without the setting finds a version that it
// refuses. The key follows those of all parts in sorted order, so a List that returns only its first page omits it.
const claimKey = infodb.IndexKey

// noKey is the fingerprint of a node that links to peers without a shared key.
const noKey = "none"

var errUnshared = fmt.Errorf("%w: a node without SharedStore has used it; give the nodes with SharedStore an empty store, "+
	"and let them join the running nodes to get the entries. If it was shared before that node used it, delete %q from it",
	infodb.ErrOtherStore, claimKey)

// A claim is the value of claimKey, in JSON. The index of a part decodes as a claim without keys.
type claim struct {
	Version int      `json:"version"`
	Cluster string   `json:"cluster"`
	Keys    []string `json:"keys"` // the result of Fingerprints
}

// Fingerprints returns the value of Config.Keys for a node with the given shared keys.
func Fingerprints(keys [][]byte, allowsPlaintext bool) (fingerprints []string) {
	for _, key := range keys {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte("grapevine shared store"))
		fingerprints = append(fingerprints, hex.EncodeToString(mac.Sum(nil)[:16]))
	}
	if len(keys) == 0 || allowsPlaintext {
		fingerprints = append(fingerprints, noKey)
	}
	return fingerprints
}

// readClaim returns the value of claimKey in store, or nil if that key is absent.
func readClaim(ctx context.Context, store storage.Store) (found *claim, err error) {
	err = infodb.ReadValue(ctx, store, claimKey, func(value []byte) error {
		found = new(claim)
		if json.Unmarshal(value, found) != nil || found.Version < 1 {
			return fmt.Errorf("%w: %.40q is not a claim", storage.ErrDamaged, value)
		}
		return nil
	})
	return found, err
}

// check returns an error that wraps infodb.ErrOtherStore unless a node that would claim c may use a table with the claim found.
func (c *claim) check(found *claim) error {
	switch {
	case found.Version < c.Version:
		return errUnshared
	case found.Version > c.Version:
		return fmt.Errorf("%w: it has format %d, but this release reads format %d; run the release that wrote it",
			infodb.ErrOtherStore, found.Version, c.Version)
	case found.Cluster != c.Cluster:
		return c.otherCluster(found)
	case !c.sharesKey(found):
		return fmt.Errorf("%w: the nodes that share it have other keys; give this node one of their keys, or give its cluster a store of its own. "+
			"If the store is a copy, or the keys are lost, stop all of its nodes and delete %q from it", infodb.ErrOtherStore, claimKey)
	}
	return nil
}

// sharesKey reports whether two nodes have a key in common, or one has none and the other allows that. Each step of a rotation, or of
// turning encryption on, therefore overlaps the last.
func (c *claim) sharesKey(other *claim) bool {
	bothHaveKeys := len(c.Keys) > 1 && len(other.Keys) > 1 // if both also have noKey
	return slices.ContainsFunc(c.Keys, func(key string) bool { return slices.Contains(other.Keys, key) && (key != noKey || !bothHaveKeys) })
}

func (c *claim) otherCluster(found *claim) error {
	return fmt.Errorf("%w: the nodes of cluster %q share it, but this node is in cluster %q; "+
		"start with that name, or give this cluster a store of its own", infodb.ErrOtherStore, found.Cluster, c.Cluster)
}

// assert checks the claim of the table, and stores c if the table has no claim. With replacesKeys, it also does so if only
// the keys differ.
func (c *claim) assert(ctx context.Context, table storage.Store, replacesKeys bool) error {
	found, err := readClaim(ctx, table)
	switch {
	case errors.Is(err, storage.ErrDamaged):
		return fmt.Errorf("%w; delete that key, which holds no entries", err)
	case err != nil:
		return err
	case found == nil:
		err = c.checkUnclaimed(ctx, table)
	default:
		if err = c.check(found); !replacesKeys || slices.Equal(found.Keys, c.Keys) {
			return err
		}
	}
	if err != nil {
		return err
	}
	value, err := json.Marshal(c)
	if err == nil {
		err = table.Put(ctx, claimKey, value)
	}
	if err != nil {
		return fmt.Errorf("write %q to the store: %w", claimKey, err)
	}
	return nil
}

// checkUnclaimed checks the contents of a table without a claim, which an operator may have deleted. A claim under the wrong name would
// keep the right cluster out.
func (c *claim) checkUnclaimed(ctx context.Context, table storage.Store) error {
	l, err := list(ctx, table)
	if err != nil {
		return err
	}
	for _, node := range slices.Sorted(maps.Keys(l.keys)) {
		switch index, err := readClaim(ctx, partOf(table, node)); {
		case errors.Is(err, storage.ErrDamaged): // the segments name their cluster too
		case err != nil:
			return err
		case index != nil && index.Cluster != c.Cluster:
			return c.otherCluster(index)
		}
	}
	return nil
}

// survey asserts the claim, and returns a listing of the table that is not cut short. The argument replacesKeys is as for assert.
func (c *claim) survey(ctx context.Context, table storage.Store, replacesKeys bool) (listing, error) {
	for range 2 { // a failover can lose the claim between the two calls
		if err := c.assert(ctx, table, replacesKeys); err != nil {
			return listing{}, err
		}
		if l, err := list(ctx, table); err != nil || l.hasClaim {
			return l, err
		}
	}
	return listing{}, fmt.Errorf("the store has the key %q, but does not list it under the prefix %q: %w, however many pages that takes",
		claimKey, rootPrefix, infodb.ErrUnlisted)
}

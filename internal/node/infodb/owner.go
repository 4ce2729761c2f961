package infodb

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// ErrOtherStore reports that the store belongs to another node or cluster, or has an unknown format. Package gossip
// exports it under the same name.
var ErrOtherStore = errors.New("gossip: incompatible store")

// orShare ends the advice for a store that two nodes use.
const orShare = ", or set SharedStore on all nodes and give them an empty one"

// Owner identifies the node whose entries a store holds. A zero field means that the value is unknown.
type Owner struct {
	Node    uint64 `json:"node"`
	Name    string `json:"name,omitempty"`
	Cluster string `json:"cluster,omitempty"`
}

// describe formats the node's ID and name for an error message.
func (o Owner) describe() string {
	if o.Name == "" {
		return fmt.Sprintf("node %d", o.Node)
	}
	return fmt.Sprintf("node %d %q", o.Node, o.Name)
}

// check returns an error that wraps ErrOtherStore if o, the owner recorded in the store, conflicts with owner, the
// node that is running.
func (o Owner) check(owner Owner) error {
	const otherwise = ". If that node is still in use, give each node its own store"
	switch {
	case o.Node != 0 && owner.Node != 0 && o.Node != owner.Node:
		return fmt.Errorf("%w: it belongs to %s, but this is %s. To use its entries, start with that ID or name, or set KeepNodeID%s",
			ErrOtherStore, o.describe(), owner.describe(), otherwise+orShare)
	case o.Cluster != "" && owner.Cluster != "" && o.Cluster != owner.Cluster:
		return fmt.Errorf("%w: it belongs to cluster %q, but this node is in cluster %q. To use its entries, start with that ClusterID%s",
			ErrOtherStore, o.Cluster, owner.Cluster, otherwise)
	}
	return nil
}

// Previous returns the writer of the newest entries that Load has found. ok is false if no node had persisted any.
func (db *DB) Previous() (owner Owner, ok bool) { return db.previous, db.hasPrevious }

// CheckCluster returns an error that wraps ErrOtherStore if Load found the entries of a different cluster.
func (db *DB) CheckCluster(cluster string) error { return db.previous.check(Owner{Cluster: cluster}) }

// SetNodeID tells the DB the ID with which the node begins its run. It must be called between Load and the first Refresh.
func (db *DB) SetNodeID(node uint64) { db.origin = cmp.Or(db.origin, node) }

// ownerIn returns the owner to record in a segment. Its cluster is the one that the store was written for, if any. If this node has
// joined a different cluster, the next start must detect the mismatch too.
func (db *DB) ownerIn(cluster string) Owner {
	return Owner{db.owner.Node, db.owner.Name, cmp.Or(db.previous.Cluster, cluster)}
}

// findForeign returns the runs among segments, which are sorted by oldestFirst, that are another node's, each with the reason.
//
// A run belongs to the node of the runs that have continued it, because a node may change its settings between two starts.
//
// A node that keeps its ID in the store records none in its segments, and may have another name at each start. Its segments have the
// same origin instead. Two nodes have different origins only if neither has found anything of the other at its start.
func (db *DB) findForeign(segments []*segment, owner Owner) map[string]error {
	own := header{Owner: owner, Origin: db.origin, Born: db.born}
	if db.last.run == "" { // a start continues the latest run under its name, or else the latest run
		for _, s := range segments {
			if s.check(owner) == nil && (s.Name == owner.Name || own.Version == 0 || own.Name != owner.Name) {
				own = s.header
			}
		}
	}
	// A store that has denied the node access may have answered that it is empty. Segments that are clearly older than that start are
	// then the node's own.
	const maxSkew = time.Minute
	wasHidden := make(map[uint64]bool) // by origin
	for _, s := range segments {
		if own.Born-int64(s.Seq) > int64(maxSkew) {
			wasHidden[s.Origin] = true
		}
	}
	foreign := make(map[string]error)
	inherited := make(map[string]error) // the verdicts of the later runs that have seen or replaced each run; nil prevails
	for _, s := range slices.Backward(segments) {
		err := s.check(owner)
		isKin := s.Origin == 0 || own.Origin == 0 || s.Origin == own.Origin || wasHidden[s.Origin] || db.seen[s.run] != nil
		if err == nil && !isKin && (s.Node == 0 || s.Node != own.Node) && s.Name != own.Name && s.Name != owner.Name {
			err = fmt.Errorf("%w: it has entries of the node named %q, but this one is named %q; give each node its own store%s",
				ErrOtherStore, s.Name, owner.Name, orShare)
		}
		if err != nil {
			err = readError(s.key(), err)
		}
		if verdict, ok := inherited[s.run]; ok {
			err = verdict
		}
		if err = cmp.Or(foreign[s.run], err); err != nil {
			foreign[s.run] = err
		}
		for run := range union(s.Seen, s.Replaced) {
			if _, ok := inherited[run]; run != s.run && (!ok || err == nil) {
				inherited[run] = err
			}
		}
	}
	return foreign
}

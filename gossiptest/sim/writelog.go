package sim

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/tracehash"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// writeLog records every write in a Swarm and tracks how it propagates. It assigns each key a small integer index.
type writeLog struct {
	keys   map[string]int32
	names  []string  // key names, by key index
	latest []*Update // latest write, by key index
	count  int       // number of writes

	values  []string      // value of the latest write, by key index
	writers [][]runWrites // writes by node, grouped by incarnation

	// past indexes the writes of each node's incarnations other than the latest. Searching them in turn would make a
	// simulation quadratic in the number of restarts.
	past map[writeID]*written
}

// A writeID identifies a write by the fields that its copies carry.
type writeID struct {
	node, seq uint64
	stamp     wire.Stamp
	key       string
}

// runWrites holds the writes of one incarnation of a node, in sequence order.
type runWrites []written

type written struct {
	stamp wire.Stamp // with the key, distinguishes writes of different incarnations that have the same Seq
	key   int32
	*Update
}

// Update describes a write and how far it has propagated.
type Update struct {
	N       int           // ID of the write within the Swarm, starting at 1
	Key     string        // the key that was written
	Node    int           // the writer
	Seq     uint64        // sequence number within the writer's incarnation, starting at 1
	At      time.Duration // virtual time of the write
	Deleted bool          // whether the write was a deletion
	Copies  int           // number of copies received by nodes, including duplicates
	Nodes   int           // number of other nodes that have received the write
	Hops    int           // maximum number of links that the write traveled over to reach a node
	Last    time.Duration // virtual time at which the write last reached a new node
	Total   time.Duration // sum of the delivery delays to all nodes reached
}

// Learned reports that a node has received a write for the first time. See [Options.OnLearn].
type Learned struct {
	Node    int           // the receiving node
	N       int           // ID of the write; see [Update.N]
	Key     string        // the key that was written
	From    int           // the writer
	Seq     uint64        // sequence number within the writer's incarnation, starting at 1
	Hops    int           // number of links that the write traveled over
	Written time.Duration // virtual time of the write
	At      time.Duration // virtual time at which Node received the write
	Deleted bool          // whether the write was a deletion
}

func newWriteLog(nodes int) writeLog {
	return writeLog{keys: make(map[string]int32, nodes), writers: make([][]runWrites, nodes), past: map[writeID]*written{}}
}

func (k *writeLog) key(name string) int32 {
	i, ok := k.keys[name]
	if !ok {
		i = int32(len(k.names))
		k.keys[name] = i
		k.names, k.latest = append(k.names, name), append(k.latest, nil)
		k.values = append(k.values, "")
	}
	return i
}

// find returns the write that created b, or nil if the write is unknown.
func (k *writeLog) find(b *wire.Body) *written {
	if b.Node == 0 || b.Node > uint64(len(k.writers)) {
		return nil
	}
	if runs := k.writers[b.Node-1]; len(runs) > 0 {
		latest := runs[len(runs)-1]
		i, ok := slices.BinarySearchFunc(latest, b.Seq, func(w written, seq uint64) int { return cmp.Compare(w.Seq, seq) })
		if ok && latest[i].stamp == b.Stamp && latest[i].Key == b.Key() {
			return &latest[i]
		}
	}
	return k.past[writeID{b.Node, b.Seq, b.Stamp, b.Key()}]
}

func (k *writeLog) countCopies(f *wire.Frame) {
	for i := range f.Infos {
		if w := k.find(&f.Infos[i].Body); w != nil {
			w.Copies++
		}
	}
}

// shareValues saves memory by replacing each value in a received frame with the writer's own identical copy, so
// that all nodes share a large value. It does so only for the latest write to each key.
func (k *writeLog) shareValues(f *wire.Frame) {
	if len(f.Infos) == 0 {
		return
	}
	for i := range f.Infos {
		body := &f.Infos[i].Body
		if w := k.find(body); w != nil {
			if value := k.values[w.key]; value == body.Value() {
				body.Set(body.Key(), value, body.Checksum())
			}
		}
	}
}

func (s *Swarm) recordChange(n *node, c *core.Change) {
	if c.Kind == core.AddedDead {
		return // the entry was not live when added; only Swarm.observe reports such a change
	}
	r := c.Record
	body := n.disk.original(r).Body()
	w := s.writeLog.find(&body)
	if w == nil && n.isWriter(r) {
		w = s.recordWrite(n, r)
	}
	var key int32
	var u *Update
	if w != nil {
		key, u = w.key, w.Update
	} else {
		key = s.writeLog.key(r.Key())
	}
	s.reportChange(n, c)
	if c.Kind == core.Expired {
		s.logInfo(InfoExpired, n, u, r)
	}
	if r.State == wire.Live {
		n.setLive(key, r)
	} else {
		n.setLive(key, nil)
	}
	if w == nil || w.Node == int(n.id) || r.IsStored() || c.Kind == core.Moved || c.Kind == core.Expired {
		return
	}
	w.Nodes++
	w.Hops = max(w.Hops, int(r.Hops))
	w.Last = s.Now()
	w.Total += s.Now() - w.At
	s.stats.Hops = max(s.stats.Hops, int(r.Hops))
	s.logInfo(InfoLearned, n, w.Update, r)
	if s.opts.OnLearn != nil {
		s.learned = append(s.learned, Learned{
			Node: int(n.id), N: w.N, Key: w.Key, From: w.Node, Seq: w.Seq, Hops: int(r.Hops), Written: w.At, At: s.Now(), Deleted: w.Deleted,
		})
	}
}

// isWriter reports whether the node's current incarnation wrote r. Republishing an entry restored from disk counts
// as writing it.
func (n *node) isWriter(r *core.Record) bool {
	return r.Node == uint64(n.id)+1 && (r.From == 0 || r.From == core.FromBase)
}

func (s *Swarm) recordWrite(n *node, r *core.Record) *written {
	k := &s.writeLog
	key := k.key(r.Key())
	k.count++
	u := &Update{N: k.count, Key: k.names[key], Node: int(n.id), Seq: r.Seq,
		At: s.Now(), Last: s.Now(), Deleted: r.State == wire.Tombstone}
	k.latest[key] = u
	s.logInfo(InfoWritten, n, u, r)
	k.values[key] = r.Value()
	runs := k.writers[n.id]
	last := len(runs) - 1
	if last < 0 || runs[last][len(runs[last])-1].Seq >= r.Seq {
		if last >= 0 {
			for i, w := range runs[last] {
				k.past[writeID{uint64(n.id) + 1, w.Seq, w.stamp, w.Key}] = &runs[last][i]
			}
		}
		runs = append(runs, nil)
		last++
	}
	runs[last] = append(runs[last], written{stamp: r.Stamp(), key: key, Update: u})
	k.writers[n.id] = runs
	return &runs[last][len(runs[last])-1]
}

// setLive sets the node's live entry for the given key index. A nil r removes the entry.
func (n *node) setLive(key int32, r *core.Record) {
	if old := n.get(key); old != nil {
		n.liveCount--
		n.liveSum -= tracehash.Identity(old)
	}
	if r != nil {
		n.liveCount++
		n.liveSum += tracehash.Identity(r)
	}
	i := int(key) - len(n.placed)
	if i < 0 {
		if n.placedChanges == nil {
			n.placedChanges = map[int32]*core.Record{}
		}
		n.placedChanges[key] = r
		return
	}
	for i >= len(n.live) {
		n.live = append(n.live, nil)
	}
	n.live[i] = r
}

func (n *node) get(key int32) *core.Record {
	if i := int(key) - len(n.placed); i >= 0 {
		if i >= len(n.live) {
			return nil
		}
		return n.live[i]
	}
	if r, ok := n.placedChanges[key]; ok {
		return r
	}
	return n.placed[key]
}

// Add writes an entry at the node. The entry expires after ttl, or never if ttl is zero. Add returns an error,
// which includes the seed, if the node is not running or rejects the entry. If the simulation has already failed,
// Add writes nothing and returns [Swarm.Err].
func (s *Swarm) Add(node int, key string, value []byte, ttl time.Duration) error {
	return s.write(node, "add", core.Command{Op: core.OpAdd, Key: key, Value: string(value), TTL: int64(ttl)})
}

// AddAt is like [Swarm.Add], but backdates the entry by age and counts ttl from that earlier time. It writes
// nothing if the node already has the same entry, or a newer entry or tombstone. It returns the same errors as Add.
func (s *Swarm) AddAt(node int, key string, value []byte, age, ttl time.Duration) error {
	return s.write(node, "add", core.Command{
		Op: core.OpAdd, Key: key, Value: string(value), TTL: int64(ttl), Stamp: wire.Stamp{Wall: epoch + int64(s.Now()-age)},
	})
}

// Delete deletes the entry for key at the node. It returns the same errors as [Swarm.Add].
func (s *Swarm) Delete(node int, key string) error {
	return s.write(node, "delete", core.Command{Op: core.OpDelete, Key: key})
}

func (s *Swarm) write(node int, what string, c core.Command) error {
	if s.err != nil {
		return s.err
	}
	err := s.command(&s.nodes[node], c)
	if err != nil {
		return fmt.Errorf("sim: seed %d, at %v: %s %q at n%d: %w", s.opts.Seed, s.Now(), what, c.Key, node, err)
	}
	return s.err
}

// Get returns the node's value for key and reports whether there is one. The caller owns the returned slice.
func (s *Swarm) Get(node int, key string) ([]byte, bool) {
	if i, ok := s.writeLog.keys[key]; ok {
		if r := s.nodes[node].get(i); r != nil {
			return []byte(r.Value()), true
		}
	}
	return nil, false
}

// Keys returns the sorted keys of the node's live entries.
func (s *Swarm) Keys(node int) []string {
	n := &s.nodes[node]
	keys := make([]string, 0, n.liveCount)
	for i, name := range s.writeLog.names {
		if n.get(int32(i)) != nil {
			keys = append(keys, name)
		}
	}
	slices.Sort(keys)
	return keys
}

// Count returns the number of live entries at the node.
func (s *Swarm) Count(node int) int { return s.nodes[node].liveCount }

// Update returns how far the latest write to key has propagated. It returns false if the key was never written.
func (s *Swarm) Update(key string) (Update, bool) {
	if i, ok := s.writeLog.keys[key]; ok && s.writeLog.latest[i] != nil {
		return *s.writeLog.latest[i], true
	}
	return Update{}, false
}

// Updates returns how far each write has propagated, ordered by writer and then by time.
func (s *Swarm) Updates() []Update {
	var all []Update
	for _, runs := range s.writeLog.writers {
		for _, r := range runs {
			for i := range r {
				all = append(all, *r[i].Update)
			}
		}
	}
	return all
}

// Converged reports whether all running nodes hold the same live entries. It returns true if fewer than two nodes
// are running. It compares only hashes, so it is cheap to call often.
func (s *Swarm) Converged() bool {
	_, _, differ := s.differing()
	return !differ
}

// differing returns the first running node and the first node whose entries differ from it, if there is one.
func (s *Swarm) differing() (a, b *node, differ bool) {
	for i := range s.nodes {
		switch n := &s.nodes[i]; {
		case !n.running():
		case a == nil:
			a = n
		case n.liveSum != a.liveSum || n.liveCount != a.liveCount:
			return a, n, true
		}
	}
	return nil, nil, false
}

// Diverged describes one difference between two replicas, or returns "" if the nodes have converged. It compares
// the first running node with the first node that differs from it, and reports the smallest key on which they
// disagree.
func (s *Swarm) Diverged() string {
	a, b, differ := s.differing()
	if !differ {
		return ""
	}
	first := int32(math.MaxInt32)
	for i := range int32(len(s.writeLog.names)) {
		ra, rb := a.get(i), b.get(i)
		same := ra == rb || ra != nil && rb != nil && tracehash.Identity(ra) == tracehash.Identity(rb)
		if !same && (first == math.MaxInt32 || s.writeLog.names[i] < s.writeLog.names[first]) {
			first = i
		}
	}
	return fmt.Sprintf("%q is %s at n%d and %s at n%d", s.writeLog.names[first],
		describe(a.get(first)), a.id, describe(b.get(first)), b.id)
}

func describe(r *core.Record) string {
	if r == nil {
		return "missing"
	}
	v := strconv.Quote(r.Value())
	if len(v) > 40 {
		v = fmt.Sprintf("%d bytes", len(r.Value()))
	}
	return fmt.Sprintf("%s (write %d of n%d in the incarnation started at %v, at %v)",
		v, r.Seq, int64(r.Node)-1, time.Duration(int64(r.Incarnation)-epoch), time.Duration(r.Stamp().Wall-epoch))
}

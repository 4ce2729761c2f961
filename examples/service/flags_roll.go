package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// rollPrefix begins the keys of the roll. Do not persist them, or a cluster that starts again waits for its former instances.
const rollPrefix = "flag-roll:"

// absentFor is how long an instance must have failed before a majority removes it. A replacement often has another name, so
// crashes would otherwise add up until no majority is left.
const absentFor = time.Minute

// A roll lists the instances of which a majority must confirm a flag. The member list cannot serve for that: it includes other
// programs, and it forgets failed members, which may be running on the other side of a partition.
//
// Each instance has one entry, without a TTL. The rules keep two sides of a partition from both having a majority:
//
//   - An instance votes only once a majority has its entry, so a side cannot gain a majority by starting instances. That
//     includes an instance that has restarted, because it may have lost flags that it had confirmed.
//   - An instance that drains or leaves is removed, because it is known not to vote anywhere.
//   - An instance that has failed counts against the majority. Only a majority, or an operator, removes it.
//   - An answer counts only if it comes from an instance that has the same roll.
type roll struct {
	instances []instance
	digest    string
}

// An instance is an entry of the roll.
type instance struct {
	ID    gossip.NodeID
	Name  string
	Votes bool
}

func rollKey(id gossip.NodeID) string { return fmt.Sprintf("%s%d", rollPrefix, id) }

// readRoll returns the node's roll, or an error if that may be incomplete, or is missing this run of the node.
func readRoll(node *grapevine.Node) (r roll, err error) {
	if err := node.CheckReady(); err != nil {
		return roll{}, err
	}
	h, listed := sha256.New(), false
	for key, info := range node.Infos(rollPrefix) {
		var in instance
		if json.Unmarshal(info.Value, &in) == nil && key == rollKey(in.ID) {
			r.instances, listed = append(r.instances, in), listed || info.Own
			h.Write(info.Value)
		}
	}
	r.digest = fmt.Sprintf("%x", h.Sum(nil))
	if !listed {
		return roll{}, errors.New("the instance is not on the roll yet")
	}
	return r, nil
}

// checkRoll returns nil if the node's roll has the given digest. A caller that keeps no roll sends "".
func checkRoll(node *grapevine.Node, digest string) error {
	if digest == "" {
		return nil
	}
	r, err := readRoll(node)
	if err == nil && r.digest != digest {
		err = errors.New("the instance has a different roll")
	}
	return err
}

// lists reports whether the member is on the roll.
func (r roll) lists(m grapevine.Member) bool {
	return slices.ContainsFunc(r.instances, func(in instance) bool { return in.ID == m.NodeID })
}

// count returns the number of voters that have answered, and the instances that have not.
func (r roll) count(answered map[grapevine.Member]bool) (votes int, absent []instance) {
	ids := map[gossip.NodeID]bool{}
	for m := range answered {
		ids[m.NodeID] = true
	}
	for _, in := range r.instances {
		if !ids[in.ID] {
			absent = append(absent, in)
		} else if in.Votes {
			votes++
		}
	}
	return votes, absent
}

// hasMajority reports whether the voters that have answered outnumber the instances that have not. An absent instance
// counts even if it is listed without a vote, because it may have been given one since.
func (r roll) hasMajority(answered map[grapevine.Member]bool) bool {
	votes, absent := r.count(answered)
	return votes > len(absent)
}

// explain returns an error that names the instances that have not answered, and says whether the others are a majority.
func (r roll) explain(node *grapevine.Node, answered map[grapevine.Member]bool) (err error) {
	votes, absent := r.count(answered)
	living := node.Members()
	for _, in := range absent {
		why := "has not answered"
		if i := slices.IndexFunc(living, func(m grapevine.Member) bool { return m.NodeID == in.ID }); i < 0 {
			why = "has failed or is cut off"
		} else if living[i].Draining {
			why = "is starting or draining"
		}
		err = errors.Join(err, fmt.Errorf("instance %d %q %s", in.ID, in.Name, why))
	}
	switch {
	case len(absent) > 0 && votes <= len(absent):
		err = errors.Join(err, fmt.Errorf("no majority: %d voted, and %d did not answer", votes, len(absent)))
	case len(r.instances) > 0 && votes == 0:
		err = errors.New("no instance has a vote yet, because the cluster is new or this node has not reached its seeds")
	}
	return err
}

// removeInstance takes an instance off the roll. The error wraps gossip.ErrNotFound if it is not on it. Remove only an instance
// that has stopped: if it is running behind a partition, both sides may then confirm flags.
func removeInstance(ctx context.Context, node *grapevine.Node, id gossip.NodeID) error {
	if _, err := node.GetInfo(rollKey(id)); err != nil {
		return err
	}
	return node.Delete(ctx, rollKey(id), nil)
}

// A rollKeeper applies the rules of the roll on one node.
type rollKeeper struct {
	node   *grapevine.Node
	listed bool        // whether this run has written its entry, and has not resigned since
	met    atomic.Bool // whether this run has known another instance

	absent map[gossip.NodeID]time.Time // since when each instance has not been a live member
}

// keepRoll keeps the node on the roll until the node stops. While the node has a vote, keepRoll calls reachMajority every
// second, which must return nil only if a majority has agreed with the given roll.
func keepRoll(node *grapevine.Node, reachMajority func(context.Context, roll) error) {
	k := &rollKeeper{node: node}
	go k.removeLeavers()
	for failures := 0; ; {
		ctx, cancel := context.WithTimeout(context.Background(), freshFor)
		err := k.step(ctx, reachMajority)
		cancel()
		delay := time.Second
		switch {
		case err == nil:
			failures = 0
		case errors.Is(err, gossip.ErrNotReady):
			delay = retryDelay
		default:
			failures++
			if delay = min(delay, time.Duration(failures)*retryDelay); failures%60 == 20 { // about once a minute
				slog.Warn("flags cannot be confirmed", "err", err)
			}
		}
		select {
		case <-node.Done():
			return
		case <-time.After(delay):
		}
	}
}

// removeLeavers removes the instances that leave the cluster, until the node stops. A member that has failed, or that was
// passed to Forget, is not reported as left.
func (k *rollKeeper) removeLeavers() {
	for e := range k.node.WatchMembers(context.Background()) {
		if e.Kind == members.Left && removeInstance(context.Background(), k.node, e.Member.NodeID) == nil {
			k.met.Store(true)
		}
	}
}

// step brings the node's entry up to date, and removes at most one instance that is gone.
func (k *rollKeeper) step(ctx context.Context, reachMajority func(context.Context, roll) error) error {
	node := k.node
	if err := node.CheckReady(); err != nil {
		if k.listed { // A draining node is not asked, so it must not count as absent.
			k.listed = node.Delete(ctx, rollKey(node.GetNodeID()), nil) != nil
		}
		return err
	}
	r, err := readRoll(node)
	if err != nil {
		if err := k.put(ctx, false); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(r.instances, func(in instance) bool { return in.ID == node.GetNodeID() && in.Votes }) {
		if err := k.join(ctx); err != nil {
			return err
		}
		if r, err = readRoll(node); err != nil {
			return err
		}
	}
	if err := reachMajority(ctx, r); err != nil {
		return err
	}
	k.noteAbsent(r)
	for _, in := range r.instances {
		_, err := node.GetNodeDescriptor(in.ID) // Forget deletes it.
		if since, ok := k.absent[in.ID]; ok && time.Since(since) >= absentFor || errors.Is(err, gossip.ErrNotFound) {
			return removeInstance(ctx, node, in.ID) // One at a time, so that the majorities before and after overlap.
		}
	}
	return nil
}

// noteAbsent updates k.absent.
func (k *rollKeeper) noteAbsent(r roll) {
	absent := map[gossip.NodeID]time.Time{}
	for _, in := range r.instances {
		absent[in.ID] = cmp.Or(k.absent[in.ID], time.Now())
	}
	for _, m := range k.node.Members() {
		delete(absent, m.NodeID)
	}
	k.absent = absent
}

// join gives the node a vote if a majority confirms its entry. If no instance has a vote, as in a new cluster, every instance must
// confirm instead. A node that has started alone, although its seeds list others, is not a new cluster.
func (k *rollKeeper) join(ctx context.Context) error {
	key := rollKey(k.node.GetNodeID())
	revision, err := k.node.Revision(ctx, key)
	if err != nil {
		return err
	}
	r, confirmed, err := askAll(ctx, k.node, key, revision)
	if len(r.instances) > 1 {
		k.met.Store(true)
	}
	_, absent := r.count(confirmed)
	if err == nil && (r.hasMajority(confirmed) || len(absent) == 0 && (k.met.Load() || !k.node.Status().Partitioned)) {
		return k.put(ctx, true)
	}
	return errors.Join(err, r.explain(k.node, confirmed))
}

// put writes the node's entry.
func (k *rollKeeper) put(ctx context.Context, votes bool) error {
	id := k.node.GetNodeID()
	value, err := json.Marshal(instance{ID: id, Name: k.node.NodeName(id), Votes: votes})
	if err != nil {
		return err
	}
	k.listed = true
	return k.node.Put(ctx, rollKey(id), value, nil)
}

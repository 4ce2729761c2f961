package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/rollcall"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A key whose timestamp is in the future rejects every correct version until that time. An ordinary write does not help,
// because it must take a still later timestamp in order to win. A write with a lower timestamp can replace only a tombstone,
// so a repair deletes the key, and then overrides that deletion.
//
// A link sends only the latest record of a key. A member that is missing the tombstone when it is overridden therefore keeps the
// old value, and spreads it again. So a repair makes three roll calls: a trial, one for the tombstone, and one for the value.

// failedPings is for how many ping intervals a repair waits for a member that has failed during the call, and may only be
// paused.
const failedPings = 30

// maxRepairWrites bounds how often a repair writes the value, because each concurrent repair can delete the key once more.
const maxRepairWrites = 16

// A repairState says what a repair has done to its key. Every error of a repair ends with one.
type repairState string

const (
	keyUnchanged repairState = "the key is unchanged"
	keyDeleted   repairState = "the key is deleted until the repair is repeated"
	keyRepaired  repairState = "the key is repaired on this node, but that is not confirmed"
	keyOvertaken repairState = "the key has that write's value"
)

var (
	errRepairOvertaken = errors.New("another write, or a node that has returned, gave the key a timestamp in the future " +
		"during the repair; stop any such writer, and try again")
	errRepairEvicted = fmt.Errorf("%w: the tombstone was evicted before all members had it; raise Limits.Tombstones", ErrLimit)

	// The stores of the nodes that are gone have no part in a roll call, and would bring the timestamp back.
	errRepairShared = fmt.Errorf("%w: a timestamp in the future cannot be repaired while a member has SharedStore; "+
		"write the key without a Version until that time, or export the entries, correct the version, and import them into a new "+
		"cluster with an empty store", ErrConfig)
)

// A repair is a call of Put with WriteOptions.Repair. Only the caller's goroutine may use it.
type repair struct {
	g     *Gossip
	key   string
	val   []byte
	opts  *WriteOptions
	began int64 // in monotonic time
	state repairState
}

// repair performs a Put with WriteOptions.Repair.
func (g *Gossip) repair(ctx context.Context, key string, val []byte, opts *WriteOptions) error {
	if opts.Version.IsZero() || opts.NoWait {
		return fmt.Errorf("%w: Repair requires a Version, and cannot be combined with NoWait", ErrConfig)
	}
	r := repair{g: g, key: key, val: val, opts: opts, began: g.now().Mono, state: keyUnchanged}
	if err := r.run(ctx); err != nil {
		return fmt.Errorf("%w; %s", err, r.state)
	}
	return nil
}

func (r *repair) run(ctx context.Context) error {
	g := r.g
	if err := cmp.Or(g.checkInfo(r.key, len(r.val)), g.checkReserved(newWrite(r.key, nil, 0))); err != nil {
		return err
	}
	if !isClosed(g.caughtUp) && (g.GetNodeID() != 0 || g.cfg.KeepNodeID) { // a write would not be compared with the cluster's record
		if _, err := r.call(ctx, trial); err != nil {
			return err
		}
	}

	var deletion *core.Record // the latest tombstone that all members have
	for range maxRepairWrites {
		// The first write also checks the arguments, so that an invalid call deletes nothing.
		blockedBy, err := r.write(ctx, deletion)
		if err != nil {
			return err
		}
		if blockedBy == nil {
			// Only now does this node know the writes that other members had made, which may block the value after all.
			c, err := r.call(ctx, forValue)
			if err != nil || !c.isBlocked {
				return err
			}
			blockedBy = c.after
			if deletion == nil {
				r.state = keyUnchanged
			}
		}

		switch {
		case deletion == nil:
			deletion, err = r.delete(ctx)
		case blockedBy.State == wire.Live:
			r.state = keyOvertaken
			err = errRepairOvertaken
		default: // another repair has deleted the key, and possibly a value that this one has not seen
			r.state = keyDeleted
			deletion, err = r.awaitDeletion(ctx)
		}
		if err != nil {
			return err
		}
	}
	return errRepairOvertaken
}

// write writes the value, overriding the given tombstone if that is not nil. If the write has no effect because of a timestamp in
// the future, it returns the record that has it.
func (r *repair) write(ctx context.Context, deletion *core.Record) (blockedBy *core.Record, err error) {
	c := newPut(r.key, r.val, r.opts)
	step := &repairStep{overrides: deletion}
	c.repair = step
	err = r.g.acknowledge(ctx, c, r.opts)
	if !step.isProcessed {
		return nil, err
	}
	if step.blockedBy == nil {
		r.state = keyRepaired
	}
	return step.blockedBy, err
}

// delete deletes the key if the repair can finish in time, and returns the tombstone once all members have it. It returns nil if
// the key has lost its timestamp in the future by then, as it does if another repair finishes first.
func (r *repair) delete(ctx context.Context) (*core.Record, error) {
	if r.g.hasSharingMember() {
		return nil, errRepairShared
	}
	if err := r.checkTime(ctx); err != nil {
		return nil, err
	}
	c := newDeletion(r.key)
	step := new(repairStep)
	c.repair = step
	if err := r.g.acknowledge(ctx, c, new(WriteOptions)); err != nil || step.isSkipped {
		return nil, err
	}
	r.state = keyDeleted
	return r.awaitDeletion(ctx)
}

// hasSharingMember reports whether this node or another member, which may have failed, sets Config.SharedStore.
func (g *Gossip) hasSharingMember() bool {
	for key := range g.Infos(KeyNodeIDPrefix + separator) {
		if id, ok := descriptorNode(key); ok && wire.Caps(g.liveness.Descriptor(uint64(id)).GetCapabilities()).Has(wire.CapShared) {
			return true
		}
	}
	return g.cfg.SharedStore
}

// checkTime makes trials until one shows that the rest of the repair fits before the deadline of ctx and the end of the value's
// TTL. A slow trial is repeated, because it may have waited for a member that has recovered since.
func (r *repair) checkTime(ctx context.Context) error {
	g := r.g
	for {
		c, err := r.call(ctx, trial)
		if err != nil {
			return err
		}

		// Two roll calls remain, and each may have to wait for one that is in progress.
		took := time.Duration(c.Took)
		least := g.cfg.Timers.Ping / 10
		need := least + 4*took

		if err := g.checkAge(r.opts.Version.Add(-need), r.opts.TTL); err != nil {
			return fmt.Errorf("%w: the value would expire during the repair, which needs about %v", ErrExpired, need.Round(time.Millisecond))
		}

		deadline := hook.Of(g).Deadline(ctx)
		switch left := deadline.Left; {
		case !deadline.IsSet || left >= need:
			return nil
		case left < least+took && len(c.Awaited) > 0:
			return fmt.Errorf("%w: the repair needs about %v, and the slowest to confirm was %s",
				context.DeadlineExceeded, need.Round(time.Millisecond), g.listMembers(c.Awaited))
		case left < least+took:
			return fmt.Errorf("%w: the repair needs about %v", context.DeadlineExceeded, need.Round(time.Millisecond))
		}
	}
}

// awaitDeletion waits until all members have the current record of the key, and returns that record. It is normally a tombstone.
func (r *repair) awaitDeletion(ctx context.Context) (*core.Record, error) {
	c, err := r.call(ctx, forDeletion)
	switch {
	case err != nil:
		return nil, err
	case c.before == nil || c.after == nil:
		return nil, errRepairEvicted
	}
	return c.before, nil
}

// A callPurpose says what a roll call of a repair is about.
type callPurpose int

const (
	trial       callPurpose = iota // the writes that this node has made so far
	forDeletion                    // the current record of the key, which no member may miss
	forValue                       // the current record of the key, which a failed member can get when it returns
)

// A repairCall is the outcome of a roll call. The loop fills it in, and the caller of the repair reads it once the roll call
// has ended.
type repairCall struct {
	rollcall.Result
	before, after *core.Record // the record of the key at the start and at the end, or nil
	isBlocked     bool         // whether the timestamp of after is in the future, and beats the version
}

// call makes a roll call. It does not wait for members that had failed before the repair began.
func (r *repair) call(ctx context.Context, purpose callPurpose) (*repairCall, error) {
	g := r.g
	for {
		c, err := r.callOnce(ctx, purpose)
		if err != nil || purpose == forValue {
			return c, err
		}

		var failed []uint64
		last := r.began
		for _, m := range c.Failed {
			if m.FailsAt > r.began {
				failed = append(failed, m.ID)
				last = max(last, m.FailsAt)
			}
		}
		if len(failed) == 0 {
			return c, nil
		}

		if time.Duration(g.now().Mono-last) >= failedPings*g.cfg.Timers.Ping {
			return nil, fmt.Errorf("%w: %s failed during the repair", ErrTooFewPeers, g.listMembers(failed))
		}
		if err := g.pause(ctx, g.cfg.Timers.Ping); err != nil {
			return nil, fmt.Errorf("wait for %s, which failed during the repair: %w", g.listMembers(failed), err)
		}
	}
}

func (r *repair) callOnce(ctx context.Context, purpose callPurpose) (*repairCall, error) {
	g := r.g
	c := new(repairCall)
	done := make(chan struct{})
	if err := g.waitUntil(ctx, g.restored, "the node has started"); err != nil {
		return nil, err
	}

	_, hasDeadline := ctx.Deadline()
	q := &rollcall.Request{IsTrial: purpose == trial, HasDeadline: hasDeadline}
	key := r.key
	version := r.opts.Version.UnixNano()

	request := func(l *loop) {
		c.before = l.core.Record(key)
		if purpose != trial && c.before != nil && !c.before.IsStored() {
			q.Holds = wire.Mark{NodeID: c.before.Node, Incarnation: c.before.Incarnation, Seq: c.before.Seq}
		}
		q.Done = func(result rollcall.Result) {
			c.Result = result
			c.after = l.core.Record(key)
			c.isBlocked = l.core.IsAhead(c.after) && c.after.Stamp().Wall > version
			close(done)
		}
		l.rollCalls.Call(q)
	}

	g.post("roll call", key, string(r.val), func() { g.inbox.put(message{kind: inQuery, body: request}) })
	err := g.waitUntil(ctx, done, "all members confirm")
	var awaited []uint64
	switch {
	case err != nil:
		awaited = q.Abandon()
	case c.TimedOut:
		awaited = c.Awaited
		err = fmt.Errorf("%w: not all members confirmed within %v", ErrTooFewPeers, rollcall.PatiencePings*g.cfg.Timers.Ping)
	}

	switch {
	case err == nil:
		return c, nil
	case !isClosed(g.caughtUp):
		return nil, fmt.Errorf("%w (this node has not caught up with its cluster)", err)
	case len(awaited) > 0:
		return nil, fmt.Errorf("%w (waiting for %s)", err, g.listMembers(awaited))
	}
	return nil, err
}

// listMembers names the first few of the given members, for an error.
func (g *Gossip) listMembers(ids []uint64) string {
	var names []string
	for _, id := range ids[:min(len(ids), maxLoggedNodes)] {
		names = append(names, Peer{NodeID: NodeID(id), Name: g.NodeName(NodeID(id))}.String())
	}
	if more := len(ids) - len(names); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), more)
	}
	return strings.Join(names, ", ")
}

// A repairStep is the part of a write or deletion that is specific to a repair.
type repairStep struct {
	overrides *core.Record // for a write, the tombstone that all members have, or nil

	// The loop sets these fields, and the caller may read them if isProcessed is set.
	isSkipped bool         // whether the deletion was not made
	blockedBy *core.Record // the record from the future that kept the write from taking effect, or nil

	isProcessed bool // set by the caller when the loop has replied without an error
}

// awaitRepairStep waits for the reply to the queued command c even if ctx is done, so that the repair knows the state of its key.
func (g *Gossip) awaitRepairStep(ctx context.Context, c *command) error {
	err := g.awaitReply(context.WithoutCancel(ctx), c).err
	c.repair.isProcessed = err == nil
	return err
}

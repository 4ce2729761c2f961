package sim

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/sim/tracehash"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// node is a simulated node. A crash discards its core and its in-memory entries; see halt.
type node struct {
	core      machine   // the protocol state machine, or nil if the node is down
	inspected inspector // the core, if it supports inspection
	id        int32

	fragments map[simnet.ID]wire.Assembler // the links on which a fragmented frame is incomplete
	timed     map[core.DialID]bool         // the pending dials that have a timeout of their own, and whether it has passed
	late      map[simnet.ID]bool           // the closing links of dials that succeeded after their timeout; the core never sees them

	commands uint64            // number of commands issued, used to match replies
	stored   uint64            // persisted incarnation number; 0 means the store is empty and disk is ignored
	disk     disk              // entries persisted when the node last stopped
	savedAt  int64             // monotonic time at which disk was saved
	seeds    []int             // what the resolver returns; nil means the first Options.Seeds nodes
	trace    uint64            // running hash of the core's inputs and outputs
	reported map[uint64]uint64 // last sequence number reported to observers, per incarnation

	// The following fields mirror the node's live entries, indexed by writeLog key index. placed holds the initial
	// entries that Swarm.Place created. They have the lowest indexes, and all nodes share the slice to save memory.
	placed        []*core.Record
	placedChanges map[int32]*core.Record // this node's changes to the shared slice above; nil means removed
	live          []*core.Record         // entries of all other keys, at key index minus len(placed)
	liveCount     int                    // number of live entries
	liveSum       uint64                 // sum of the hashes of the live entries
}

// decode decodes a frame that has arrived on link l, reassembling fragments as a real node does.
func (n *node) decode(l simnet.ID, raw []byte) (*wire.Frame, error) {
	f, a := new(wire.Frame), n.fragments[l]
	err := a.Decode(f, raw, limits())
	switch {
	case f.Reassembled:
		delete(n.fragments, l)
	case f.Fragment != nil && n.fragments == nil:
		n.fragments = map[simnet.ID]wire.Assembler{l: a}
	case f.Fragment != nil:
		n.fragments[l] = a
	}
	return f, err
}

func (n *node) running() bool { return n.core != nil }

func address(i int) wire.Addr { return wire.Addr{Network: "sim", Address: "n" + strconv.Itoa(i)} }

func (s *Swarm) nodeAt(a wire.Addr) (int32, bool) {
	if a.Network != "sim" || len(a.Address) < 2 {
		return 0, false
	}
	i, err := strconv.Atoi(a.Address[1:])
	if err != nil || i < 0 || i >= len(s.nodes) || a != address(i) {
		return 0, false
	}
	return int32(i), true
}

// Start starts the given nodes immediately, in order. It skips nodes that are already running.
func (s *Swarm) Start(nodes ...int) {
	for _, i := range nodes {
		if n := &s.nodes[i]; !n.running() {
			s.boot(n)
		}
	}
}

// StartAll schedules every node to start at a random time between now and now+within.
func (s *Swarm) StartAll(within time.Duration) { s.net.StartAll(within) }

// Running reports whether the node has been started and has not since crashed or been silenced.
func (s *Swarm) Running(node int) bool { return s.nodes[node].running() }

// boot starts a stopped node from its persisted incarnation number and entries.
func (s *Swarm) boot(n *node) {
	s.net.Boot(int(n.id))
	cfg := s.opts.config(int(n.id), s.net.Boots(int(n.id)))
	if n.stored == 0 {
		n.disk = nil
	}
	cfg.Stored = n.disk.read(cfg.Instance, s.net.Mono(int(n.id))-n.savedAt)
	n.core = s.newCore(cfg)
	n.inspected, _ = n.core.(inspector)
	s.logUpDown(n, NodeUp, "")
	s.step(n, core.Input{Kind: core.InStart, Incarnation: n.stored})
	err := s.command(n, core.Command{
		Op: core.OpDescriptor, Node: uint64(n.id) + 1, Key: descriptorKey(int(n.id)), Value: s.descriptor(int(n.id)),
		TTL: int64(s.opts.DescriptorTTL),
	})
	if err != nil {
		s.fail(fmt.Errorf("start n%d: %w", n.id, err))
	}
}

func descriptorKey(i int) string { return syskeys.Descriptor(uint64(i) + 1) }

func (s *Swarm) halt(n *node) {
	if s.opts.KeepInfos && n.inspected != nil {
		n.save(s.net.Mono(int(n.id)))
	}
	n.core, n.inspected, n.reported, n.fragments, n.timed, n.late = nil, nil, nil, nil, nil, nil
	n.placed, n.placedChanges, n.live, n.liveCount, n.liveSum = nil, nil, nil, 0, 0
}

func (s *Swarm) command(n *node, c core.Command) error {
	if !n.running() {
		return fmt.Errorf("n%d is not running", n.id)
	}
	n.commands++
	c.N = n.commands
	out := s.step(n, core.Input{Kind: core.InCommand, Command: &c})
	for _, r := range out.Replies {
		if r.N == c.N && r.Err != core.OK {
			return errors.New(r.Err.Text())
		}
	}
	return nil
}

// step passes an input to the node's core and executes the resulting outputs. The returned outputs are valid until
// the node's next step.
func (s *Swarm) step(n *node, in core.Input) *core.Outputs { return s.stepRaw(n, in, nil) }

// stepRaw is like step, but also takes the encoded frame of the input, for the trace hash.
func (s *Swarm) stepRaw(n *node, in core.Input, raw []byte) *core.Outputs {
	now := s.clock(n)
	in.Waited = int64(s.net.Waited())
	if s.opts.Batch > 0 {
		in.More = s.net.More(int(n.id), func() { s.step(n, core.Input{Kind: core.InDeadline}) })
	}
	out := n.core.Step(now, in)
	n.trace = tracehash.Step(n.trace, int(n.id), epoch, now, &in, raw, out)
	s.stats.Steps++
	if out.Persist != 0 {
		n.stored = out.Persist
		incarnation := out.Persist
		s.net.Task(0, simnet.Stored, int(n.id), incarnation, func() {
			s.step(n, core.Input{Kind: core.InPersisted, Incarnation: incarnation})
		})
	}
	s.logRemarks(n, out.Events)
	// Record the changes before sending, so that the writes in an outgoing frame are already in the write log.
	for i := range out.Changes {
		s.recordChange(n, &out.Changes[i])
	}
	for i := range out.Sends {
		s.net.Send(int(n.id), simnet.ID(out.Sends[i].Link), out.Sends[i].Frame)
	}
	for _, d := range out.Dials {
		s.dial(n, d)
	}
	for i := range out.Closes {
		s.net.Close(int(n.id), simnet.ID(out.Closes[i].Link))
	}
	if out.Resolve {
		s.net.Task(0, simnet.Resolved, int(n.id), 0, func() {
			s.step(n, core.Input{Kind: core.InResolved, Addrs: s.addresses(int(n.id))})
		})
	}
	if !in.More {
		s.net.SetDeadline(int(n.id), out.Next)
	}
	s.observe(n, &in, out)
	if out.Fatal != 0 {
		s.fail(fmt.Errorf("n%d stopped with a fatal error: refusal code %d", n.id, out.Fatal))
	}
	return out
}

// clock returns the current time on the node's clocks.
func (s *Swarm) clock(n *node) core.Now {
	mono := s.net.Mono(int(n.id))
	return core.Now{Mono: mono, Wall: epoch + mono + s.net.Offset(int(n.id))}
}

// dial starts a dial. Dials requested in the same step start in the order in which package simhost would schedule
// their goroutines, so that both simulators behave alike.
func (s *Swarm) dial(n *node, d core.Dial) {
	host, to := int(n.id), s.dialTarget(n, d)
	s.net.Task(0, simnet.Out, host, simnet.NameKey("dial "+d.Addr.Address, 0), func() { s.net.Dial(host, uint64(d.ID), to) })
	if d.Timeout == 0 {
		return
	}
	if n.timed == nil {
		n.timed, n.late = map[core.DialID]bool{}, map[simnet.ID]bool{}
	}
	n.timed[d.ID] = false
	s.net.Task(s.net.When(host, s.net.Mono(host)+d.Timeout)-s.Now(), simnet.Timer, host, uint64(d.ID), func() {
		if _, pending := n.timed[d.ID]; pending {
			n.timed[d.ID] = true
			s.step(n, core.Input{Kind: core.InDialFailed, Dial: d.ID})
		}
	})
}

// endDial records that the network has finished a dial. It reports whether the dial had already timed out, in which
// case the core must not hear of it again.
func (n *node) endDial(dial uint64) (timedOut bool) {
	timedOut = n.timed[core.DialID(dial)]
	delete(n.timed, core.DialID(dial))
	return timedOut
}

// driver delivers events from the simulated network to the nodes of a Swarm.
type driver struct{ *Swarm }

var (
	_ simnet.Driver  = driver{}
	_ simnet.Watcher = driver{}
)

func (d driver) node(host int) *node { return &d.nodes[host] }

func (d driver) Start(host int) { d.boot(d.node(host)) }

func (d driver) Deadline(host int) { d.step(d.node(host), core.Input{Kind: core.InDeadline}) }

func (d driver) Dialed(host int, dial uint64, l simnet.ID) {
	if n := d.node(host); n.endDial(dial) {
		n.late[l] = true
		d.net.Close(host, l)
		return
	}
	d.step(d.node(host), core.Input{Kind: core.InDialed, Dial: core.DialID(dial), Link: core.LinkID(l)})
}

func (d driver) DialFailed(host int, dial uint64) {
	if d.node(host).endDial(dial) {
		return
	}
	d.step(d.node(host), core.Input{Kind: core.InDialFailed, Dial: core.DialID(dial), IsVacant: d.net.Refused()})
}

func (d driver) Accepted(host int, l simnet.ID) {
	d.step(d.node(host), core.Input{Kind: core.InAccepted, Link: core.LinkID(l)})
}

func (d driver) Frame(host int, l simnet.ID, frame []byte) {
	f, err := d.node(host).decode(l, frame)
	if err != nil {
		w, _ := d.net.Direction(host, l)
		d.fail(fmt.Errorf("n%d received %d bytes from n%d: %w", host, len(frame), w.To, err))
		return
	}
	d.writeLog.shareValues(f)
	control := controlBytes(f, frame)
	d.stats.frame(f, len(frame), control)
	d.writeLog.countCopies(f)
	d.logArrival(f, host, l, len(frame), control)
	d.stepRaw(d.node(host), core.Input{Kind: core.InFrame, Link: core.LinkID(l), Frame: f}, frame)
}

func (d driver) Sent(host int, l simnet.ID) {
	d.step(d.node(host), core.Input{Kind: core.InSent, Link: core.LinkID(l)})
}

func (d driver) Down(host int, l simnet.ID, _ bool) {
	if n := d.node(host); n.late[l] {
		delete(n.late, l)
		return
	}
	delete(d.node(host).fragments, l)
	d.step(d.node(host), core.Input{Kind: core.InDown, Link: core.LinkID(l)})
}

func (d driver) FrameSent(w simnet.Direction, frame []byte) { d.logFrame(FrameSent, w, len(frame)) }
func (d driver) LinkDown(w simnet.Direction)                { d.logFrame(LinkDown, w, 0) }

func (d driver) FrameLost(w simnet.Direction, frame []byte, _ simnet.DropReason) {
	d.logFrame(FrameLost, w, len(frame))
}

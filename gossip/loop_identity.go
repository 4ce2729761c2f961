package gossip

import (
	"cmp"
	"fmt"
	"log/slog"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/persist"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/printable"
	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// renameWindowPings limits how long a node with KeepNodeID may switch to a new ID when it finds that an older
// process uses the same ID. It is counted in ping intervals from the node's first link. After that time, the
// application may already have published the ID, so the node stops instead. A duplicate is normally detected within
// five seconds.
const renameWindowPings = 10

// identity assigns the node's ID and handles conflicts with another process that uses the same ID. Only the event
// loop may use it.
type identity struct {
	loopEnv
	step        func(core.Input)
	state       *statusDraft
	incarnation *persist.Incarnation
	peers       *persist.Peers

	instance   uint64 // a hash that distinguishes this process from others with the same ID
	descriptor string // the encoded descriptor that the node last published

	// The address and name of the last process seen to use this node's ID, for error messages.
	duplicateAddr wire.Addr
	duplicateName string
}

// adopt sets the node's ID. It prefers the argument stored, which is the ID read from the Store, and then the
// argument first, which is the configured ID. If both are 0, it generates a new ID.
func (i *identity) adopt(stored, first NodeID) {
	id := cmp.Or(stored, first, i.newID())
	i.nodeID.Store(uint64(id))
	if stored == 0 {
		i.log.Report(nodelog.Event{
			Level: slog.LevelInfo,
			Text:  "store has no node ID; assigning one",
			Args:  []any{"node", uint64(id)},
		})
	}
}

// newID generates an ID that is unique with high probability. Like the IDs from [MakeNodeID], it has 52 bits.
//
// The ID is higher than the current one if that leaves enough choices. A renamed node republishes its entries with their
// timestamps, and of two such copies, the one with the higher ID wins.
func (i *identity) newID() NodeID {
	const ids, minChoices = 1 << 52, 1 << 36
	random, current := wire.Hash(i.instance, uint64(i.self()))>>12, uint64(i.self())
	if random <= current && current < ids-minChoices {
		random = current + 1 + random%(ids-current-1)
	}
	return NodeID(max(1, random))
}

// mayRename reports whether the node can still switch to a new ID without stopping.
func (i *identity) mayRename() bool {
	return i.cfg.KeepNodeID && (i.state.firstLinkAt == 0 || i.now().Mono-i.state.firstLinkAt <= renameWindowPings*int64(i.cfg.Timers.Ping))
}

// handleDuplicate is called when this node has to give up its ID, because the process at the address winner uses
// the same ID. Without KeepNodeID, the node stops. With KeepNodeID, a node that has only just joined switches to a
// new ID and keeps running, while a node that joined earlier persists a new ID for its next start and then stops.
// A copy that was made for another deployment stops and keeps the ID, so that it cannot settle in the original cluster.
// The result is the error with which the node must stop, or nil.
func (i *identity) handleDuplicate(winner wire.Addr) (fatal error) {
	id := i.newID()
	err := i.duplicateError(winner)

	switch {
	case i.peers.IsStray():
		return fmt.Errorf("%w; the seeds have changed, so the store is probably a copy that has led this node to the original cluster; "+
			"delete gossip.peers from the copy", err)
	case !i.cfg.KeepNodeID:
		return err
	case !i.mayRename():
		i.incarnation.ReplaceNodeID(uint64(id))
		return err
	default:
		i.log.Report(nodelog.Event{
			Level: slog.LevelWarn,
			Text:  "duplicate node ID: another process keeps it; this node is switching to a new ID",
			Err:   err,
			Args:  []any{nodelog.PeerKey, uint64(i.self()), "new", uint64(id)},
		})

		i.nodeID.Store(uint64(id))
		c := core.Command{Op: core.OpDescriptor, Value: i.descriptor}
		i.applyNodeID(&c)
		c.Op = core.OpRename
		i.step(core.Input{Kind: core.InCommand, Command: &c})
		return nil
	}
}

// republish writes the node's descriptor again, if it has one. It must not be called during a step.
func (i *identity) republish() {
	if i.descriptor == "" {
		return
	}
	c := core.Command{Op: core.OpDescriptor, Value: i.descriptor}
	i.applyNodeID(&c)
	i.step(core.Input{Kind: core.InCommand, Command: &c})
}

// applyNodeID rewrites c, a command that publishes this node's descriptor, to use the node's current ID. The ID may
// have changed since the command was queued.
func (i *identity) applyNodeID(c *core.Command) {
	id := i.self()
	if c.Value == "" { // the application has not set a descriptor
		c.Node = uint64(id)
		return
	}

	if NodeID(c.Node) != id {
		desc := new(NodeDescriptor)
		if err := proto.Unmarshal([]byte(c.Value), desc); err != nil {
			panic(err) // cannot happen: this node marshaled the descriptor itself
		}
		desc.NodeId = uint64(id)
		value, err := proto.MarshalOptions{Deterministic: true}.Marshal(desc)
		if err != nil {
			panic(err) // cannot happen: the descriptor was just unmarshaled
		}

		c.Node = uint64(id)
		c.Key = MakeNodeIDKey(id)
		c.Value = string(value)
	}
	i.descriptor = c.Value
}

// noteHello records the peer's address and name if its handshake, frame f, claims this node's ID.
func (i *identity) noteHello(k *link, f *wire.Frame) {
	if f.NodeID == 0 || f.NodeID != uint64(i.self()) {
		return
	}
	i.duplicateAddr = f.Addr
	i.duplicateName = k.name
	if k.dialed && (f.Addr.Address == "" || f.Addr == remote.ToWire(i.addr)) {
		// The advertised address is empty or the same as this node's, so identify the other process by the dialed
		// address, as the core does.
		i.duplicateAddr = remote.ToWire(k.addr)
	}
}

// noteDescriptor records the address and name in rec if it is a descriptor that another process wrote with this
// node's ID.
func (i *identity) noteDescriptor(rec *core.Record) {
	id := i.self()
	if rec.From == 0 || NodeID(rec.Node) != id || rec.Key() != MakeNodeIDKey(id) {
		return
	}
	d := syskeys.DecodeDescriptor([]byte(rec.Value()))
	if d.GetAddress().GetAddress() != "" { // a tombstone has no address
		i.duplicateAddr = remote.DescriptorAddr(d)
		i.duplicateName = remote.SanitizeName(d.GetName())
	}
}

// nameOf returns the name of the process at addr that uses this node's ID, or "" if the name is unknown.
func (i *identity) nameOf(addr wire.Addr) string {
	if i.duplicateAddr != addr {
		return ""
	}
	return i.duplicateName
}

// duplicateError returns the error that reports that the process at addr has won the conflict over this node's ID.
func (i *identity) duplicateError(addr wire.Addr) error {
	if i.cfg.DialOnly { // the addresses of such nodes are usually on loopback, and would mislead
		return fmt.Errorf("%w: %d is already in use by another process; this is the dial-only node %s",
			ErrDuplicateNodeID, i.self(), quoted(i.cfg.Name))
	}
	return fmt.Errorf("%w: %d is already in use by the process %sat %v; this is the process %sat %v",
		ErrDuplicateNodeID, i.self(), quotedName(i.nameOf(addr)), printable.String(redact.URL(addr.Address)),
		quotedName(i.cfg.Name), i.addr)
}

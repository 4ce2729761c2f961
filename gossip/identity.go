package gossip

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// renameWindowPings is for how many ping periods after its first link a node takes another ID if a
// process that has run for longer has the same one. Later, the application may have told others
// which ID the node has, so the node ends. A process hears of the other one within five seconds.
const renameWindowPings = 10

// identity has what a node has to know to change its ID. It belongs to the loop.
type identity struct {
	*loop
	instance   uint64 // tells this process from all others
	linkedAt   int64  // Mono of the first link; 0: there was none
	descriptor string // the last one that the node has published

	// The last process that this node has heard of and that uses its ID.
	duplicateAddr wire.Addr
	duplicateName string
}

// adopt gives the node the ID that the Store has. For a Store without one, that is first, or a new one.
func (i *identity) adopt(stored, first NodeID) {
	id := cmp.Or(stored, first, i.newID())
	i.g.nodeID.Store(uint64(id))
	if stored == 0 {
		i.report(logEvent{level: slog.LevelInfo, text: "store has no node ID; assigning one",
			args: []any{"node", uint64(id)}})
	}
}

// newID returns an ID that no other process has. Like that of [MakeNodeID], it has 52 bits.
func (i *identity) newID() NodeID {
	return NodeID(max(1, wire.Hash(i.instance, uint64(i.g.GetNodeID()))>>12))
}

// handleDuplicate handles that the process at winner keeps the ID of this node. A node that has just joined
// goes on with a new ID, if its Store keeps that. Any other node ends, and has a new ID after that.
func (i *identity) handleDuplicate(winner wire.Addr) {
	g, id, err := i.g, i.newID(), i.duplicateError(winner)
	switch {
	case i.fatal != nil: // a barred node gets no new ID
	case !g.cfg.KeepNodeID:
		i.fail(err)
	case i.linkedAt != 0 && g.now().Mono-i.linkedAt > renameWindowPings*int64(g.cfg.Timers.Ping):
		i.runAtShutdown("put a new node ID into the store", func(ctx context.Context) error {
			if tasks.Guard(func() error { return g.putNodeID(ctx, id) }) != nil {
				g.stats.storeErrors.Add(1) // the next start finds the other process, too
			}
			return nil
		})
		i.fail(err)
	default:
		i.report(logEvent{level: slog.LevelWarn, err: err, args: []any{peerKey, uint64(g.GetNodeID()), "new", uint64(id)},
			text: "duplicate node ID: another process keeps it; this node is switching to a new ID"})
		g.nodeID.Store(uint64(id))
		c := core.Command{Op: core.OpDescriptor, Value: i.descriptor}
		i.applyNodeID(&c)
		c.Op = core.OpRename
		i.step(core.Input{Kind: core.InCommand, Command: &c})
	}
}

// applyNodeID has c, which publishes a descriptor, do so for the ID that the node has now.
func (i *identity) applyNodeID(c *core.Command) {
	id := i.g.GetNodeID()
	if c.Value == "" { // the node has not described itself
		c.Node = uint64(id)
		return
	}
	if NodeID(c.Node) != id {
		desc := new(NodeDescriptor)
		if err := proto.Unmarshal([]byte(c.Value), desc); err != nil {
			panic(err) // cannot happen: describe has made it
		}
		desc.NodeId = uint64(id)
		value, err := proto.MarshalOptions{Deterministic: true}.Marshal(desc)
		if err != nil {
			panic(err) // likewise
		}
		c.Node, c.Key, c.Value = uint64(id), MakeNodeIDKey(id), string(value)
	}
	i.descriptor = c.Value
}

// noteHello notes that the Hello in f has the ID of this node, if it has.
func (i *identity) noteHello(k *link, f *wire.Frame) {
	if f.NodeID == 0 || f.NodeID != uint64(i.g.GetNodeID()) {
		return
	}
	i.duplicateAddr, i.duplicateName = f.Addr, k.name
	if k.dialed && (f.Addr.Address == "" || f.Addr == toWire(i.g.addr)) {
		i.duplicateAddr = toWire(k.addr) // the core names this address, too
	}
}

// noteDescriptor notes the name in a descriptor that another process with the ID of this node has written.
func (i *identity) noteDescriptor(rec *core.Record) {
	id := i.g.GetNodeID()
	if rec.From == 0 || NodeID(rec.Node) != id || rec.Key() != MakeNodeIDKey(id) {
		return
	}
	d := syskeys.DecodeDescriptor([]byte(rec.Value()))
	if d.GetAddress().GetAddress() != "" { // a deleted descriptor has none
		i.duplicateAddr, i.duplicateName = descriptorAddr(d), sanitizeName(d.GetName())
	}
}

// nameOf returns the name of the process at addr that uses the ID of this node, if it is known.
func (i *identity) nameOf(addr wire.Addr) string {
	if i.duplicateAddr != addr {
		return ""
	}
	return i.duplicateName
}

// duplicateError returns why this node ends: the process at addr keeps its ID.
func (i *identity) duplicateError(addr wire.Addr) error {
	g := i.g
	return fmt.Errorf("%w: %d is already in use by the process %sat %v; this is the process %sat %v",
		ErrDuplicateNodeID, g.GetNodeID(), quotedName(i.nameOf(addr)), fromWire(addr), quotedName(g.cfg.Name), g.addr)
}

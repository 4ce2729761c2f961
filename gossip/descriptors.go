package gossip

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// NodeDescriptor describes a node: its ID, its address, its name, and what the application adds.
// The Name in the descriptor of another node may be any text: CheckName says whether to show it.
type NodeDescriptor = gossippb.NodeDescriptor

// descriptorAddr returns the address in a descriptor.
func descriptorAddr(d *NodeDescriptor) wire.Addr {
	return wire.Addr{Network: d.GetAddress().GetNetwork(), Address: d.GetAddress().GetAddress()}
}

// SetNodeDescriptor publishes desc under [MakeNodeIDKey] of its ID, until the node leaves. It
// copies desc. It may be called again, before Run too, to change anything but the ID. What desc leaves
// out of ID, address and name is that of this node: its ID, the address of its Transport, and
// Config.Name. So a program that adds attributes writes only these:
//
//	err := g.SetNodeDescriptor(&gossip.NodeDescriptor{Build: "v1.4.2"})
//
// A node that has no ID yet takes that of desc, which has to have an address, too. With
// Config.KeepNodeID, a desc without an ID waits until Run has read that of the node.
//
// Text in desc has to be UTF-8. Encode other bytes, such as in base64, or write them under a key of their
// own.
//
// The error wraps ErrConfig for a nil desc, if the node has no ID and desc lacks ID or address, for text
// that is not UTF-8, or for a Name that CheckName refuses or that is not Config.Name, if that is set. It
// wraps ErrNodeIDSet for a second ID, or ErrTooLarge, ErrLimit or ErrStopped as that of AddInfo does. Like
// AddInfo, SetNodeDescriptor never blocks.
func (g *Gossip) SetNodeDescriptor(desc *NodeDescriptor) error {
	if desc == nil {
		return fmt.Errorf("set descriptor: %w: nil descriptor", ErrConfig)
	}
	waits, err := g.deferDescriptor(desc)
	if err == nil && !waits {
		var c *command
		if c, err = g.descriptorCommand(desc); err == nil {
			err = g.enqueue(c)
		}
	}
	if err != nil {
		return fmt.Errorf("set descriptor of node %d: %w",
			cmp.Or(desc.GetNodeId(), uint64(g.GetNodeID())), err)
	}
	return nil
}

// deferDescriptor keeps desc for publishDescriptor if Run has yet to read the ID of this node. It reports
// whether it has done so.
func (g *Gossip) deferDescriptor(desc *NodeDescriptor) (waits bool, err error) {
	if !g.cfg.KeepNodeID || g.GetNodeID() != 0 || desc.NodeId != 0 {
		return false, nil
	}
	if g.stopping.Load() {
		return false, ErrStopped
	}
	desc = proto.Clone(desc).(*NodeDescriptor)
	checked := proto.Clone(desc).(*NodeDescriptor)
	checked.NodeId = math.MaxUint64 // no ID takes more bytes
	if _, err := g.descriptorCommand(checked); err != nil {
		return false, err
	}
	g.deferredDescriptor.Store(desc)
	return g.GetNodeID() == 0, nil // else publishDescriptor may have run before
}

func (g *Gossip) descriptorCommand(desc *NodeDescriptor) (*command, error) {
	desc = g.completeDescriptor(desc)
	if desc.GetNodeId() == 0 {
		return nil, fmt.Errorf("%w: no node ID: set Config.Name or Config.NodeID, or NodeId in the descriptor", ErrConfig)
	}
	if desc.GetAddress().GetAddress() == "" {
		return nil, fmt.Errorf("%w: no address", ErrConfig)
	}
	switch own := g.cfg.Name; {
	case desc.GetName() == "":
	case own != "" && desc.GetName() != own:
		return nil, fmt.Errorf("%w: name %s differs from Config.Name %q", ErrConfig,
			quoted(desc.GetName()), own)
	default:
		if err := CheckName(desc.GetName()); err != nil {
			return nil, err
		}
	}
	if field, text := invalidUTF8Field(desc); field != "" {
		return nil, fmt.Errorf("%w: %s %s is not UTF-8: encode it or store it under a separate key",
			ErrConfig, field, quoted(text))
	}
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(desc)
	if err != nil {
		return nil, err
	}
	key := MakeNodeIDKey(NodeID(desc.GetNodeId()))
	if err := g.checkInfo(key, len(value)); err != nil {
		return nil, err
	}
	return &command{Command: core.Command{
		Op: core.OpDescriptor, Node: desc.GetNodeId(), Key: key, Value: string(value),
	}}, nil
}

// invalidUTF8Field returns the first field of desc that is not UTF-8, such as "attrs.attrs[1]", and its text.
func invalidUTF8Field(desc *NodeDescriptor) (field, text string) {
	_ = protorange.Range(desc.ProtoReflect(), func(p protopath.Values) error {
		if s, ok := p.Index(-1).Value.Interface().(string); ok && !utf8.ValidString(s) {
			field, text = strings.TrimPrefix(p.Path[1:].String(), "."), s
			return protorange.Terminate
		}
		return nil
	})
	return field, text
}

// completeDescriptor returns a copy of desc with the name of this node, and with its ID and address
// if it has an ID or will read one, where desc has none.
func (g *Gossip) completeDescriptor(desc *NodeDescriptor) *NodeDescriptor {
	desc = proto.Clone(desc).(*NodeDescriptor)
	desc.Name = cmp.Or(desc.Name, g.cfg.Name)
	desc.Forgets = true
	if id := g.GetNodeID(); id != 0 || g.cfg.KeepNodeID {
		desc.NodeId = cmp.Or(desc.NodeId, uint64(id))
		if desc.GetAddress().GetAddress() == "" {
			desc.Address = &gossippb.UnresolvedAddr{Network: g.addr.Network(), Address: g.addr.String()}
		}
	}
	return desc
}

// publishDescriptor publishes the descriptor that has waited for the ID of this node, or one with its ID,
// address and name, if it has an ID and the application has set no descriptor.
func (g *Gossip) publishDescriptor() error {
	if g.GetNodeID() == 0 {
		return nil
	}
	c, err := g.descriptorCommand(cmp.Or(g.deferredDescriptor.Load(), new(NodeDescriptor)))
	if err != nil {
		return err
	}
	c.fallback = true
	return g.enqueue(c)
}

// GetNodeDescriptor returns a copy of the descriptor of a node. The error wraps ErrNotFound if the
// node is not known, or has left.
func (g *Gossip) GetNodeDescriptor(id NodeID) (*NodeDescriptor, error) {
	desc := new(NodeDescriptor)
	if err := g.GetInfoProto(MakeNodeIDKey(id), desc); err != nil {
		return nil, fmt.Errorf("descriptor of node %d: %w", id, err)
	}
	desc.Forgets = false // that is between nodes: the application gets what the other one has set
	return desc, nil
}

// GetNodeIDAddress returns the address in the descriptor of a node, as a transport.Addr. The error
// wraps ErrNotFound as that of GetNodeDescriptor does, and also if the descriptor has no address:
// no node publishes such a one itself.
func (g *Gossip) GetNodeIDAddress(id NodeID) (net.Addr, error) {
	desc, err := g.GetNodeDescriptor(id)
	if err != nil {
		return nil, err
	}
	if desc.GetAddress().GetAddress() == "" {
		return nil, fmt.Errorf("address of node %d: %w in its descriptor", id, ErrNotFound)
	}
	return fromWire(descriptorAddr(desc)), nil
}

// NodeName returns the name in the descriptor of a node. It is "" if the node has none, or is not
// known, or has left. Names are for people: two nodes may have the same, and a node chooses its own,
// so show the ID beside it. NodeName never blocks.
func (g *Gossip) NodeName(id NodeID) string {
	if id == 0 {
		return ""
	}
	if id == g.GetNodeID() && g.cfg.Name != "" {
		return g.cfg.Name
	}
	switch h, ok := g.lookup(MakeNodeIDKey(id), g.now()); {
	case ok && h.rec == nil && h.write.node == id:
		return descriptorName(h.write.value)
	case ok && h.rec != nil && NodeID(h.rec.Node) == id:
		return descriptorName(h.rec.Value())
	}
	return ""
}

// descriptorName returns the checked name in an encoded descriptor. It decodes no other field, and skips only so
// many: lists call NodeName for each info, and a peer chooses how large its descriptor is.
func descriptorName(descriptor string) (name string) {
	const nameField, maxFields = 18, 64
	b := []byte(descriptor)
	for i := 0; i < maxFields && len(b) > 0; i++ {
		field, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			return ""
		}
		if field == nameField && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(b)
			text, _ := protowire.ConsumeBytes(b[tag:])
			name = string(text[:min(len(text), MaxName+1)])
		}
		b = b[size:]
	}
	return sanitizeName(name)
}

// nameList is a list of names for the log. As text, each is in quotes.
type nameList []string

func (n nameList) String() string { return fmt.Sprintf("%q", []string(n)) }

// nodeNames returns the names of nodes in the order of their IDs, or nil if none has a name.
func (g *Gossip) nodeNames(ids []NodeID) nameList {
	names, found := make(nameList, len(ids)), false
	for i, id := range ids {
		names[i] = g.NodeName(id)
		found = found || names[i] != ""
	}
	if !found {
		return nil
	}
	return names
}

// peerName returns the name of the peer of k: what its Hello said, or else its descriptor. k may be nil.
func (g *Gossip) peerName(k *link, id NodeID) string {
	if k != nil && k.name != "" {
		return k.name
	}
	if id == g.GetNodeID() { // another process with the ID of this node
		return ""
	}
	return g.NodeName(id)
}

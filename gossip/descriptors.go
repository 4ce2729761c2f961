package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/memlimit"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// A NodeDescriptor describes a node: its ID, address and name, and any attributes that the application adds. The
// Name in another node's descriptor is not validated; call [CheckName] before displaying it.
type NodeDescriptor = gossippb.NodeDescriptor

// MaxMeta is the maximum size of the Meta field of a [NodeDescriptor], in bytes. The limit is small because every
// node holds every descriptor, and a node resends its descriptor whenever it is suspected of having failed.
const MaxMeta = 4096

// SetDraining tells the other members whether this node wants no new work. By default a node is not draining. While
// it is, member lists show it as Draining, queries skip it, and package grpcresolver avoids its backends. The node
// also stops reclaiming its ephemeral keys from other nodes, so that a successor can take them over.
//
// A draining node still reads, writes and handles the calls that it receives. [Gossip.Shutdown] calls SetDraining
// itself, so call it only to start draining earlier, or to keep work away from a node that is warming up its
// caches. It may be called before Run, and never blocks.
//
// The error wraps [ErrLimit] if the command queue is full, or [ErrStopped] if the node has left or stopped.
func (g *Gossip) SetDraining(draining bool) error {
	g.describing.Lock()
	defer g.describing.Unlock()
	if g.draining.Swap(draining) == draining {
		return nil
	}
	if err := g.describeAgain(); err != nil {
		g.draining.Store(!draining)
		return fmt.Errorf("set draining: %w", err)
	}
	return nil
}

// endWarmUp ends the effect of Config.DrainUntilReady. It reports false if the command queue is full, in which case
// the caller must try again.
func (g *Gossip) endWarmUp() bool {
	g.describing.Lock()
	defer g.describing.Unlock()
	if g.warmingUp.Swap(false) && errors.Is(g.describeAgain(), ErrLimit) {
		g.warmingUp.Store(true)
	}
	return !g.warmingUp.Load()
}

// describeAgain publishes the descriptor after the node has begun or ceased to drain. The caller must hold
// g.describing.
func (g *Gossip) describeAgain() error {
	if g.GetNodeID() == 0 && !g.cfg.KeepNodeID {
		return nil // a node without an ID publishes the state with its first descriptor
	}
	return g.describe(cmp.Or(g.described, new(NodeDescriptor)))
}

// describe publishes desc now, or as soon as the node has its ID. The caller must hold g.describing.
func (g *Gossip) describe(desc *NodeDescriptor) error {
	if waits, err := g.deferDescriptor(desc); err != nil || waits {
		return err
	}
	c, err := g.descriptorCommand(desc)
	if err == nil {
		err = g.enqueue(c)
	}
	if err != nil {
		g.writeRefused(MakeNodeIDKey(g.GetNodeID()), err)
	}
	return err
}

// ownDescriptorIn returns the descriptor in the write c if it is this node's own, and otherwise nil. As an ordinary entry it
// could expire, or omit the fields that tell other members the node's limits, hubs and capabilities, and whether it is draining.
func (g *Gossip) ownDescriptorIn(c *command) *NodeDescriptor {
	id, _ := descriptorNode(c.Key)
	if c.Op != core.OpAdd || id == 0 || id != g.GetNodeID() {
		return nil
	}
	desc := new(NodeDescriptor)
	if desc.UnmarshalVT([]byte(c.Value)) != nil {
		return nil
	}
	return desc
}

// submitDescriptor queues the write c as a call of SetNodeDescriptor with desc. The TTL of c does not apply,
// because the node maintains its descriptor itself.
func (g *Gossip) submitDescriptor(c *command, desc *NodeDescriptor) error {
	g.describing.Lock()
	defer g.describing.Unlock()
	complete, err := g.descriptorCommand(desc)
	if err != nil {
		return err
	}
	c.Command = complete.Command
	if err := g.enqueue(c); err != nil {
		return err
	}
	g.rememberDescriptor(desc)
	return nil
}

// rememberDescriptor keeps a copy of the application's descriptor, for describeAgain. The caller must hold g.describing.
func (g *Gossip) rememberDescriptor(desc *NodeDescriptor) {
	name := desc.GetName()
	g.describedName.Store(&name)
	g.described = proto.Clone(desc).(*NodeDescriptor)
	g.described.NodeId = 0 // the node may have switched to another ID by the time SetDraining uses the descriptor
}

// deferDescriptor validates desc and saves it for publishDescriptor if Run has not loaded the node ID yet. It
// returns false if the caller has to publish desc itself.
func (g *Gossip) deferDescriptor(desc *NodeDescriptor) (waits bool, err error) {
	if !g.cfg.KeepNodeID || g.GetNodeID() != 0 || desc.NodeId != 0 {
		return false, nil
	}
	if g.stopping.Load() {
		return false, ErrStopped
	}
	desc = proto.Clone(desc).(*NodeDescriptor)
	checked := proto.Clone(desc).(*NodeDescriptor)
	checked.NodeId = math.MaxUint64 // check the size with the longest possible ID
	if _, err := g.descriptorCommand(checked); err != nil {
		return false, err
	}
	g.deferredDescriptor.Store(desc)
	// If the ID was loaded in the meantime, publishDescriptor may have missed desc, so the caller must publish it.
	return g.GetNodeID() == 0, nil
}

// descriptorCommand fills in the defaults of desc, validates it, and returns the command that publishes it.
func (g *Gossip) descriptorCommand(desc *NodeDescriptor) (*command, error) {
	desc = g.completeDescriptor(desc)
	if desc.GetNodeId() == 0 {
		return nil, fmt.Errorf("%w: no node ID: set Config.Name or Config.NodeID, or NodeId in the descriptor", ErrConfig)
	}
	if desc.GetAddress().GetAddress() == "" && !desc.DialOnly {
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
	if err := applyZone(desc, g.cfg.Zone); err != nil {
		return nil, err
	}
	if size := len(desc.GetMeta()); size > MaxMeta {
		return nil, fmt.Errorf("%w: Meta has %d bytes, but the limit is %d", ErrTooLarge, size, MaxMeta)
	}
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(desc)
	if err != nil {
		return nil, err
	}
	key := MakeNodeIDKey(NodeID(desc.GetNodeId()))
	size := len(value)
	if desc.DialOnly {
		size += core.MaxHubsSize
	}
	if err := g.checkInfo(key, size); err != nil {
		return nil, err
	}
	return &command{Op: core.OpDescriptor, Node: desc.GetNodeId(), Key: key, Value: string(value)}, nil
}

// invalidUTF8Field returns the path and the content of the first string field in desc that is not valid UTF-8. The
// path looks like "attrs.attrs[1]", and is empty if all fields are valid.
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

// completeDescriptor returns a copy of desc in which an empty name, ID or address is set to this node's. The ID and
// address are only filled in if the node has an ID or will load one from the Store.
func (g *Gossip) completeDescriptor(desc *NodeDescriptor) *NodeDescriptor {
	desc = proto.Clone(desc).(*NodeDescriptor)
	desc.Name = cmp.Or(desc.Name, g.cfg.Name)
	desc.Forgets, desc.Capabilities = true, uint64(wire.AllCaps|wire.CapRollCalls|wire.CapAbsences)
	if g.cfg.Store == nil || g.cfg.keepsNone() {
		desc.Capabilities |= uint64(wire.CapVolatile)
	}
	if g.cfg.SharedStore {
		desc.Capabilities |= uint64(wire.CapShared)
	}
	if g.excusesSeeds.Load() && (len(g.cfg.Resolvers) == 0 || endpoint.IsLocalOnly(g.addr.Network(), g.addr.String())) {
		desc.Capabilities |= uint64(wire.CapStartsAlone) // it has no seeds, or they are on its own machine
	}
	desc.MaxBytes = uint64(g.cfg.Limits.Bytes)
	if g.memory.source != memlimit.Setting || desc.MaxBytesSource == 0 { // only the application knows how it chose its limit
		desc.MaxBytesSource = uint32(g.memory.source)
	}
	desc.DialOnly, desc.Hubs, desc.Draining = g.cfg.DialOnly, nil, g.draining.Load() || g.warmingUp.Load()
	if id := g.GetNodeID(); id != 0 || g.cfg.KeepNodeID {
		desc.NodeId = cmp.Or(desc.NodeId, uint64(id))
		// A dial-only node has no default address, because no node can dial it.
		if desc.GetAddress().GetAddress() == "" && !desc.DialOnly {
			desc.Address = &gossippb.UnresolvedAddr{Network: g.addr.Network(), Address: g.addr.String()}
		}
	}
	return desc
}

// publishDescriptor publishes the node's descriptor at startup: the one saved by deferDescriptor, or else a default
// with the node's ID, address, name and zone. It does nothing if the node has no ID, or if the application's descriptor
// is already queued.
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

// NodeName returns the name in the descriptor of the given node, or "" if the node has no name, is unknown, or has
// left. It never blocks.
//
// Names are for display only. Each node chooses its own name and two nodes may choose the same, so show the ID
// along with the name.
func (g *Gossip) NodeName(id NodeID) string {
	if id == 0 {
		return ""
	}
	if id == g.GetNodeID() && g.cfg.Name != "" {
		return g.cfg.Name
	}
	return descriptorName(g.encodedDescriptor(id))
}

// encodedDescriptor returns the value that the given node has written under the key of its descriptor, or "".
func (g *Gossip) encodedDescriptor(id NodeID) string {
	switch h, ok := g.lookup(MakeNodeIDKey(id), g.now()); {
	case ok && h.rec == nil && h.write.node == id:
		return h.write.value
	case ok && h.rec != nil && NodeID(h.rec.Node) == id:
		return h.rec.Value()
	}
	return ""
}

// descriptorName extracts the name from an encoded descriptor, and returns "" if the name is missing or invalid.
func descriptorName(descriptor string) string {
	const nameField = 18
	text, _ := protowire.ConsumeBytes(descriptorField([]byte(descriptor), nameField, protowire.BytesType))
	return remote.SanitizeName(string(text[:min(len(text), MaxName+1)]))
}

// descriptorField returns the encoded value of one field of the encoded descriptor b, or nil if the field is missing or the
// descriptor is invalid. It decodes no other field and gives up after maxFields fields, because listings call NodeName for
// every entry and a peer can make its descriptor very large. The caller converts the string, which then needs no copy.
func descriptorField(b []byte, number protowire.Number, kind protowire.Type) (value []byte) {
	const maxFields = 64
	for i := 0; i < maxFields && len(b) > 0; i++ {
		n, k, size := protowire.ConsumeField(b)
		if size < 0 {
			return nil
		}
		if n == number && k == kind {
			_, _, tag := protowire.ConsumeTag(b)
			value = b[tag:size]
		}
		b = b[size:]
	}
	return value
}

// describes reports whether value is an encoded descriptor of the given node.
func describes(value string, id NodeID) bool {
	d := syskeys.DecodeDescriptor([]byte(value))
	return d != nil && NodeID(d.GetNodeId()) == id
}

// descriptorRecord returns the record of a node's descriptor, or nil if the key is absent or holds other data.
func (g *Gossip) descriptorRecord(id NodeID) *core.Record {
	if rec := g.records.Get(MakeNodeIDKey(id)); rec != nil && describes(rec.Value(), id) {
		return rec
	}
	return nil
}

// advertisedAddr returns the address in the descriptor of the given node, or the zero address if this node does not
// have that descriptor.
func (g *Gossip) advertisedAddr(id NodeID) transport.Addr {
	addr, err := g.GetNodeIDAddress(id)
	if err != nil {
		return transport.Addr{}
	}
	return transport.MakeAddr(addr.Network(), addr.String())
}

// applyZone makes desc name the given zone, which is Config.Zone. It returns an error if desc names another zone,
// and does nothing if zone is empty.
//
// The new tier comes first, because the tiers before the zone are part of its name (see syskeys.Zone). Appended to a
// locality that names a rack or a host, it would put every rack or host into a zone of its own.
func applyZone(desc *NodeDescriptor, zone string) error {
	switch named := syskeys.Zone(desc.GetLocality()); {
	case zone == "" || named == zone:
	case named != "":
		return fmt.Errorf("%w: the locality names zone %s, which differs from Config.Zone %q", ErrConfig,
			quoted(named), zone)
	default:
		tier := &gossippb.Tier{Key: syskeys.ZoneTier, Value: zone}
		desc.Locality = &gossippb.Locality{Tiers: slices.Insert(desc.GetLocality().GetTiers(), 0, tier)}
	}
	return nil
}

package memberlist

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// This file converts between memberlist's nodes and Grapevine's descriptors.

// errUnlistable means that a native member cannot be expressed as a Node. It may still link to a bridge.
var errUnlistable = errors.New("memberlist cannot list it")

// descriptor returns the descriptor of the local member.
func (r *roster) descriptor() *gossip.NodeDescriptor {
	r.describing.Lock()
	defer r.describing.Unlock()
	return r.descriptorLocked()
}

func (r *roster) descriptorLocked() *gossip.NodeDescriptor {
	attrs := []string{bridgeAttribute, tokenAttribute + string(r.token)}
	if r.isFull {
		attrs = append(attrs, fullAttribute)
	}
	if r.conf.Delegate != nil {
		attrs = append(attrs, receiptsAttribute, repairsAttribute, exactAttribute)
	}
	return &gossip.NodeDescriptor{Meta: r.meta, Attrs: &gossippb.Attributes{Attrs: attrs}}
}

// describe calls change, and publishes the descriptor of the local member if that returns true.
func (r *roster) describe(change func() bool) {
	r.describing.Lock()
	var err error
	if node := r.node.Load(); change() && node != nil {
		err = node.SetNodeDescriptor(r.descriptorLocked())
	}
	r.describing.Unlock()
	if err != nil && !errors.Is(err, gossip.ErrStopped) {
		r.log.warn("the Grapevine node keeps its previous descriptor and metadata: %v", err)
	}
}

// setMeta tells the native members the metadata of the local member.
func (r *roster) setMeta(meta []byte) {
	r.describe(func() bool {
		was := r.meta
		r.meta = bytes.Clone(meta)
		return !bytes.Equal(was, meta)
	})
}

// setFull tells the other bridges whether the Grapevine node is dropping entries.
func (r *roster) setFull(isFull bool) {
	r.describe(func() bool {
		was := r.isFull
		r.isFull = isFull
		return was != isFull
	})
}

// adopt converts m to a Node, and applies the checks that memberlist applies to its own members. The caller holds
// r.changing.
func (r *roster) adopt(m members.Member) (*Node, error) {
	addr, _ := netip.ParseAddrPort(m.Address)
	n := r.makeNode(m.Name, addr, m.Meta())
	switch err := r.checkNode(n); {
	case err != nil:
		return nil, err
	case !addr.IsValid() || m.Name == "":
		return nil, fmt.Errorf("%w: it needs a name and an IP address, but the member advertises %q", errUnlistable, m.Address)
	case len(n.Meta) > MetaMaxSize:
		return nil, fmt.Errorf("%w: its metadata has %d bytes, but the limit is %d", errUnlistable, len(n.Meta), MetaMaxSize)
	}
	return n, nil
}

// check returns the reason why CIDRsAllowed or Alive refuses the member that desc describes, or nil. As in memberlist, they
// apply to the advertised address. A member that advertises no IP address is judged by the source of its connection.
func (r *roster) check(desc *gossip.NodeDescriptor, source string) error {
	advertised, _ := netip.ParseAddrPort(desc.GetAddress().GetAddress())
	from, _ := netip.ParseAddrPort(source)
	r.changing.Lock()
	defer r.changing.Unlock()
	return r.checkNode(r.makeNode(desc.Name, cmp.Or(advertised, from), desc.Meta))
}

// checkNode applies Alive to n, and CIDRsAllowed if its address is known. The caller holds r.changing.
func (r *roster) checkNode(n *Node) error {
	if err := r.conf.IPAllowed(n.Addr); err != nil && n.Addr != nil {
		return err
	}
	if r.conf.Alive == nil {
		return nil
	}
	return r.conf.Alive.NotifyAlive(n)
}

func (r *roster) makeNode(name string, addr netip.AddrPort, meta []byte) *Node {
	c := r.conf
	return &Node{
		Name: name, Addr: net.IP(addr.Addr().AsSlice()), Port: addr.Port(), Meta: meta,
		// A native member has no protocol versions. Those of the local member pass any check of compatibility.
		PMin: ProtocolVersionMin, PMax: ProtocolVersionMax, PCur: c.ProtocolVersion,
		DMin: c.DelegateProtocolMin, DMax: c.DelegateProtocolMax, DCur: c.DelegateProtocolVersion,
	}
}

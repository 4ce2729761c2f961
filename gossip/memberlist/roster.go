package memberlist

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	ml "github.com/hashicorp/memberlist"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// A peer is a living member according to Grapevine. The zero peer stands for none.
type peer struct {
	members.Member
	isBridge bool
	isFull   bool // see fullAttribute
}

func (p peer) isNative() bool { return p.NodeID != 0 && !p.isBridge }
func (p peer) isAlive() bool  { return p.NodeID != 0 && p.State == members.StateAlive }

// An entry is what the two protocols know about one name. Its nodes are immutable.
type entry struct {
	listed *Node // nil unless memberlist lists the member
	peer   peer

	// The field adopted is the peer as a Node, if the application is shown the member on Grapevine's authority. That begins
	// when the peer is native, and lasts for as long as it lives. A native member that restarts as a bridge would
	// otherwise disappear until memberlist has heard of it.
	adopted *Node
}

// shown returns the member as the application sees it, or nil.
func (e entry) shown() *Node {
	if e.peer.isBridge {
		return cmp.Or(e.listed, e.adopted)
	}
	return cmp.Or(e.adopted, e.listed) // memberlist takes seconds to notice that a bridge has restarted as native
}

// isLegacy reports whether only memberlist is known to reach the member. A suspect counts, because it may have been
// restarted with an old build.
func (e entry) isLegacy() bool {
	return e.listed != nil && !(e.peer.isAlive() && !e.peer.isFull && e.peer.Address == e.shown().Address())
}

// A census counts the entries of a roster, including that of the local member.
type census struct{ members, listed, legacy, peers, native int }

func (c *census) add(e entry, n int) {
	count := func(field *int, applies bool) {
		if applies {
			*field += n
		}
	}
	count(&c.members, e.shown() != nil)
	count(&c.listed, e.listed != nil)
	count(&c.legacy, e.isLegacy())
	count(&c.peers, e.peer.NodeID != 0)
	count(&c.native, e.peer.isNative())
}

// A roster adds the native members to memberlist's members. It is the EventDelegate of the real memberlist, and calls the
// application's. It is safe for concurrent use.
type roster struct {
	conf    *Config
	node    *grapevine.Node
	log     *logger
	changed chan struct{} // signaled after each change
	isFull  atomic.Bool   // see setFull

	// The lock changing is held during a change and its callbacks, because memberlist promises that the methods of
	// its membership delegates are not called concurrently. Callers may hold memberlist's lock, but not the reverse.
	changing  sync.Mutex
	version   uint64 // the version of Grapevine's member list that entries reflects
	isDropped bool   // whether the Grapevine node has stopped

	mu      sync.Mutex       // guards the fields below; entries may also be read under changing
	entries map[string]entry // by name
	counts  census
	lost    map[string]string // the names of Grapevine's failed members, by address
}

func newRoster(conf *Config, node *grapevine.Node, log *logger) *roster {
	return &roster{
		conf: conf, node: node, log: log, changed: make(chan struct{}, 1),
		entries: make(map[string]entry), lost: make(map[string]string),
	}
}

func (r *roster) census() census {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts
}

func (r *roster) entry(name string) entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.entries[name]
}

func (r *roster) snapshot() map[string]entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.entries)
}

func (r *roster) legacyNames() (names []string) {
	for name, e := range r.snapshot() {
		if e.isLegacy() {
			names = append(names, name)
		}
	}
	return names
}

// members returns the members of list, with the adopted members added or in their place.
func (r *roster) members(list *ml.Memberlist) []*Node {
	all := list.Members()
	r.mu.Lock()
	defer r.mu.Unlock()
	all = slices.DeleteFunc(all, func(n *Node) bool { return r.entries[n.Name].adopted != nil })
	for _, e := range r.entries {
		if e.adopted != nil {
			all = append(all, e.shown())
		}
	}
	return all
}

// nameAt returns the name of the member at addr, or "". The result isLost is true if that member has failed.
func (r *roster) nameAt(addr string) (name string, isLost bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, e := range r.entries {
		if e.peer.Address == addr || e.listed != nil && e.listed.Address() == addr {
			return name, false
		}
	}
	name, isLost = r.lost[addr]
	return name, isLost
}

// noteAddress remembers the address of a failed member for as long as Grapevine does.
func (r *roster) noteAddress(e members.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lost[e.Was.Address] == e.Was.Name {
		delete(r.lost, e.Was.Address)
	}
	if e.Kind != members.Forgotten && e.Member.State == members.StateFailed {
		r.lost[e.Member.Address] = e.Member.Name
	}
}

// trustAddress records that the application has chosen addr as a seed, even if a failed member had that address.
func (r *roster) trustAddress(addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.lost, addr)
}

func (r *roster) NotifyJoin(n *Node)   { r.setListed(n, true, EventDelegate.NotifyJoin) }
func (r *roster) NotifyUpdate(n *Node) { r.setListed(n, true, EventDelegate.NotifyUpdate) }
func (r *roster) NotifyLeave(n *Node)  { r.setListed(n, false, EventDelegate.NotifyLeave) }

// NotifyAlive keeps memberlist from calling the application's AliveDelegate concurrently with adopt.
func (r *roster) NotifyAlive(n *Node) error {
	r.changing.Lock()
	defer r.changing.Unlock()
	return r.conf.Alive.NotifyAlive(n)
}

// setListed applies an event of memberlist. Unless the member is adopted, the application receives it unchanged.
func (r *roster) setListed(n *Node, isListed bool, forward func(EventDelegate, *Node)) {
	r.changing.Lock()
	defer r.changing.Unlock()
	e := r.entries[n.Name]
	e.listed = nil
	if isListed {
		snapshot := *n // memberlist modifies its nodes in place
		e.listed = &snapshot
	}
	if isListed && n.Name == r.conf.Name && !r.isDropped {
		e.peer = peer{Member: members.Member{NodeID: r.node.GetNodeID(), Name: n.Name, Address: n.Address()}, isBridge: true}
		r.describe(n)
	}
	was := r.store(n.Name, e)
	if e.adopted != nil {
		r.notify(was.shown(), e.shown())
	} else if r.conf.Events != nil {
		forward(r.conf.Events, n)
	}
}

// setFull tells the other bridges whether the Grapevine node is dropping entries.
func (r *roster) setFull(isFull bool) {
	if r.isFull.Swap(isFull) == isFull {
		return
	}
	r.changing.Lock()
	defer r.changing.Unlock()
	if self := r.entries[r.conf.Name].listed; self != nil && !r.isDropped {
		r.describe(self)
	}
}

// describe publishes the descriptor of the local member. The caller holds r.changing.
func (r *roster) describe(self *Node) {
	if err := r.node.SetNodeDescriptor(bridgeDescriptor(self.Meta, r.isFull.Load())); err != nil {
		r.log.warn("the Grapevine node keeps its previous descriptor and metadata: %v", err)
	}
}

// refresh applies Grapevine's current member list.
func (r *roster) refresh() {
	r.changing.Lock()
	defer r.changing.Unlock()
	version := r.node.MembersVersion()
	if version == r.version || r.isDropped {
		return
	}
	r.version = version
	living := make(map[string]members.Member)
	for _, m := range r.node.Members() {
		// Two members can have one name if their IDs are not derived from it.
		if other, ok := living[m.Name]; !ok || other.State != members.StateAlive {
			living[m.Name] = m
		}
	}
	living[r.conf.Name] = r.entries[r.conf.Name].peer.Member // setListed maintains the local member
	r.setPeers(living)
}

// dropGrapevine removes all peers, because the Grapevine node has stopped.
func (r *roster) dropGrapevine() {
	r.changing.Lock()
	defer r.changing.Unlock()
	r.isDropped = true
	r.setPeers(nil)
}

func (r *roster) setPeers(living map[string]members.Member) {
	for name := range r.entries {
		r.setPeer(name, living[name])
	}
	for name, m := range living {
		r.setPeer(name, m)
	}
}

// setPeer records that Grapevine lists m, which may be the zero Member, under a name.
func (r *roster) setPeer(name string, m members.Member) {
	was := r.entries[name]
	if was.peer.Member == m {
		return
	}
	attrs := m.Descriptor().GetAttrs().GetAttrs()
	e := entry{listed: was.listed, peer: peer{m, slices.Contains(attrs, bridgeAttribute), slices.Contains(attrs, fullAttribute)}}
	if e.peer.isNative() || e.peer.isBridge && was.adopted != nil {
		var err error
		if e.adopted, err = r.adopt(m); err != nil {
			r.log.warn("ignoring the announcement of member %q: %v", name, err)
			e.adopted = was.adopted // as in memberlist, a refused update does not remove a member
		}
	}
	r.store(name, e)
	r.notify(was.shown(), e.shown())
}

// adopt converts m to a Node, and applies the checks that memberlist applies to its own members.
func (r *roster) adopt(m members.Member) (*Node, error) {
	addr, err := netip.ParseAddrPort(m.Address)
	if err != nil || m.Name == "" {
		return nil, fmt.Errorf("memberlist needs a name and an IP address, but the member advertises %q", m.Address)
	}
	c := r.conf
	n := &Node{
		Name: m.Name, Addr: net.IP(addr.Addr().AsSlice()), Port: addr.Port(), Meta: m.Meta(),
		// A native member has no protocol versions. Those of the local member pass any check of compatibility.
		PMin: ProtocolVersionMin, PMax: ProtocolVersionMax, PCur: c.ProtocolVersion,
		DMin: c.DelegateProtocolMin, DMax: c.DelegateProtocolMax, DCur: c.DelegateProtocolVersion,
	}
	if len(n.Meta) > MetaMaxSize {
		return nil, fmt.Errorf("its metadata has %d bytes, but memberlist's limit is %d", len(n.Meta), MetaMaxSize)
	}
	if err := c.IPAllowed(n.Addr); err != nil || c.Alive == nil {
		return n, err
	}
	return n, c.Alive.NotifyAlive(n)
}

// store replaces the entry of a name, and returns the previous one.
func (r *roster) store(name string, e entry) (was entry) {
	defer signal(r.changed)
	r.mu.Lock()
	defer r.mu.Unlock()
	was = r.entries[name]
	r.counts.add(was, -1)
	r.counts.add(e, 1)
	if r.entries[name] = e; e == (entry{}) {
		delete(r.entries, name)
	}
	return was
}

// notify tells the application how a member has changed. In memberlist, a member has to leave to change its address.
func (r *roster) notify(was, now *Node) {
	app := r.conf.Events
	if app == nil {
		return
	}
	if was != nil && now != nil && was.Address() == now.Address() {
		if !bytes.Equal(was.Meta, now.Meta) {
			app.NotifyUpdate(now)
		}
		return
	}
	if was != nil {
		app.NotifyLeave(was)
	}
	if now != nil {
		app.NotifyJoin(now)
	}
}

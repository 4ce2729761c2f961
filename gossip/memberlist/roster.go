package memberlist

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	ml "github.com/hashicorp/memberlist"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// maxAddresses bounds roster.addresses. Forgetting an address only causes dials whose links the gate refuses.
const maxAddresses = 8192

// A peer is a member according to Grapevine. The zero peer stands for none.
type peer struct {
	members.Member
	isBridge      bool
	isFull        bool  // see fullAttribute
	sendsReceipts bool  // see receiptsAttribute
	token         token // empty for native members
}

func makePeer(m members.Member) peer {
	p := peer{Member: m}
	for _, a := range m.Descriptor().GetAttrs().GetAttrs() {
		p.isBridge = p.isBridge || a == bridgeAttribute
		p.isFull = p.isFull || a == fullAttribute
		p.sendsReceipts = p.sendsReceipts || a == receiptsAttribute
		if t, ok := strings.CutPrefix(a, tokenAttribute); ok {
			p.token = token(t)
		}
	}
	return p
}

func (p peer) isNative() bool  { return p.NodeID != 0 && !p.isBridge }
func (p peer) isAlive() bool   { return p.NodeID != 0 && p.State == members.StateAlive }
func (p peer) hasFailed() bool { return p.NodeID != 0 && p.State == members.StateFailed }

// An entry is what the two protocols know about one name. Its nodes are immutable.
type entry struct {
	listed *Node // nil unless memberlist lists the member
	peer   peer  // the zero peer unless the member is living

	isRefused bool // whether the member is a peer, but Alive or CIDRsAllowed keeps it off the list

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

// isShownAt reports whether either protocol shows the member at addr.
func (e entry) isShownAt(addr string) bool {
	return e.listed != nil && e.listed.Address() == addr || e.adopted != nil && e.adopted.Address() == addr
}

// isLegacy reports whether only memberlist is known to reach the member. A suspect counts, because it may have been
// restarted on memberlist alone.
func (e entry) isLegacy() bool {
	return e.listed != nil && !(e.peer.isAlive() && !e.peer.isFull && e.peer.Address == e.shown().Address())
}

// A census counts the entries of a roster, including that of the local member.
type census struct{ members, listed, legacy, peers, native, refused, suspects int }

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
	count(&c.native, e.peer.isNative() && !e.isRefused)
	count(&c.refused, e.isRefused)
	count(&c.suspects, e.peer.isBridge && !e.peer.isAlive())
}

// A roster adds the native members to memberlist's members. It is the EventDelegate of the real memberlist, and calls the
// application's. It is safe for concurrent use.
type roster struct {
	conf      *Config
	token     token
	log       *logger
	onRefused func(name string)              // called when a peer is refused; must not block
	changed   chan struct{}                  // signaled after each change
	node      atomic.Pointer[grapevine.Node] // nil while no node is running; changes only under the lock changing

	// The lock changing is held during a change and its callbacks, because memberlist promises that the methods of
	// its membership delegates are not called concurrently. Callers may hold memberlist's lock, but not the reverse.
	changing sync.Mutex
	version  uint64 // the version of Grapevine's member list that entries reflects

	describing sync.Mutex // guards the fields below, and orders the changes of the descriptor
	meta       []byte
	isFull     bool

	mu        sync.Mutex       // guards the fields below; entries may also be read under changing
	entries   map[string]entry // by name
	counts    census
	failed    map[string]peer // Grapevine's failed members, by name
	failedAt  time.Time       // when a bridge last failed
	addresses map[string]bool // the addresses of past and present peers; at most maxAddresses
	ring      ring            // nil if it has to be computed again
}

func newRoster(conf *Config, t token, log *logger, onRefused func(name string)) *roster {
	return &roster{
		conf: conf, token: t, log: log, onRefused: onRefused, changed: make(chan struct{}, 1),
		entries: make(map[string]entry), failed: make(map[string]peer), addresses: make(map[string]bool),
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

// nameAt returns the name of the member at addr, or "".
func (r *roster) nameAt(addr string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, e := range r.entries {
		if e.peer.Address == addr || e.isShownAt(addr) {
			return name
		}
	}
	return ""
}

// hasPeerAt reports whether a living peer that is not refused has the address addr. It reads the node's member list,
// because the entries wait for the application's callbacks.
func (r *roster) hasPeerAt(addr string) bool {
	node := r.node.Load()
	return node != nil && slices.ContainsFunc(node.Members(), func(m members.Member) bool {
		return m.Address == addr && !r.entry(m.Name).isRefused
	})
}

// wasPeerAt reports whether a peer has had the address addr.
func (r *roster) wasPeerAt(addr string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.addresses[addr]
}

// noteEvent remembers the address of a member, and a failed member for as long as Grapevine does.
func (r *roster) noteEvent(e members.Event) {
	defer signal(r.changed)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.addresses) >= maxAddresses {
		clear(r.addresses)
	}
	r.addresses[e.Member.Address] = true
	delete(r.failed, e.Was.Name)
	if p := makePeer(e.Member); e.Kind != members.Forgotten && p.hasFailed() {
		r.failed[p.Name] = p
		if p.isBridge && e.Kind == members.Failed {
			r.failedAt = time.Now()
		}
	}
}

// needsGossip reports whether some member depends on memberlist's gossip. That is a legacy member, or a bridge that is suspected or
// has failed within GossipToTheDeadTime. memberlist still gossips to the failed bridge, and reaches it right after a partition, when
// it has no links yet.
func (r *roster) needsGossip() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts.legacy+r.counts.suspects > 0 || time.Since(r.failedAt) < r.conf.GossipToTheDeadTime
}

// failedBridges returns the failed members that are bridges, by name.
func (r *roster) failedBridges() map[string]peer {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := maps.Clone(r.failed)
	maps.DeleteFunc(all, func(_ string, p peer) bool { return !p.isBridge })
	return all
}

func (r *roster) NotifyJoin(n *Node)   { r.setListed(n, true, EventDelegate.NotifyJoin) }
func (r *roster) NotifyUpdate(n *Node) { r.setListed(n, true, EventDelegate.NotifyUpdate) }
func (r *roster) NotifyLeave(n *Node)  { r.setListed(n, false, EventDelegate.NotifyLeave) }

// NotifyAlive keeps memberlist from calling the application's AliveDelegate concurrently with adopt.
func (r *roster) NotifyAlive(n *Node) error {
	r.changing.Lock()
	defer r.changing.Unlock()
	err := r.conf.Alive.NotifyAlive(n)
	if e := r.entries[n.Name]; err != nil && e.shown() == nil && e.peer.Address == n.Address() {
		e.isRefused = true
		r.store(n.Name, e)
	}
	return err
}

// setListed applies an event of memberlist. Unless the member is adopted, the application receives it unchanged.
func (r *roster) setListed(n *Node, isListed bool, forward func(EventDelegate, *Node)) {
	r.changing.Lock()
	defer r.changing.Unlock()
	e := r.entries[n.Name]
	e.listed = nil
	if isListed {
		snapshot := *n // memberlist modifies its nodes in place
		e.listed, e.isRefused = &snapshot, false
	}
	if isListed && n.Name == r.conf.Name {
		e.peer = r.localPeer(n)
		r.setMeta(n.Meta)
	}
	was := r.store(n.Name, e)
	if e.adopted != nil {
		r.notify(was.shown(), e.shown())
	} else if r.conf.Events != nil {
		forward(r.conf.Events, n)
	}
	if e.peer.isNative() && e.shown() == nil { // a refusal had no effect while memberlist listed the member's previous run
		r.updatePeer(n.Name, e.peer.Member)
	}
}

// localPeer returns the peer of the local member, which memberlist lists as self.
func (r *roster) localPeer(self *Node) peer {
	node := r.node.Load()
	if node == nil || self == nil {
		return peer{}
	}
	return peer{NodeID: node.GetNodeID(), Name: self.Name, Address: self.Address(), isBridge: true}
}

// refresh applies Grapevine's current member list.
func (r *roster) refresh() {
	r.changing.Lock()
	defer r.changing.Unlock()
	r.refreshLocked()
}

// recheck is like refresh, but does nothing while a change is in progress. It must be called periodically, because refresh may have
// read a brief state of a member, and the watch reports nothing when that state ends.
func (r *roster) recheck() {
	if r.changing.TryLock() {
		defer r.changing.Unlock()
		r.refreshLocked()
	}
}

func (r *roster) refreshLocked() {
	node := r.node.Load()
	if node == nil || node.MembersVersion() == r.version {
		return
	}
	r.version = node.MembersVersion()
	living := make(map[string]members.Member)
	for _, m := range node.Members() {
		// Two members can have one name if their IDs are not derived from it.
		if other, ok := living[m.Name]; !ok || other.State != members.StateAlive {
			living[m.Name] = m
		}
	}
	living[r.conf.Name] = r.entries[r.conf.Name].peer.Member // setListed maintains the local member
	r.setPeers(living)
}

// setNode forgets the peers of the previous node, and follows node unless it is nil.
func (r *roster) setNode(node *grapevine.Node) {
	r.changing.Lock()
	defer r.changing.Unlock()
	r.node.Store(node)
	r.version = 0
	r.setPeers(nil)
	self := r.entries[r.conf.Name]
	self.peer = r.localPeer(self.listed)
	r.store(r.conf.Name, self)
	r.describe(func() bool { return true })
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.failed)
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
	if r.entries[name].peer.Member != m {
		r.updatePeer(name, m)
	}
}

// reconsider asks again about the native members that have been refused, as memberlist does whenever it exchanges state.
func (r *roster) reconsider() {
	r.changing.Lock()
	defer r.changing.Unlock()
	for name, e := range r.entries {
		if e.isRefused && e.peer.isNative() {
			r.updatePeer(name, e.peer.Member)
		}
	}
}

func (r *roster) updatePeer(name string, m members.Member) {
	was := r.entries[name]
	e := entry{listed: was.listed, peer: makePeer(m)}
	if e.peer.isNative() || e.peer.isBridge && was.adopted != nil {
		var err error
		if e.adopted, err = r.adopt(m); err != nil {
			r.log.warn("ignoring the announcement of member %q: %v", name, err)
			e.adopted = was.adopted // as in memberlist, a refused update does not remove a member
			e.isRefused = e.shown() == nil && !errors.Is(err, errUnlistable)
		}
	} else {
		e.isRefused = was.isRefused && e.peer.isBridge && e.peer.token == was.peer.token
	}
	r.store(name, e)
	r.notify(was.shown(), e.shown())
}

// store replaces the entry of a name, and returns the previous one.
func (r *roster) store(name string, e entry) (was entry) {
	defer func() {
		signal(r.changed)
		if e.isRefused && !was.isRefused {
			r.onRefused(name)
		}
	}()
	r.mu.Lock()
	defer r.mu.Unlock()
	was, r.ring = r.entries[name], nil
	r.counts.add(was, -1)
	r.counts.add(e, 1)
	r.entries[name] = e
	if e == (entry{}) {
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

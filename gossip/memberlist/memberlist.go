package memberlist

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	ml "github.com/hashicorp/memberlist"

	"github.com/grapevine-go/grapevine"
)

// A Mode selects the protocols that a member runs.
type Mode string

// The values of a Mode, and of the environment variable GRAPEVINE_MODE.
const (
	ModeBridge     Mode = "bridge"     // memberlist and Grapevine
	ModeMemberlist Mode = "memberlist" // only memberlist, unmodified
)

// Options holds the settings that are not in [Config]. A nil *Options is equivalent to the zero value.
type Options struct {
	// Mode selects the protocols. The default is the value of the environment variable GRAPEVINE_MODE, which lets an
	// operator roll back without a new build, or else ModeBridge.
	Mode Mode

	// Configure, if not nil, is called with the configuration of a bridge's Grapevine node, to set fields such as Dir,
	// Persist, Zone, Setup and Logger. The node's identity, metadata, network and seeds come from memberlist, and
	// setting them is an error. Setup is called again for each node that replaces a stopped one.
	//
	// If [Memberlist.Grapevine] would return nil because there is no key, setting Setup, Dir or Store is an error that wraps
	// gossip.ErrConfig. Set AllowPlaintext if you trust everyone on the network. On a bridge, that field only permits the use
	// of the node; memberlist's settings decide which links are encrypted.
	Configure func(*grapevine.Config)

	// BroadcastID, if not nil, identifies the application's broadcasts, so that the bridge need not guess which of them only
	// relay a message that the member has received. Set it if the application changes a message before it rebroadcasts it, or
	// rebroadcasts it more than 20 ms after NotifyMsg.
	//
	// It must return the same string for a message and for all of its rebroadcast copies, and different strings for
	// messages that say different things, such as the sender's name and a version. A message counts as a copy if the member has
	// received one with the same ID in the last minute. A copy is normally not sent, so a reply or a write that shares an ID with
	// another member's message is lost. A message whose ID is empty is never a copy.
	//
	// Without BroadcastID, bridges that notice changed or late copies fall back to memberlist's gossip for ten minutes at a
	// time, even if the option is deployed meanwhile. Fewer than ten bridges notice only some copies. A bridge that has
	// fallen back does worse than memberlist when it is short of CPU time.
	//
	// BroadcastID is called concurrently, and also for best-effort messages, so it must accept any bytes. It must not modify
	// or retain msg, or call the Memberlist.
	BroadcastID func(msg []byte) string
}

// A Memberlist is a running member of a cluster. It is safe for concurrent use.
//
// It has all methods of [github.com/hashicorp/memberlist.Memberlist], or of the fork that replaces that module. Those
// that are not listed here, such as LocalNode, behave as documented there.
type Memberlist struct {
	*list
	bridge *bridge // nil if only memberlist runs
}

// list gives the embedded field of Memberlist an unexported name.
type list = ml.Memberlist

// Create is [CreateWithOptions] with the default options.
func Create(conf *Config) (*Memberlist, error) { return CreateWithOptions(conf, nil) }

// CreateWithOptions starts a member, which is alone until it calls [Memberlist.Join] or another member joins it. The
// caller must call [Memberlist.Shutdown], and must not modify conf afterward. As in memberlist, conf receives the
// port that was picked for a BindPort of 0, and a Keyring for its SecretKey.
//
// If Grapevine cannot run with a configuration that memberlist accepts, for example because Name contains a line break,
// the member logs that and runs only memberlist. With [Options.Configure], it returns the error instead.
func CreateWithOptions(conf *Config, opts *Options) (*Memberlist, error) {
	opts = cmp.Or(opts, new(Options))
	switch mode := cmp.Or(opts.Mode, Mode(os.Getenv("GRAPEVINE_MODE")), ModeBridge); mode {
	case ModeBridge:
		return createBridge(conf, opts)
	case ModeMemberlist:
		return createLegacy(conf)
	default:
		return nil, fmt.Errorf("memberlist: Options.Mode or GRAPEVINE_MODE is %q, want %q or %q", mode, ModeBridge, ModeMemberlist)
	}
}

func createLegacy(conf *Config) (*Memberlist, error) {
	l, err := ml.Create(conf)
	if err != nil {
		return nil, err
	}
	return &Memberlist{list: l}, nil
}

// Grapevine returns the bridge's Grapevine node, or nil if the member has started without one, as in [ModeMemberlist].
// The node's entries, calls and events do not reach the members that [Memberlist.Legacy] lists.
//
// Grapevine also returns nil, and logs the reason once, if anyone could read the node's entries. That is the case if the member
// accepts plaintext and other machines may reach it, unless [Options.Configure] sets AllowPlaintext. A member accepts plaintext if
// it has no key, or if GossipVerifyIncoming is off. It is out of reach only if its Transport is a
// [MockTransport], or if it has no Transport and its BindAddr is a loopback IP address.
//
// The Memberlist owns the node and its descriptor, so use UpdateNode instead of SetMeta, and Leave and Shutdown instead of
// Close. If the node stops, its Done channel is closed, and the member carries on with memberlist. Unless the application
// has closed the node, the bridge then tries to start another one, which later calls return.
func (m *Memberlist) Grapevine() *grapevine.Node {
	if m.bridge == nil {
		return nil
	}
	s := m.bridge.current.Load()
	if s.isWithheld {
		m.bridge.explainOnce.Do(func() { m.bridge.log.warn("Grapevine() returns nil: %v", errOpen) })
		return nil
	}
	m.bridge.isExposed.Store(true)
	return s.node
}

// Legacy returns the sorted names of the members that this member does not reach through Grapevine. Those are the members
// that are not upgraded, other bridges whose store is full and, for a few seconds, bridges that have just joined or failed.
// If this member does not run Grapevine, they are all members, including this one. The caller owns the result.
//
// A bridge also reports their number as the gauge memberlist.grapevine.legacy, beside memberlist's own metrics.
func (m *Memberlist) Legacy() []string {
	var names []string
	if m.bridge != nil {
		names = m.bridge.roster.legacyNames()
	} else {
		for _, n := range m.list.Members() {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}

// Members returns the living members, including this one and the native members. The caller must not modify the nodes.
func (m *Memberlist) Members() []*Node {
	if m.bridge == nil {
		return m.list.Members()
	}
	return m.bridge.roster.members(m.list)
}

// NumMembers returns the length of [Memberlist.Members].
func (m *Memberlist) NumMembers() int {
	if m.bridge == nil {
		return m.list.NumMembers()
	}
	return m.bridge.roster.census().members
}

// Join contacts each of the given hosts, and returns how many it has joined. It returns an error only if it has joined
// none. A bridge can also join through native members, for which it does not call Config.Merge.
//
// The Grapevine node links to the other bridges shortly after Join returns; see [Memberlist.Legacy].
func (m *Memberlist) Join(existing []string) (int, error) {
	if m.bridge == nil {
		return m.list.Join(existing)
	}
	return m.bridge.join(existing)
}

// UpdateNode publishes the result of the Delegate's NodeMeta, also to native members. It returns an error if memberlist has
// not finished announcing it within a positive timeout.
func (m *Memberlist) UpdateNode(timeout time.Duration) error {
	if m.bridge == nil {
		return m.list.UpdateNode(timeout)
	}
	return m.bridge.updateNode(timeout)
}

// Leave tells the other members that this one is leaving, and returns an error if memberlist needs longer than a positive
// timeout for that. A bridge also sends the broadcasts that are still queued, and uses up to two seconds of the timeout to
// let them arrive first and to hand over its writes. The member keeps running until Shutdown, but its Grapevine node can
// no longer write. As in memberlist, Leave must not be called after Shutdown.
//
// If no member has confirmed the node's writes, Leave logs a warning with gossip.ErrTooFewPeers instead of returning that
// error, because serf would abandon its departure. Shutdown does the same.
func (m *Memberlist) Leave(timeout time.Duration) error {
	if m.bridge == nil {
		return m.list.Leave(timeout)
	}
	return m.bridge.leave(timeout)
}

// Shutdown stops the member and releases its port. Without an earlier Leave, the other members report it as failed. A
// bridge first waits up to about three seconds for a peer to confirm its last broadcasts and writes.
//
// Shutdown may be called more than once. As in memberlist, it does not wait for delegates that are running. It returns an
// error if the Grapevine node could not persist its last changes.
func (m *Memberlist) Shutdown() error {
	if m.bridge == nil {
		return m.list.Shutdown()
	}
	return m.bridge.shutdown()
}

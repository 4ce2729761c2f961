package members

import (
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/printable"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// State is the liveness state of a member. The package documentation defines each state exactly.
type State uint8

// The states of a member.
const (
	StateAlive   State = iota // the member is running, as far as the local node knows
	StateSuspect              // another node has reported the member as unreachable
	StateFailed               // the member stayed suspect for too long, or its descriptor expired
	StateLeft                 // the member reported that it was leaving the cluster
)

// String returns the name of s in lower case.
func (s State) String() string {
	return nameOf("State", uint8(s), "alive", "suspect", "failed", "left")
}

// nameOf returns names[n], or a placeholder such as "State(9)" if n is out of range.
func nameOf(kind string, n uint8, names ...string) string {
	if int(n) < len(names) {
		return names[n]
	}
	return fmt.Sprintf("%s(%d)", kind, n)
}

// A Member is a snapshot of one node as seen by a [View]. The View does not modify it later. Members can be
// compared with ==. A test can construct one with a literal and [Member.WithMeta].
type Member struct {
	NodeID  gossip.NodeID // the member's ID, which is 0 only in the zero Member
	Name    string        // the member's Config.Name, or "" if it has no name
	Zone    string        // the member's zone (see [gossip.Config.Zone]), or "" if it has none or the zone is not a valid name
	Network string        // the network type of Address, such as "tcp"
	Address string        // the address that the member advertises in its latest descriptor
	State   State         // the member's state according to this View
	Since   time.Time     // when this View first observed State, on the local node's clock

	// DialOnly reports that the member sets [gossip.Config.DialOnly]. Its Address is then usually empty.
	DialOnly bool

	// Draining reports that the member wants no new work, usually because it is shutting down; see
	// [gossip.Gossip.SetDraining]. A change is an [Updated] event.
	Draining bool

	descriptor string // the member's latest descriptor, in protobuf encoding
}

// Equal reports whether m and other have the same fields and descriptor. Unlike ==, it compares Since with
// [time.Time.Equal]. go-cmp uses this method; to ignore Since, pass it gossiptest.InfoOptions.
func (m Member) Equal(other Member) bool {
	same := m.Since.Equal(other.Since)
	m.Since = other.Since
	return same && m == other
}

// Descriptor returns a copy of the member's latest descriptor. If the member has left, this is the last descriptor
// it published. Descriptor returns nil for the zero Member.
func (m Member) Descriptor() *gossip.NodeDescriptor {
	if m.NodeID == 0 {
		return nil
	}
	return syskeys.DecodeDescriptor([]byte(m.descriptor))
}

// Meta returns a copy of the metadata in the member's latest descriptor, or nil if there is none.
func (m Member) Meta() []byte { return syskeys.DecodeDescriptor([]byte(m.descriptor)).GetMeta() }

// WithMeta returns a copy of m whose metadata is a copy of meta. It is for tests and mocks, and has no effect on any
// node:
//
//	m := members.Member{NodeID: 1, Name: "web-1"}.WithMeta([]byte("10.0.0.1:80"))
//
// The other fields of the member's descriptor stay as they are, which in a Member literal is empty.
func (m Member) WithMeta(meta []byte) Member {
	// Neither call can fail: m.descriptor is empty or has been decoded before, and the encoder validates nothing.
	var d gossip.NodeDescriptor
	_ = d.UnmarshalVT([]byte(m.descriptor))
	d.Meta = meta
	encoded, _ := d.MarshalVT()
	m.descriptor = string(encoded)
	return m
}

// String formats m for logs, as "node 3 at 10.0.0.1:7946, suspect" or, if the member has a name, as `node 3 "web-1"
// at 10.0.0.1:7946, suspect`. A dial-only member without an address is formatted as "node 3 (dial-only), suspect".
// A draining member has the suffix ", draining" until it leaves.
func (m Member) String() string {
	state := m.State.String()
	if m.Draining && m.State != StateLeft {
		state += ", draining"
	}
	if m.DialOnly && m.Address == "" {
		return fmt.Sprintf("%s (dial-only), %s", m.label(), state)
	}
	return fmt.Sprintf("%s at %s, %s", m.label(), printable.String(m.Address), state)
}

// label formats the member's ID, followed by its name if it has one.
func (m *Member) label() string {
	if m.Name == "" {
		return fmt.Sprintf("node %d", m.NodeID)
	}
	return fmt.Sprintf("node %d %q", m.NodeID, m.Name)
}

// EventKind identifies the change that an [Event] reports.
type EventKind uint8

// The kinds of an [Event].
const (
	Joined         EventKind = iota // the member is new, or has rejoined after leaving
	Suspected                       // another node has reported the member as unreachable
	Recovered                       // the member is alive again after being suspect or failed
	Failed                          // the member stayed suspect for too long, or its descriptor expired
	Left                            // the member reported that it was leaving the cluster
	AddressChanged                  // the member advertises a new address
	Updated                         // a field of the member's descriptor other than the address changed
	Forgotten                       // the member was removed from the list
)

// String returns the name of k in lower case.
func (k EventKind) String() string {
	return nameOf("EventKind", uint8(k),
		"joined", "suspected", "recovered", "failed", "left", "address changed", "updated", "forgotten")
}

// An Event describes a change to one member.
type Event struct {
	Kind   EventKind // the kind of change
	Replay bool      // whether the change happened before the watch began
	Member Member    // the member after the change or, for Forgotten, just before its removal
	Was    Member    // the member as of its previous event, or the zero Member if there was none
}

// String formats e for logs, as in "node 3 failed" or "node 3 address changed from 10.0.0.1:7946 to 10.0.0.2:7946".
// If the member has a name, it appears in quotes after the ID.
func (e Event) String() string {
	if e.Kind == AddressChanged {
		return fmt.Sprintf("%s %v from %s to %s", e.Member.label(), e.Kind, e.Was.Address,
			e.Member.Address)
	}
	return fmt.Sprintf("%s %v", e.Member.label(), e.Kind)
}

// diff returns the events that describe how a member changed between an older and a newer snapshot. A nil snapshot
// means that the member was not on the list at that time. nextOlder is the snapshot to pass as the older one in the
// next call for the same member.
func diff(older, newer *Member) (events []Event, nextOlder *Member) {
	add := func(k EventKind) { events = append(events, Event{Kind: k, Member: *newer, Was: *older}) }
	switch {
	case older == nil && newer == nil:
		return nil, nil
	case older == nil && newer.State == StateLeft: // the member joined and left between two calls; report nothing
		return nil, nil
	case newer == nil:
		return []Event{{Kind: Forgotten, Member: *older, Was: *older}}, nil
	case older == nil:
		older = &Member{}
		add(Joined)
	case older.State == StateLeft && newer.State == StateLeft: // report nothing, even if it rejoined and left again
		return nil, newer
	case older.State == StateLeft:
		add(Joined)
	case older.State != newer.State && newer.State == StateAlive:
		add(Recovered)
	case older.State != newer.State && newer.State == StateLeft:
		add(Left)
		return events, newer
	}
	if older.State != newer.State && newer.State == StateSuspect {
		add(Suspected)
	}
	if older.State != newer.State && newer.State == StateFailed {
		add(Failed)
	}
	if len(events) > 0 && events[0].Kind == Joined {
		return events, newer
	}
	switch {
	case older.Network != newer.Network || older.Address != newer.Address:
		add(AddressChanged)
	case older.descriptor != newer.descriptor:
		add(Updated)
	}
	return events, newer
}

package members

import (
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// State is the state of a member.
type State uint8

// The states of a member.
const (
	StateAlive   State = iota // the node is there, as far as this node knows
	StateSuspect              // another node cannot reach it
	StateFailed               // it did not answer a suspicion, or its descriptor has expired
	StateLeft                 // it has announced that it leaves
)

// String returns the name of s, in lower case.
func (s State) String() string {
	return nameOf("State", uint8(s), "alive", "suspect", "failed", "left")
}

// nameOf returns the name of a constant, of which names has all.
func nameOf(kind string, n uint8, names ...string) string {
	if int(n) < len(names) {
		return names[n]
	}
	return fmt.Sprintf("%s(%d)", kind, n)
}

// Member is a node as a View sees it. It is a copy that belongs to the caller. Members can be
// compared with ==.
type Member struct {
	NodeID  gossip.NodeID // 0 only in the zero Member
	Name    string        // see gossip.Gossip.NodeName; "": it has none
	Network string        // of the address: "tcp"
	Address string        // where to dial it, as in its newest descriptor
	State   State         // as this View sees it
	Since   time.Time     // when this View first saw State, by the node's clock

	descriptor string // encoded
}

// Descriptor returns a copy of the newest descriptor of the member. For a member that has left, it
// is the last one before that. It is nil for the zero Member.
func (m Member) Descriptor() *gossip.NodeDescriptor {
	if m.NodeID == 0 {
		return nil
	}
	return syskeys.DecodeDescriptor([]byte(m.descriptor))
}

// String returns a form for logs: "node 3 at 10.0.0.1:7946, suspect", or `node 3 "web-1" at
// 10.0.0.1:7946, suspect` if the member has a name.
func (m Member) String() string {
	return fmt.Sprintf("%s at %s, %v", m.label(), m.Address, m.State)
}

// label returns the ID and, if there is one, the name of the member.
func (m *Member) label() string {
	if m.Name == "" {
		return fmt.Sprintf("node %d", m.NodeID)
	}
	return fmt.Sprintf("node %d %q", m.NodeID, m.Name)
}

// EventKind says what has happened to a member.
type EventKind uint8

// The kinds of an [Event].
const (
	Joined         EventKind = iota // the member is new, or back after it had left
	Suspected                       // another node cannot reach it
	Recovered                       // it was suspected or had failed, and is alive
	Failed                          // it did not answer a suspicion, or its descriptor has expired
	Left                            // it has announced that it leaves
	AddressChanged                  // it has another address
	Updated                         // its descriptor has changed in another way
	Forgotten                       // it is no longer listed
)

// String returns the name of k, in lower case.
func (k EventKind) String() string {
	return nameOf("EventKind", uint8(k),
		"joined", "suspected", "recovered", "failed", "left", "address changed", "updated", "forgotten")
}

// Event is a change of one member.
type Event struct {
	Kind   EventKind // what has happened
	Replay bool      // it happened before the watch began
	Member Member    // the member after the event; for Forgotten, before it
	Was    Member    // the member as of its last event; zero if there was none
}

// String returns a form for logs, such as "node 3 failed" or "node 3 address changed from
// 10.0.0.1:7946 to 10.0.0.2:7946". The name of the member, if it has one, follows the ID in quotes.
func (e Event) String() string {
	if e.Kind == AddressChanged {
		return fmt.Sprintf("%s %v from %s to %s", e.Member.label(), e.Kind, e.Was.Address,
			e.Member.Address)
	}
	return fmt.Sprintf("%s %v", e.Member.label(), e.Kind)
}

// diff returns the events that turn was into now. Either is nil if the member is not listed. base
// is the member to compare with next time.
func diff(was, now *Member) (events []Event, base *Member) {
	add := func(k EventKind) { events = append(events, Event{Kind: k, Member: *now, Was: *was}) }
	switch {
	case was == nil && now == nil:
		return nil, nil
	case was == nil && now.State == StateLeft: // joined and left between two calls
		return nil, nil
	case now == nil:
		return []Event{{Kind: Forgotten, Member: *was, Was: *was}}, nil
	case was == nil:
		was = &Member{}
		add(Joined)
	case was.State == StateLeft && now.State == StateLeft: // perhaps it was back meanwhile
		return nil, now
	case was.State == StateLeft:
		add(Joined)
	case was.State != now.State && now.State == StateAlive:
		add(Recovered)
	case was.State != now.State && now.State == StateLeft:
		add(Left)
		return events, now
	}
	if was.State != now.State && now.State == StateSuspect {
		add(Suspected)
	}
	if was.State != now.State && now.State == StateFailed {
		add(Failed)
	}
	if len(events) > 0 && events[0].Kind == Joined {
		return events, now
	}
	switch {
	case was.Network != now.Network || was.Address != now.Address:
		add(AddressChanged)
	case was.descriptor != now.descriptor:
		add(Updated)
	}
	return events, now
}

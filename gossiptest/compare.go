package gossiptest

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/equal"
)

// InfoOptions returns go-cmp options for comparing the state of two nodes while ignoring when and how that state
// reached each node. An exact comparison of the values that Grapevine returns needs no options. With these options:
//
//   - A [gossip.Info] is compared by its value, TTL and origin. Its timestamp, age, local expiry time, hop count,
//     how long it has been known, whether the node wrote it and whether it was announced are ignored. An empty value
//     equals nil.
//   - A [gossip.Event] is compared by its key, kind and Info. Replay and Dropped are ignored. A slice of events is
//     sorted by key first, keeping the order of events with the same key.
//   - A [gossip.Explanation] is compared without its Pending, Peer, Taken and Delay fields.
//   - A [members.Member] is compared by its descriptor and by all of its fields except Since.
//   - Protobuf messages, including descriptors and the system config, are compared as by proto.Equal.
//
// [Cluster.Converged] uses these options by default. They also work with cmp.Diff:
//
//	if diff := cmp.Diff(want, maps.Collect(g.Infos("order/")), gossiptest.InfoOptions()); diff != "" {
//		t.Errorf("entries differ (-want +got):\n%s", diff)
//	}
//
// Do not combine them with another comparer or transformer for the same types, because go-cmp panics if two apply.
// In particular, they already include protocmp.Transform.
func InfoOptions() gocmp.Option {
	return gocmp.Options{
		cmpopts.IgnoreFields(gossip.Info{}, "Stamp", "Expires", "Hops", "Age", "Known", "Own", "Announced"),
		cmpopts.IgnoreFields(gossip.Event{}, "Replay", "Dropped"),
		cmpopts.IgnoreFields(gossip.Explanation{}, "Pending", "Peer", "Taken", "Delay"),
		cmpopts.AcyclicTransformer("SortByKey", func(events []gossip.Event) []gossip.Event {
			return slices.SortedStableFunc(slices.Values(events), func(a, b gossip.Event) int { return cmp.Compare(a.Key, b.Key) })
		}),
		gocmp.Transformer("Member", func(m members.Member) comparedMember {
			return comparedMember{m.NodeID, m.Name, m.Zone, m.Network, m.Address, m.State, m.DialOnly, m.Draining, m.Meta(), m.Descriptor()}
		}),
		// Operation.Equal would keep these options from applying to the input and the output.
		gocmp.Transformer("Operation", func(o Operation) comparedOperation {
			return comparedOperation{o.Client, o.Input, o.Output, equal.Wrap(o.Err), o.Call, o.Return}
		}),
		gocmp.FilterPath(isValue, cmpopts.EquateEmpty()),
		protocmp.Transform(),
	}
}

// comparedMember holds the fields of a members.Member that InfoOptions compares.
type comparedMember struct {
	NodeID             gossip.NodeID
	Name, Zone         string
	Network, Address   string
	State              members.State
	DialOnly, Draining bool
	Meta               []byte // a Member without an ID has no Descriptor
	Descriptor         *gossip.NodeDescriptor
}

// comparedOperation holds the fields of an Operation.
type comparedOperation struct {
	Client        int
	Input, Output any
	Err           error
	Call, Return  time.Duration
}

// isValue reports whether p refers to the Value field of a gossip.Info.
func isValue(p gocmp.Path) bool {
	field, ok := p.Last().(gocmp.StructField)
	if !ok || field.Name() != "Value" {
		return false
	}
	return p.Index(-2).Type() == reflect.TypeFor[gossip.Info]()
}

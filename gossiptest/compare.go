package gossiptest

import (
	"cmp"
	"reflect"
	"slices"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// InfoOptions returns options for go-cmp that compare what two nodes hold, regardless of when and
// how it reached them:
//
//   - a gossip.Info by its value, lifetime and origin, ignoring its stamp, age, time known, local expiry and
//     hops, and whether a node wrote it itself;
//   - a gossip.Event by its key, kind and info, ignoring whether it is a replay and how many events were
//     dropped. Events in a slice are compared by key, and those of the same key in their order;
//   - a gossip.Explanation without the peer that delivered the info, the time of delivery and the delay;
//   - a members.Member by its ID, address, state and descriptor, ignoring when it entered that state;
//   - protobuf messages, including descriptors and the system config, by proto.Equal;
//   - an empty value equals nil.
//
// [Cluster.Converged] uses them by default. They also work with cmp.Diff:
//
//	if diff := cmp.Diff(want, maps.Collect(g.Infos("order/")), gossiptest.InfoOptions()); diff != "" {
//		t.Errorf("infos differ (-want +got):\n%s", diff)
//	}
//
// Do not combine them with another comparer or transformer for the same types, such as
// protocmp.Transform, which they include: go-cmp panics if two apply.
func InfoOptions() gocmp.Option {
	return gocmp.Options{
		cmpopts.IgnoreFields(gossip.Info{}, "Stamp", "Expires", "Hops", "Age", "Known", "Own"),
		cmpopts.IgnoreFields(gossip.Event{}, "Replay", "Dropped"),
		cmpopts.IgnoreFields(gossip.Explanation{}, "Pending", "Peer", "Taken", "Delay"),
		cmpopts.AcyclicTransformer("SortByKey", func(events []gossip.Event) []gossip.Event {
			return slices.SortedStableFunc(slices.Values(events), func(a, b gossip.Event) int { return cmp.Compare(a.Key, b.Key) })
		}),
		gocmp.Transformer("Member", func(m members.Member) comparedMember {
			return comparedMember{m.NodeID, m.Network, m.Address, m.State, m.Descriptor()}
		}),
		gocmp.FilterPath(isValue, cmpopts.EquateEmpty()),
		protocmp.Transform(),
	}
}

// shownMember contains the fields of a members.Member that are compared.
type comparedMember struct {
	NodeID           gossip.NodeID
	Network, Address string
	State            members.State
	Descriptor       *gossip.NodeDescriptor
}

// isValue reports whether a path leads to the value of an info.
func isValue(p gocmp.Path) bool {
	field, ok := p.Last().(gocmp.StructField)
	if !ok || field.Name() != "Value" {
		return false
	}
	return p.Index(-2).Type() == reflect.TypeFor[gossip.Info]()
}

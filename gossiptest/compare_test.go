package gossiptest

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// TestInfoOptionsEquality checks which values InfoOptions treats as equal.
func TestInfoOptionsEquality(t *testing.T) {
	info := gossip.Info{Value: []byte("paid"), TTL: time.Minute, NodeID: 3}
	there := info
	there.Stamp, there.Expires, there.Hops, there.Age = time.Unix(1, 0), time.Unix(61, 0), 2, time.Second
	info.Own = true
	with := func(change func(*gossip.Info)) gossip.Info {
		other := info
		change(&other)
		return other
	}
	event := gossip.Event{Kind: gossip.Added, Key: "a", Info: info}
	replay := gossip.Event{Kind: gossip.Added, Key: "a", Info: there, Replay: true, Dropped: 7}
	gone, other := gossip.Event{Kind: gossip.Deleted, Key: "a"}, gossip.Event{Kind: gossip.Added, Key: "b"}
	descriptor := &gossip.NodeDescriptor{NodeId: 3}
	copied := proto.Clone(descriptor) // including cached fields
	_ = proto.Size(copied)
	type view map[string]any

	for _, c := range []struct {
		name string
		a, b any
		same bool
	}{
		{"an info elsewhere", info, there, true},
		{"infos by key", map[string]gossip.Info{"a": info}, map[string]gossip.Info{"a": there}, true},
		{"another key", map[string]gossip.Info{"a": info}, map[string]gossip.Info{"b": info}, false},
		{"another value", info, with(func(i *gossip.Info) { i.Value = []byte("due") }), false},
		{"no value", info, with(func(i *gossip.Info) { i.Value = nil }), false},
		{"an empty value", gossip.Info{Value: []byte{}}, gossip.Info{}, true},
		{"other empty fields are not", view{"x": []byte{}}, view{"x": []byte(nil)}, false},
		{"another lifetime", info, with(func(i *gossip.Info) { i.TTL++ }), false},
		{"another origin", info, with(func(i *gossip.Info) { i.NodeID++ }), false},
		{"an event elsewhere", event, replay, true},
		{"events of other keys in another order", []gossip.Event{event, other, gone}, []gossip.Event{other, replay, gone}, true},
		{"events of a key in another order", []gossip.Event{event, gone}, []gossip.Event{gone, event}, false},
		{"one event less", []gossip.Event{event, event}, []gossip.Event{event}, false},
		{"an explanation elsewhere", gossip.Explanation{Key: "a", Info: info, Seq: 1}, gossip.Explanation{Key: "a", Info: there, Seq: 1, Taken: time.Unix(1, 0), Delay: 1}, true},
		{"another explanation", gossip.Explanation{Key: "a", Seq: 1}, gossip.Explanation{Key: "a", Seq: 2}, false},
		{"a descriptor", descriptor, copied, true},
		{"another descriptor", view{"node": descriptor}, view{"node": &gossip.NodeDescriptor{NodeId: 4}}, false},
		{"a member", []members.Member{{NodeID: 3}}, []members.Member{{NodeID: 3, Since: time.Unix(1, 0)}}, true},
		{"a member in another state", members.Member{}, members.Member{State: members.StateFailed}, false},
	} {
		if same := cmp.Equal(c.a, c.b, InfoOptions()); same != c.same {
			t.Errorf("%s: Equal = %v, want %v", c.name, same, c.same)
		}
	}
}

// TestConvergedIgnoresLocalFields checks that, by default, Converged ignores the fields of an entry that differ
// from host to host, and that explicit options override this.
func TestConvergedIgnoresLocalFields(t *testing.T) {
	body := func(opts ...cmp.Option) func(s *Sim) {
		return func(s *Sim) {
			c := NewCluster(s, 3, newMember)
			s.At(0, func() { _ = c.App(0).AddInfo("order/1", []byte("paid"), time.Hour) })
			s.RunFor(time.Second)
			c.Converged(time.Second, func(m member) any { return maps.Collect(m.Infos("order/")) }, opts...)
		}
	}
	Run(t, body())
	if text := failing(t, body(cmp.Options{})); !strings.Contains(text, "Hops:") {
		t.Errorf("with options that ignore nothing, hosts agree although hops differ:\n%s", text)
	}
}

// A filter that lists the fields to compare must not hide the steps that InfoOptions adds on the way to those fields.
func TestAllowListStillComparesDescriptors(t *testing.T) {
	a, b := &gossip.NodeDescriptor{Name: "a"}, &gossip.NodeDescriptor{Name: "b"}
	for name, isIgnored := range map[string]func(cmp.Path) bool{
		"struct fields": func(p cmp.Path) bool {
			f, ok := p.Last().(cmp.StructField)
			return ok && f.Name() != "Name"
		},
		"protobuf fields": func(p cmp.Path) bool {
			f, ok := p.Last().(cmp.MapIndex)
			return ok && f.Key().String() != "name"
		},
		"paths": func(p cmp.Path) bool { return p.String() != "" && p.String() != "Name" },
	} {
		for _, pair := range [][2]any{{a, b}, {[]any{a}, []any{b}}, {members.Member{Name: "a"}, members.Member{Name: "b"}}} {
			if cmp.Diff(pair[0], pair[1], InfoOptions(), cmp.FilterPath(isIgnored, cmp.Ignore())) == "" {
				t.Errorf("with a list of %s, %v equals %v", name, pair[0], pair[1])
			}
		}
	}
}

package threadtest_test

import (
	"runtime"
	"testing"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// Members reflects each event, and the node's own changes after Sync. MembersVersion covers every change.
func TestMembersReflectEventsAndOwnChanges(t *testing.T) {
	r, nodes := start(t, 2)
	changer := nodes[0]
	id := changer.GetNodeID()
	member := func(n *grapevine.Node) grapevine.Member {
		for _, m := range n.Members() {
			if m.NodeID == id {
				return m
			}
		}
		return grapevine.Member{}
	}

	r.loop(scaled(100), func(i int64) {
		r.ok(changer.SetMeta(enc(i)))
		r.ok(changer.Sync(t.Context()))
		r.want(dec(member(changer).Meta()) == i, "the metadata is old after Sync")
	})
	r.loop(scaled(100), func(i int64) {
		r.ok(changer.SetDraining(i%2 == 1))
		r.ok(changer.Sync(t.Context()))
		r.want(member(changer).Draining == (i%2 == 1), "Draining is old after Sync")
	})
	for _, n := range nodes {
		events := n.WatchMembers(t.Context())
		r.background(func() {
			var last int64
			for e := range events {
				if e.Member.NodeID != id || e.Kind == members.Left {
					continue
				}
				got := dec(e.Member.Meta())
				r.want(got >= last, "the events are out of order")
				r.want(dec(member(n).Meta()) >= got, "Members is older than an event")
				last = got
			}
		})
		r.loop(scaled(500), func(int64) {
			version := n.MembersVersion()
			before := member(n)
			runtime.Gosched()
			r.want(member(n) == before || n.MembersVersion() > version, "the list has changed, but not its version")
		})
	}
	r.run()
}

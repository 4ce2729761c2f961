package viewtest

import (
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestWithMeta(t *testing.T) {
	for _, plain := range []members.Member{{}, {NodeID: 7, Name: "web-1", Zone: "a", Draining: true}} {
		meta := []byte("\xff\x00")
		m := plain.WithMeta(meta)
		clear(meta)
		if got := string(m.Meta()); got != "\xff\x00" || plain.Meta() != nil {
			t.Errorf("%v: Meta() = %q in the copy and %q in the original, want only the copy to have it", plain, got, plain.Meta())
		}
		if m == plain || m != plain.WithMeta([]byte("other")).WithMeta(m.Meta()) || m.WithMeta(nil) != plain {
			t.Errorf("%v: == does not follow the metadata", plain)
		}
	}
}

func TestWithMetaKeepsTheDescriptor(t *testing.T) {
	n := gossiptest.NewNode(t, nil)
	if err := n.SetNodeDescriptor(&gossip.NodeDescriptor{Name: "web-1", Meta: []byte("old")}); err != nil {
		t.Fatal(err)
	}
	if err := n.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	listed := calls.For(n.Gossip).Members()[0]
	changed := listed.WithMeta([]byte("new"))
	if d := changed.Descriptor(); d.GetName() != "web-1" || string(d.GetMeta()) != "new" {
		t.Errorf("Descriptor() = %v, want the name web-1 and the new metadata", d)
	}
	if changed.WithMeta([]byte("old")) != listed {
		t.Error("restoring the metadata does not restore the member")
	}
}

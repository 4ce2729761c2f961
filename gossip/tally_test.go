package gossip_test

import (
	"errors"
	"runtime"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestTally(t *testing.T) {
	g := gossiptest.NewNode(t, nil).Gossip
	first, _ := g.Tally("hits")
	first.Add(3)
	runtime.GC()
	if again, _ := g.Tally("hits"); again != first {
		t.Error("two calls to Tally with one name returned different values")
	}
	if hits, _ := counter.New(g, "hits"); hits.Value() != 3 {
		t.Errorf("the counter of the same name has the value %d, want 3", hits.Value())
	}
	if _, err := g.Tally(""); !errors.Is(err, gossip.ErrBadKey) {
		t.Errorf(`Tally("") = %v, want ErrBadKey`, err)
	}
}

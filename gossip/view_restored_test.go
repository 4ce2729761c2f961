package gossip_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// TestViewOfRestoredEntries restarts a node whose view has SkipGone set and shows a persisted entry from the
// previous incarnation. Once the cluster confirms that it has the entry too, the view must hide it and report that
// through Changes.
func TestViewOfRestoredEntries(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		start(t, config(net, 1))
		var disk storage.Memory
		keeping := func() gossip.Config {
			c := config(net, 2)
			c.Store, c.KeepInfos = &disk, []string{"instances:"}
			return c
		}
		g, stop := startStop(t, keeping())
		pass(time.Second)
		if err := instances(nil).For("i").Put(t.Context(), g, instance{Addr: "x"}, nodetest.NoWait); err != nil {
			t.Fatal(err)
		}
		pass(time.Minute)
		if err := stop(); err != nil {
			t.Fatal(err)
		}
		again := nodetest.New(t, keeping())
		v := mustView(t, again, instances(nil), &gossip.ViewOptions[instance]{SkipGone: true})
		changes, err := v.Changes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		known := make(map[string]bool)
		go func() {
			for changed := range changes {
				for _, name := range changed {
					_, known[name] = v.Get(name)
				}
			}
		}()
		end := again.Start(t.Context())
		pass(time.Minute)
		if _, shown := v.Get("i"); shown || known["i"] {
			t.Errorf("the view shows the entry: %v, and the consumer of its changes: %v; want false", shown, known["i"])
		}
		if err := end(); err != nil {
			t.Fatal(err)
		}
	})
}

package persisttest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// A store can have chunks after a gap, if its writer deleted the chunks of a failed write in ascending order, and was
// interrupted. Once the node has filled the gap, it cannot tell them from the chunks of another process. It must still store everything.
func TestChunksAfterGap(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := new(countingStore)
		put := func(g *gossip.Gossip, key, value string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			nodetest.Must(t, g.Put(ctx, key, []byte(value), &gossip.WriteOptions{Stored: true}))
		}
		const writes = 3
		g, stop := nodetest.Run(t, nodetest.PersistentConfig(net, 1, store))
		for i := range writes {
			put(g, fmt.Sprint("kept:", i), "old")
		}
		stop()
		for _, key := range []string{"gossip.infos", "gossip.infos.copy", "gossip.infos.1"} {
			delete(store.values, key)
		}
		time.Sleep(time.Minute)

		cfg := nodetest.PersistentConfig(net, 1, store)
		log := nodetest.RecordLog(&cfg)
		g, stop = nodetest.Run(t, cfg)
		for i := range writes {
			put(g, fmt.Sprint("kept:", i), "new")
		}
		nodetest.Must(t, g.Status().StoreError)
		stop()
		if log.Count("taking the store over") != 1 {
			t.Errorf("the node has not taken the store over once:\n%s", log)
		}

		g, stop = nodetest.Run(t, nodetest.PersistentConfig(net, 1, store))
		defer stop()
		for i := range writes {
			nodetest.WantInfo(t, g, fmt.Sprint("kept:", i), "new")
		}
	})
}

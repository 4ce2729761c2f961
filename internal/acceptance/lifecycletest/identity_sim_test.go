package lifecycletest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// writer is a node that writes an entry as soon as it starts.
type writer struct {
	g *gossip.Gossip
	h *gossiptest.Host
}

func (a *writer) Run(ctx context.Context) error {
	stop := a.g.Start(ctx)
	if err := a.g.AddInfo(fmt.Sprint("by:", a.h.Index()), nil, 0); err != nil {
		return errors.Join(err, stop())
	}
	select {
	case <-ctx.Done():
	case <-a.g.Done():
	}
	return stop()
}

// TestCopiesOfOneStore starts five hosts together with copies of one Store, and then restarts some or all of them.
// Each must end up with a unique ID, under which all hosts see its descriptor and its entry.
func TestCopiesOfOneStore(t *testing.T) {
	seeds := 20
	if testing.Short() {
		seeds = 1
	}
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 5, func(h *gossiptest.Host) *writer {
			if h.Run() == 1 {
				if err := h.Store().Put(s.Context(), "gossip.node", []byte("7")); err != nil {
					s.Fatal(err)
				}
			}
			cfg := nodetest.ConfigWithStore(h)
			cfg.NodeID, cfg.KeepNodeID, cfg.Name = 0, true, fmt.Sprint("host", h.Index(), "run", h.Run())
			g := nodetest.New(s, cfg)
			return &writer{g, h}
		})
		s.Faults(
			fault.Fault{Kind: fault.Restart, At: 3 * time.Second, Nodes: []int{1}},
			fault.Fault{Kind: fault.Restart, At: 12 * time.Second, Nodes: []int{0, 1, 2, 3, 4}},
			fault.Fault{Kind: fault.Restart, At: 14 * time.Second, Nodes: []int{2, 3}},
		)
		s.RunFor(30 * time.Second)
		seen := map[gossip.NodeID]int{}
		for i := range 5 {
			id := c.App(i).g.GetNodeID()
			if j, ok := seen[id]; ok || id == 0 {
				s.Errorf("hosts %d and %d have ID %d", i, j, id)
			}
			seen[id] = i
			for j := range 5 {
				d, err := c.App(j).g.GetNodeDescriptor(id)
				if err != nil || d.Name != fmt.Sprint("host", i, "run", c.App(i).h.Run()) {
					s.Errorf("host %d has %v, %v of host %d", j, d, err, i)
				}
				if e, err := c.App(j).g.Explain(fmt.Sprint("by:", i)); err != nil || e.Info.NodeID != id {
					s.Errorf("host %d has by:%d from %d, %v; want %d", j, i, e.Info.NodeID, err, id)
				}
			}
		}
	})
}

package durabilitytest

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A program lists an external server by writing its descriptor. The repair must not wait for that server.
func TestRepairBesideWrittenDescriptor(t *testing.T) {
	for name, capabilities := range map[string]uint64{"without capabilities": 0, "copied from a member": uint64(wire.CapRollCalls)} {
		t.Run(name, func(t *testing.T) {
			runRepair(t, 3, func(c *cluster) {
				c.spoil(1)
				desc := &gossippb.NodeDescriptor{NodeId: 99, Address: nodetest.Descriptor(99, "n99:1").Address, Capabilities: capabilities}
				value, err := proto.Marshal(desc)
				c.must(err)
				c.must(c.App(1).AddInfo(gossip.MakeNodeIDKey(99), value, 0))
				c.RunFor(100 * time.Millisecond)
				c.must(c.repair(0, spoiled, "right", 3*time.Second))
				c.wantLasting("right", spoiled)
			})
		})
	}
}

// importValue sets Repair only if a write without it was blocked, so that a healthy key needs no roll call.
func importValue(ctx context.Context, g *gossip.Gossip, key, value string) error {
	opts := &gossip.WriteOptions{Version: time.Now()}
	if err := g.Put(ctx, key, []byte(value), opts); !errors.Is(err, gossip.ErrOldVersion) {
		return err
	}
	opts.Repair = true
	return g.Put(ctx, key, []byte(value), opts)
}

// Repair waits for all members even if the key is healthy. With the upgrade step, only a key that needs a repair does.
func TestRepairOfHealthyKey(t *testing.T) {
	for name, kind := range map[string]fault.Kind{"a member has just crashed": fault.Silence, "a member's disk fails": fault.StoreError} {
		t.Run(name, func(t *testing.T) {
			runRepair(t, 3, func(c *cluster) {
				write := func(key, value string) error {
					ctx, cancel := context.WithTimeout(c.Context(), 3*time.Second)
					defer cancel()
					return importValue(ctx, c.App(0), key, value)
				}
				c.spoil(1)
				c.must(write(spoiled, "right"))
				c.must(c.App(0).Delete(c.Context(), "config:deleted", &gossip.WriteOptions{Version: time.Now().Add(mistakenLead)}))
				c.must(write("config:deleted", "right"))

				c.inject(fault.Fault{Kind: kind, Nodes: []int{2}, For: 20 * time.Second})
				c.must(write("config:new", "first"))
				c.RunFor(100 * time.Millisecond)
				c.must(write("config:new", "right"))
				c.wantFailure(c.repair(0, "config:other", "right", 3*time.Second), context.DeadlineExceeded, "repaired on this node")
				c.wantLasting("right", spoiled, "config:deleted", "config:new", "config:other")
			})
		})
	}
}

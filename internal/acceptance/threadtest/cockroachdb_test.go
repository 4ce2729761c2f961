package threadtest_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
)

func TestOneDescriptorSetsTheNodeID(t *testing.T) {
	inBubble(t, func(r *race) {
		for range scaled(30) {
			g := nodetest.New(r.T, gossip.Config{ClusterID: "test", Transport: gossiptest.NewNetwork(nil, nil).Listen("n")})
			var winners atomic.Int64
			claim := func(id gossip.NodeID) func() {
				return func() {
					err := g.SetNodeDescriptor(nodetest.Descriptor(id, "n"))
					if errors.Is(err, gossip.ErrNodeIDSet) || !r.ok(err) {
						return
					}
					winners.Add(1)
					r.want(g.GetNodeID() == id, "GetNodeID = %d after the descriptor of node %d", g.GetNodeID(), id)
					r.ok(g.AddInfo("k", nil, 0))
				}
			}
			var stop func() error
			together(claim(1), claim(2), claim(3), func() { stop = g.Start(r.Context()) })
			r.want(winners.Load() == 1, "%d descriptors set the ID, want 1", winners.Load())
			r.ok(g.Sync(r.Context()))
			n := nodetest.CountInfos(g, gossip.KeyNodeIDPrefix+":")
			r.want(n == 1, "the node has %d descriptors, want 1", n)
			r.ok(stop())
		}
	})
}

// Three parties rewrite one entry: SetNodeDescriptor, SetDraining, and Run, which publishes a default descriptor.
func TestChangesOfDescriptorDoNotUndoEachOther(t *testing.T) {
	inBubble(t, func(r *race) {
		for i := range scaled(60) {
			cfg := nodetest.Config(gossiptest.NewNetwork(nil, nil), 1)
			if i%2 == 0 { // Run loads the ID, and publishes a descriptor that was set earlier
				cfg.NodeID, cfg.Name, cfg.KeepNodeID, cfg.Store = 0, "n1", true, new(storage.Memory)
			}
			g := nodetest.New(r.T, cfg)
			describe := func() {
				for j := range int64(20) {
					stagger(i)
					r.ok(g.SetNodeDescriptor(&gossip.NodeDescriptor{Meta: enc(j)}))
					if desc, err := g.GetNodeDescriptor(g.GetNodeID()); err == nil {
						r.want(dec(desc.Meta) == j, "Meta is %s after it was set to %d", desc.Meta, j)
					}
				}
			}
			drain := func() {
				for j := range 21 {
					stagger(i)
					r.ok(g.SetDraining(j%2 == 0))
					if desc, err := g.GetNodeDescriptor(g.GetNodeID()); err == nil {
						r.want(desc.Draining == (j%2 == 0), "Draining is %t after it was set to the opposite", desc.Draining)
					}
				}
			}
			var stop func() error
			together(describe, drain, func() { stop = g.Start(r.Context()) })
			synctest.Wait()
			desc, _ := g.GetNodeDescriptor(g.GetNodeID())
			r.want(dec(desc.GetMeta()) == 19 && desc.GetDraining(), "the last descriptor is %v, want Meta 19 and Draining", desc)
			r.ok(stop())
		}
	})
}

// A probingClock calls a function whenever it is read, except from that function. A node reads its clock several times for
// each command, so the function sees the states in between.
type probingClock struct {
	clock.Clock
	probe atomic.Pointer[func()]
}

func (c *probingClock) Now() time.Time {
	if probe := c.probe.Swap(nil); probe != nil {
		(*probe)()
		c.probe.Store(probe)
	}
	return c.Clock.Now()
}

func TestDescriptorStaysVisibleWhileItIsApplied(t *testing.T) {
	inBubble(t, func(r *race) {
		clk := &probingClock{Clock: nodetest.AheadClock{}}
		cfg := nodetest.PersistentIDConfig(gossiptest.NewNetwork(nil, nil), "n1", new(storage.Memory))
		cfg.Clock = clk
		g := nodetest.Start(r.T, cfg)
		synctest.Wait()
		var last atomic.Int64
		probe := func() {
			want := last.Load()
			desc, _ := g.GetNodeDescriptor(g.GetNodeID())
			r.want(dec(desc.GetMeta()) >= want, "Meta is %s after it was set to %d", desc.GetMeta(), want)
		}
		clk.probe.Store(&probe)
		for i := range int64(100) {
			r.ok(g.SetNodeDescriptor(&gossip.NodeDescriptor{Meta: enc(i)}))
			last.Store(i)
			synctest.Wait()
		}
	})
}

func systemConfig(i int64) *gossip.SystemConfig {
	return &gossip.SystemConfig{Values: []*gossippb.KeyValue{{Key: []byte("n"), Value: &gossippb.Value{RawBytes: enc(i)}}}}
}

func configNumber(cfg *gossip.SystemConfig) int64 { return dec(cfg.Lookup([]byte("n")).GetRawBytes()) }

// writeSystemConfig writes config number i, and then, for some numbers, deletes it or replaces it with an invalid value.
func writeSystemConfig(r *race, g *gossip.Gossip, i int64) {
	r.ok(g.AddInfoProto(gossip.KeySystemConfig, systemConfig(i), 0))
	switch i % 3 {
	case 1:
		r.ok(g.Delete(r.Context(), gossip.KeySystemConfig, nodetest.NoWait))
	case 2:
		r.ok(g.AddInfo(gossip.KeySystemConfig, []byte{0xff}, 0))
	}
}

func TestSystemConfigStaysTheLastValidOne(t *testing.T) {
	inBubble(t, func(r *race) {
		g := nodetest.New(r.T, nodetest.Config(gossiptest.NewNetwork(nil, nil), 1))
		write := func(i int64) {
			writeSystemConfig(r, g, i)
			got := configNumber(g.GetSystemConfig())
			r.want(got == i, "GetSystemConfig returns config %d after config %d was written", got, i)
		}
		// Before Run, all writes stay in the queue.
		const queued = 6
		for i := range int64(queued) {
			write(i + 1)
		}
		stop := g.Start(r.Context())
		r.loop(scaled(1000), func(i int64) { write(queued + i) })
		var last int64
		r.loop(scaled(5000), func(int64) {
			got := configNumber(g.GetSystemConfig())
			r.want(got >= last, "GetSystemConfig went back from config %d to %d", last, got)
			last = got
		})
		r.run()
		r.ok(stop())
	})
}

func TestSystemConfigCallbacksAreOrdered(t *testing.T) {
	inBubble(t, func(r *race) {
		nodes := r.nodes(2, grapevine.Config{})
		var lasts []*atomic.Int64
		register := func(n *grapevine.Node) {
			var running gauge
			last := new(atomic.Int64)
			lasts = append(lasts, last)
			must(n.RegisterSystemConfigCallback(func(cfg *gossip.SystemConfig) {
				defer running.enter(r, 1)()
				i := configNumber(cfg)
				r.want(i > last.Swap(i), "the callback got config %d after the same or a later one", i)
				r.want(configNumber(n.GetSystemConfig()) >= i, "GetSystemConfig is older than the callback's config")
				cfg.Values[0].Value.RawBytes[0] = 'x' // the callback owns its argument
			}))
		}
		total := scaled(999) // the last config is neither deleted nor replaced
		r.loop(total, func(i int64) { writeSystemConfig(r, nodes[0].Gossip, i) })
		r.loop(rounds, func(i int64) { register(nodes[i%2]) })
		r.run()
		for _, last := range lasts {
			r.eventually("the callback has the last config", func() bool { return last.Load() == total })
		}
	})
}

func TestConnectedClosesWhenClusterIDIsReadable(t *testing.T) {
	inBubble(t, func(r *race) {
		for range scaled(10) {
			network := gossiptest.NewNetwork(nil, nil)
			a, stopA := nodetest.StartStop(r.T, nodetest.Config(network, 1))
			b, stopB := nodetest.StartStop(r.T, nodetest.Config(network, 2))
			wait := func(g *gossip.Gossip) func() {
				return func() {
					<-g.Connected()
					_, err := g.GetInfo(gossip.KeyClusterID)
					r.want(err == nil, "GetInfo after Connected: %v", err)
				}
			}
			together(wait(a), wait(b), func() { r.ok(a.AddInfo(gossip.KeyClusterID, []byte("test"), 0)) })
			r.ok(stopA())
			r.ok(stopB())
		}
	})
}

func TestSetResolversBesideStart(t *testing.T) {
	inBubble(t, func(r *race) {
		network := gossiptest.NewNetwork(nil, nil)
		seed := nodetest.Config(network, 1)
		hub := nodetest.Start(r.T, seed)
		var joins []func()
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(6) {
			cfg := nodetest.Config(network, id+2)
			cfg.Resolvers = nil
			g := nodetest.New(r.T, cfg)
			nodes = append(nodes, g)
			joins = append(joins, func() {
				stop := g.Start(r.Context())
				r.Cleanup(func() { r.ok(stop()) })
			}, func() {
				stagger(int64(id) * 3)
				resolvers := []resolver.Resolver{resolver.Static(seed.Transport.Addr())}
				r.ok(g.SetResolvers(resolvers))
				resolvers[0] = nil
			})
		}
		read := func() {
			for range scaled(500) {
				ids := hub.Incoming()
				isSet := slices.IsSorted(ids) && len(slices.Compact(slices.Clone(ids))) == len(ids)
				r.want(isSet && !slices.Contains(ids, 0), "Incoming = %v, want sorted IDs of peers", ids)
				clear(ids)
			}
		}
		together(append(joins, read, read)...)
		time.Sleep(time.Minute)
		nodes = append(nodes, hub)
		for _, g := range nodes {
			r.want(len(g.Incoming())+len(g.Outgoing()) > 0, "node %d has no link", g.GetNodeID())
			for _, peer := range nodes {
				dialed := slices.Contains(g.Outgoing(), peer.GetNodeID())
				accepted := slices.Contains(peer.Incoming(), g.GetNodeID())
				r.want(dialed == accepted, "nodes %d and %d disagree about their link", g.GetNodeID(), peer.GetNodeID())
			}
		}
	})
}

func TestGossipResponsesMissNoEntry(t *testing.T) {
	inBubble(t, func(r *race) {
		g := nodetest.Start(r.T, nodetest.Config(gossiptest.NewNetwork(nil, nil), 1))
		total := scaled(500)
		var callers sync.WaitGroup
		for id := range uint64(3) {
			callers.Go(func() {
				c := nodetest.NewCaller(id+2, 1)
				for i := int64(1); c.Infos["end"] == ""; i++ {
					own := fmt.Sprint("caller:", id)
					resp, err := g.Gossip(r.Context(), c.Repeat(c.Write(own, string(enc(i)), time.Now().Add(time.Duration(i)))))
					if !r.ok(err) {
						return
					}
					got, _ := g.GetInfo(own)
					r.want(dec(got) == i, "the node has write %s of a caller after it has answered write %d", got, i)
					c.Note(resp)
				}
				for i := range total {
					r.want(c.Infos[key(i+1)] != "", "the caller has the last entry, but not %s", key(i+1))
				}
			})
		}
		for i := range total {
			r.ok(g.Put(r.Context(), key(i+1), enc(i), nil))
		}
		r.ok(g.AddInfo("end", []byte("end"), 0))
		callers.Wait()
	})
}

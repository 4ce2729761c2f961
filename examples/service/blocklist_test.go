package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A blocklistDesign is a way to keep a set in entries.
type blocklistDesign struct {
	add    func(context.Context, gossip.Writer, string) error
	remove func(context.Context, gossip.Reader, gossip.Writer, string) error
	has    func(gossip.Reader, string) bool
}

func blocklistRecipe() blocklistDesign { return blocklistDesign{block, unblock, isBlocked} }

func blocklistWithOneKeyPerElement() blocklistDesign {
	return blocklistDesign{
		add: func(ctx context.Context, w gossip.Writer, client string) error {
			return w.Put(ctx, "blocked:"+client, nil, nil)
		},
		remove: func(ctx context.Context, _ gossip.Reader, w gossip.Writer, client string) error {
			return w.Delete(ctx, "blocked:"+client, nil)
		},
		has: func(r gossip.Reader, client string) bool {
			_, err := r.GetInfo("blocked:" + client)
			return err == nil
		},
	}
}

// A blocklistModel runs a design on a cluster, beside an observed-remove set: an element is present if it has an
// addition that no removal has seen. The model knows nothing about keys. It follows each addition through the cluster by
// a number, which a blocklistMarker puts into the value.
type blocklistModel struct {
	s         *gossiptest.Sim
	design    blocklistDesign
	cluster   *gossiptest.Cluster[*blocklistNode]
	additions []*blocklistAddition // indexed by number
	missed    bool                 // whether a removal has not seen an earlier addition of its element
}

type blocklistAddition struct {
	client string

	// A request that fails may or may not have taken effect.
	added        bool // the request has succeeded
	maybeRemoved bool // a removal has seen the addition
	removed      bool // such a removal has succeeded
}

// A blocklistNode is one run of a node.
type blocklistNode struct {
	*gossip.Gossip
	seen map[int]bool // the numbers of the additions that this run has held
}

// A blocklistMarker writes the number of an addition in place of every value.
type blocklistMarker struct {
	gossip.Writer
	number int
}

func (w blocklistMarker) Put(ctx context.Context, key string, _ []byte, opts *gossip.WriteOptions) error {
	return w.Writer.Put(ctx, key, fmt.Append(nil, "addition ", w.number), opts)
}

// held returns the numbers of the additions that n holds now, and remembers that n has seen them.
func (n *blocklistNode) held() (numbers []int) {
	for _, info := range n.Infos("") {
		text, isMarked := strings.CutPrefix(string(info.Value), "addition ")
		if number, err := strconv.Atoi(text); isMarked && err == nil {
			numbers, n.seen[number] = append(numbers, number), true
		}
	}
	return numbers
}

func newBlocklistModel(s *gossiptest.Sim, design blocklistDesign, nodes int) *blocklistModel {
	return &blocklistModel{s: s, design: design, cluster: gossiptest.NewCluster(s, nodes, func(h *gossiptest.Host) *blocklistNode {
		cfg := h.Config()
		cfg.Store, cfg.KeepInfos = h.Store(), []string{"blocked:"} // Realistic faults include a crash of all nodes.
		cfg.ProtectDeletions = []string{"blocked:"}
		g, err := gossip.New(cfg)
		if err != nil {
			s.Fatal(err)
		}
		return &blocklistNode{g, make(map[int]bool)}
	})}
}

// request calls f on a host, and reports whether f has succeeded and its writes are on the host's disk.
func (m *blocklistModel) request(host int, f func(context.Context, *blocklistNode) error) bool {
	ctx, cancel := context.WithTimeout(m.s.Context(), 5*time.Second)
	defer cancel()
	_, err := m.cluster.Ask(host, func(n *blocklistNode) (any, error) {
		if err := f(ctx, n); err != nil {
			return nil, err
		}
		return nil, n.WaitStored(ctx)
	})
	return err == nil
}

func (m *blocklistModel) add(host int, client string) {
	a, number := &blocklistAddition{client: client}, len(m.additions)
	m.additions = append(m.additions, a)
	a.added = m.request(host, func(ctx context.Context, n *blocklistNode) error {
		return m.design.add(ctx, blocklistMarker{n, number}, client)
	})
}

func (m *blocklistModel) remove(host int, client string) {
	var observed []*blocklistAddition
	ok := m.request(host, func(ctx context.Context, n *blocklistNode) error {
		n.held()
		for number, a := range m.additions {
			if a.client == client && n.seen[number] {
				observed, a.maybeRemoved = append(observed, a), true
			} else if a.client == client && a.added && !a.maybeRemoved {
				m.missed = true
			}
		}
		return m.design.remove(ctx, n, n, client)
	})
	if ok {
		for _, a := range observed {
			a.removed = true
		}
	}
}

// differences waits until the faults have ended and the nodes agree, and returns where they differ from the model.
func (m *blocklistModel) differences(clients ...string) (wrong []string) {
	m.cluster.ConvergedFor(3*time.Second, time.Minute, (*blocklistNode).held)
	for host := range m.cluster.Len() {
		n := m.cluster.App(host)
		held, want := n.held(), make(map[string]bool)
		for number, a := range m.additions {
			// Only where a request has failed does the model accept the outcome on which the nodes agree.
			if !a.removed && (a.added && !a.maybeRemoved || slices.Contains(held, number)) {
				want[a.client] = true
			}
		}
		for _, client := range clients {
			if got := m.design.has(n, client); got != want[client] {
				wrong = append(wrong, fmt.Sprintf("n%d: %q is blocked: %t, want %t", host, client, got, want[client]))
			}
		}
	}
	return wrong
}

func TestBlocklistUnderFaults(t *testing.T) {
	// These names are prefixes of each other, or would be equal if they were escaped carelessly.
	clients := []string{"", ":", "a", "a:", "a:b", "ab", "a%3A", "a b", "a+b", "::1", "::1:2", "\xff"}
	seeds := 10
	if testing.Short() {
		seeds = 1
	}
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		m, random := newBlocklistModel(s, blocklistRecipe(), 4), s.Rand()
		s.Chaos(fault.Chaos{Profile: fault.Realistic})
		// A host gets one request at a time. Requests that resume together after a pause would write in any order.
		var busy [4]bool
		for i := range 80 {
			host, client, op := random.IntN(4), clients[random.IntN(len(clients))], m.remove
			if random.IntN(5) < 2 {
				op = m.add
			}
			s.At(time.Duration(i)*250*time.Millisecond, func() {
				if !busy[host] {
					busy[host] = true
					s.Do(fmt.Sprintf("request %d for %q on n%d", i, client, host), func() { op(host, client) })
					busy[host] = false
				}
			})
		}
		s.RunFor(26 * time.Second)
		for _, wrong := range m.differences(clients...) {
			s.Error(wrong)
		}
		s.Sometimes("an unblock misses a block", m.missed || testing.Short())
		s.Sometimes("a block is undone", slices.ContainsFunc(m.additions, func(a *blocklistAddition) bool { return a.removed }))
	})
}

// TestBlocklistUnseenBlock blocks a client twice, and then unblocks it on another node. If a partition hides the second
// block from that node, the block must hold.
func TestBlocklistUnseenBlock(t *testing.T) {
	for _, test := range []struct {
		name        string
		design      blocklistDesign
		partitioned bool
		want        []string // the differences from the model
	}{
		{name: "recipe", design: blocklistRecipe()},
		{name: "recipe in a partition", design: blocklistRecipe(), partitioned: true},
		{name: "one key per element", design: blocklistWithOneKeyPerElement()},
		{name: "one key per element in a partition", design: blocklistWithOneKeyPerElement(), partitioned: true,
			want: []string{`n0: "eve" is blocked: false, want true`, `n1: "eve" is blocked: false, want true`}},
	} {
		t.Run(test.name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				m := newBlocklistModel(s, test.design, 2)
				m.add(0, "eve")
				if wrong := m.differences("eve"); wrong != nil {
					s.Fatal(wrong)
				}
				if test.partitioned {
					m.cluster.Partition(0)
				}
				m.add(0, "eve")
				s.RunFor(time.Second)
				m.remove(1, "eve")
				m.cluster.Heal()
				if got := m.differences("eve"); !slices.Equal(got, test.want) {
					s.Errorf("the differences from the model are %q, want %q", got, test.want)
				}
			})
		})
	}
}

// BenchmarkIsBlocked asks about a different client each time, as a gateway does. Half of the entries are blocks.
func BenchmarkIsBlocked(b *testing.B) {
	address := func(i int) string { return fmt.Sprintf("10.%d.%d.%d", i&255, i>>8&255, i>>16) }
	clients := make([]string, 1<<21)
	for i := range clients {
		clients[i] = address(i * 7919 % len(clients))
	}
	for _, entries := range []int{100, 100_000} {
		node := gossiptest.StartNode(b, nil, grapevine.Config{})
		for i := range entries / 2 {
			if err := block(b.Context(), node, address(i)); err != nil {
				b.Fatal(err)
			}
			if err := node.Put(b.Context(), fmt.Sprint("user:", i), nil, nil); err != nil {
				b.Fatal(err)
			}
		}
		b.Run(fmt.Sprint("entries=", entries), func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				isBlocked(node, clients[i%len(clients)])
			}
		})
		b.Run(fmt.Sprint("entries=", entries, "/parallel"), func(b *testing.B) {
			b.RunParallel(func(pb *testing.PB) {
				for i := 0; pb.Next(); i++ {
					isBlocked(node, clients[i%len(clients)])
				}
			})
		})
	}
}

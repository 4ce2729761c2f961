package gossiptest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/storage"
)

// This file contains the code shown in docs/simulator.md and docs/testing.md, and tests of their advice.

// Orders replicates the set of paid orders to every server.
type Orders struct {
	g *gossip.Gossip

	mu   sync.Mutex // guards paid
	paid map[string]bool
}

func NewOrders(cfg gossip.Config, store storage.Store) (*Orders, error) {
	cfg.Store = store // orders survive a crash of all nodes
	g, err := gossip.New(cfg)
	if err != nil {
		return nil, err
	}
	o := &Orders{g: g, paid: make(map[string]bool)}
	_, err = g.RegisterCallback(gossip.MakePrefixPattern("order"), func(key string, val []byte) {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.paid[key] = string(val) == "paid"
	})
	return o, err
}

func (o *Orders) Run(ctx context.Context) error { return o.g.Run(ctx) }

func (o *Orders) Pay(id string) error {
	return o.g.AddInfo(gossip.MakeKey("order", id), []byte("paid"), 0)
}

func (o *Orders) Paid() map[string]bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.paid)
}

func TestOrders(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 5, func(h *gossiptest.Host) *Orders {
			o, err := NewOrders(h.Config(), h.Store())
			if err != nil {
				s.Fatal(err)
			}
			return o
		})
		s.Chaos(fault.Chaos{Profile: fault.Realistic})
		for i := range 10 {
			s.At(time.Duration(i)*2*time.Second, func() {
				_, err := c.Ask(i%5, func(o *Orders) (any, error) { return nil, o.Pay(fmt.Sprint(i)) })
				s.Sometimes("a payment fails because its host is down", err != nil)
			})
		}
		s.RunFor(30 * time.Second)
		c.Converged(10*time.Second, (*Orders).Paid)
		if len(c.App(0).Paid()) == 0 {
			s.Error("all servers agree that no order is paid")
		}
	})
}

// Names is a grow-only set of names. Each server polls the others for theirs. It does not depend on gossiptest.
type Names struct {
	listener net.Listener
	client   *http.Client
	servers  []string

	mu  sync.Mutex // guards all
	all []string
}

func NewNames(l net.Listener, client *http.Client, servers ...string) *Names {
	return &Names{listener: l, client: client, servers: servers}
}

func (n *Names) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprint(w, strings.Join(n.List(), " "))
}

func (n *Names) Run(ctx context.Context) error {
	server := &http.Server{Handler: n}
	defer server.Close()
	go server.Serve(n.listener)
	defer n.client.CloseIdleConnections()
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		for _, url := range n.servers {
			answer, err := n.client.Get(url)
			if err != nil {
				continue
			}
			text, err := io.ReadAll(answer.Body)
			answer.Body.Close()
			if err == nil {
				n.Add(strings.Fields(string(text))...)
			}
		}
	}
	return nil
}

func (n *Names) List() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.all)
}

func (n *Names) Add(names ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all = append(n.all, names...)
	slices.Sort(n.all)
	n.all = slices.Compact(n.all)
}

func TestNames(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *Names {
			client := &http.Client{Transport: &http.Transport{DialContext: h.DialContext}, Timeout: time.Second}
			return NewNames(h.Listen(), client, "http://n0", "http://n1", "http://n2")
		})
		s.Chaos(fault.Chaos{Profile: fault.Realistic})
		for i := range 10 {
			s.At(time.Duration(i)*2*time.Second, func() { c.App(i % 3).Add(fmt.Sprint(i)) })
		}
		s.RunFor(30 * time.Second)
		c.App(0).Add("last") // the faults have ended, so no crash can lose this name
		c.Converged(10*time.Second, (*Names).List)
		if got := c.App(1).List(); !slices.Contains(got, "last") {
			s.Errorf("all servers agree on %q, without the last name", got)
		}
	})
}

func TestSlowLine(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *gossip.Gossip {
			g, err := gossip.New(h.Config())
			if err != nil {
				s.Fatal(err)
			}
			return g
		})
		s.Faults(fault.Fault{Kind: fault.HostRate, For: time.Minute, Nodes: []int{1}, Amount: 10_000})
		s.RunFor(10 * time.Second)
		if err := c.App(0).AddInfo("big", make([]byte, 200_000), 0); err != nil { // takes 20 s on the line
			s.Fatal(err)
		}
		s.RunFor(12 * time.Second)
		if lag := c.App(1).Status().Lag; lag.Since.IsZero() {
			s.Fatal("the node does not report lag")
		}
		s.Eventually(30*time.Second, "the value arrives", func() error {
			_, err := c.App(1).GetInfo("big")
			return err
		})
	})
}

func TestTwoNodes(t *testing.T) {
	a := gossiptest.NewNode(t, nil)
	b := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: a.Network})
	if err := a.AddInfo("order/1", []byte("paid"), 0); err != nil {
		t.Fatal(err)
	}
	if _, err := b.WaitFor(t.Context(), "order/1", nil); err != nil {
		t.Fatal(err)
	}
}

func TestDiskFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &gossipfake.Store{PutFunc: func(context.Context, string, []byte) error { return errors.New("disk full") }}
		n := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: func(c *gossip.Config) {
			c.Store, c.KeepInfos = store, []string{"order:"}
		}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := n.Put(ctx, "order:1", []byte("paid"), &gossip.WriteOptions{Stored: true})
		if !errors.Is(err, context.DeadlineExceeded) { // the node retries the store until then
			t.Errorf("Put returned %v, want a timeout", err)
		}
		if err := n.Stop(); err == nil {
			t.Error("Stop has not reported that the order is not persisted")
		}
	})
}

func configForDays(h *gossiptest.Host) gossip.Config {
	cfg := h.Config()
	cfg.Interval = 0 // use the production default, 200 ms
	cfg.Timers = gossip.Timers{Ping: time.Minute, Sentinel: time.Hour, ClusterID: time.Hour}
	return cfg
}

// TestHours partitions a node for three hours. With the default timers of Host.Config, that would take a million
// steps.
func TestHours(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates five hours")
	}
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *gossip.Gossip {
			g, err := gossip.New(configForDays(h))
			if err != nil {
				s.Fatal(err)
			}
			return g
		})
		s.Faults(fault.Fault{Kind: fault.Partition, At: time.Hour, For: 3 * time.Hour, Nodes: []int{2}})
		s.RunFor(2 * time.Hour)
		if err := c.App(0).AddInfo("order/1", []byte("paid"), 0); err != nil {
			s.Fatal(err)
		}
		s.RunFor(3 * time.Hour)
		if _, err := c.App(2).GetInfo("order/1"); err != nil {
			s.Error(err)
		}
	})
}

func TestComparing(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *gossip.Gossip {
			g, err := gossip.New(h.Config())
			if err != nil {
				s.Fatal(err)
			}
			return g
		})
		s.At(time.Second, func() { _ = c.App(0).AddInfo("order/1", []byte("paid"), 0) })
		s.RunFor(2 * time.Second)
		compare(c)
	})
}

func compare(c *gossiptest.Cluster[*gossip.Gossip]) {
	c.Converged(10*time.Second, func(g *gossip.Gossip) map[string]gossip.Info { return maps.Collect(g.Infos("order/")) })
}

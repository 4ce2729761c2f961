package gossiptest_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

// roster formats the members that n lists, with their metadata, in the order of their names.
func roster(n *grapevine.Node) string {
	var all []string
	for _, m := range n.Members() {
		text := m.Name + "=" + string(m.Meta())
		if m.Draining {
			text += "(draining)"
		}
		all = append(all, text)
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

func checkRosters(t *testing.T, want string, nodes ...*grapevine.Node) {
	t.Helper()
	for _, n := range nodes {
		if got := roster(n); got != want {
			t.Errorf("node at %s lists %q, want %q", n.Addr(), got, want)
		}
	}
}

// production returns a configuration that names addresses and a directory, none of which StartNode may use.
func production(name, dir string) grapevine.Config {
	return grapevine.Config{Cluster: "shop", Name: name, Meta: []byte(name), WaitReady: true, Dir: dir, Persist: []string{"flag:"},
		Listen: "127.0.0.1:0", Seeds: []string{"127.0.0.1:1"}, Keys: [][]byte{[]byte("0123456789abcdef")}}
}

func TestStartNodeWithProductionConfig(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "unused")
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		start := func(name string) *grapevine.Node {
			return gossiptest.StartNode(noLogs{t}, network, production(name, dir))
		}
		a, b := start("a"), start("b")
		checkRosters(t, "a=a b=b", a, b)
		if err := a.Put(t.Context(), "flag:x", []byte("on"), nil); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(a.Close(), b.Close()); err != nil {
			t.Fatal(err)
		}
		for _, tt := range []struct{ name, want string }{{name: "c", want: ""}, {name: "a", want: "on"}} {
			n := start(tt.name)
			if got, _ := n.GetInfo("flag:x"); string(got) != tt.want {
				t.Errorf("node %s starts alone with the flag %q, want %q", tt.name, got, tt.want)
			}
			n.Close()
		}
	})
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat(Config.Dir) = %v, want it not to exist", err)
	}
}

func TestStartNodeMovesAManualClockOnlyIfNecessary(t *testing.T) {
	for _, tt := range []struct {
		name      string
		latency   time.Duration
		waitReady bool
		wantMoved bool
	}{
		{name: "plain"},
		{name: "latency", latency: 20 * time.Millisecond, wantMoved: true},
		{name: "WaitReady", waitReady: true, wantMoved: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // lets Close time out without delay if the network has latency
				clk := gossiptest.NewClock(time.Time{})
				network, began := gossiptest.NewNetwork(clk, &gossiptest.NetworkOptions{Latency: tt.latency}), clk.Now()
				var nodes []*grapevine.Node
				for _, name := range []string{"a", "b", "c"} {
					nodes = append(nodes, gossiptest.StartNode(noLogs{t}, network, grapevine.Config{Name: name, WaitReady: tt.waitReady}))
				}
				checkRosters(t, "a= b= c=", nodes...)
				if moved := clk.Now().Sub(began); moved > 0 != tt.wantMoved {
					t.Errorf("the clock moved by %v, want it to move: %v", moved, tt.wantMoved)
				}
			})
		})
	}
}

// TestStartNodeAgain checks that StartNode does not take the descriptor of a node's previous run for the new one.
func TestStartNodeAgain(t *testing.T) {
	for name, end := range map[string]func(*gossiptest.Network, *grapevine.Node){
		"closed": func(_ *gossiptest.Network, n *grapevine.Node) { n.Close() },
		"crashed": func(network *gossiptest.Network, n *grapevine.Node) {
			network.Crash(transport.MakeAddr("mem", n.Addr()))
			<-n.Done()
		},
	} {
		for _, manual := range shortrun.Rows(2, []bool{false, true}) {
			t.Run(fmt.Sprintf("%s/manual=%v", name, manual), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					network := gossiptest.NewNetwork(nil, nil)
					if manual {
						network = gossiptest.NewNetwork(gossiptest.NewClock(time.Time{}), nil)
					}
					start := func(name, meta string) *grapevine.Node {
						return gossiptest.StartNode(noLogs{t}, network, grapevine.Config{Name: name, Meta: []byte(meta)})
					}
					a, b := start("a", "1"), start("b", "1")
					end(network, start("c", "1"))
					checkRosters(t, "a=1 b=1 c=2", a, b, start("c", "2"))
				})
			})
		}
	}
}

func TestStartNodeClosesTheNode(t *testing.T) {
	var n *grapevine.Node
	t.Run("test", func(t *testing.T) {
		n = gossiptest.StartNode(t, nil, grapevine.Config{Name: "a"})
		checkRosters(t, "a=", n)
	})
	if err := n.CheckReady(); !errors.Is(err, gossip.ErrStopped) {
		t.Errorf("CheckReady() after the test = %v, want ErrStopped", err)
	}
}

func TestStartNodeRejectsBadConfig(t *testing.T) {
	network := gossiptest.NewNetwork(nil, nil)
	for want, cfg := range map[string]grapevine.Config{
		"Config.Meta has":   {Meta: make([]byte, gossip.MaxMeta+1)},
		"must be nil":       {Host: new(gossiptest.Host)},
		"Config.Setup: EOF": {Setup: func(*grapevine.Node) error { return io.EOF }},
	} {
		s := spy{TB: t}
		var wg sync.WaitGroup
		wg.Go(func() { gossiptest.StartNode(&s, network, cfg) }) // on its own goroutine, because Fatalf calls runtime.Goexit
		wg.Wait()
		if len(s.said) != 1 || !strings.Contains(s.said[0], want) {
			t.Errorf("StartNode reported %q, want one failure with %q", s.said, want)
		}
	}
	if left, err := network.Resolver().Resolve(t.Context()); len(left) != 0 || err != nil {
		t.Errorf("the network has the endpoints %v, %v, want none", left, err)
	}
}

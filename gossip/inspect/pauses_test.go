package inspect_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A watchedNode is a simulated node, with everything that it has told its operator.
type watchedNode struct {
	*gossip.Gossip

	mu       sync.Mutex // guards log
	log      bytes.Buffer
	verdicts []string // one for each call of look, with the details
}

func (n *watchedNode) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(p)
}

// look loads the page, and returns the headline.
func (n *watchedNode) look(s *gossiptest.Sim) string {
	w := httptest.NewRecorder()
	inspect.Handler(n.Gossip, private).ServeHTTP(w, localRequest("/state.json"))
	var got state
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil {
		s.Fatal(err)
	}
	n.verdicts = append(n.verdicts, fmt.Sprintln(got.Verdict))
	return got.Verdict.Text
}

// said reports whether the log and the page have contained text.
func (n *watchedNode) said(text string) (inLog, onPage bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Contains(n.log.String(), text), strings.Contains(strings.Join(n.verdicts, ""), text)
}

// simulate runs f once, on a cluster with production timers that has settled.
func simulate(t *testing.T, size int, f func(s *gossiptest.Sim, nodes []*watchedNode)) {
	t.Setenv("GOSSIPTEST_SEED", "1")
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		s.SkipCheck()
		nodes := make([]*watchedNode, size)
		gossiptest.NewCluster(s, size, func(h *gossiptest.Host) *gossip.Gossip {
			n, cfg := new(watchedNode), nodetest.ConfigWithStore(h)
			cfg.Interval, cfg.Logger = 0, slog.New(slog.NewTextHandler(n, nil))
			g, err := gossip.New(cfg)
			if err != nil {
				s.Fatal(err)
			}
			n.Gossip, nodes[h.Index()] = g, n
			return g
		})
		s.RunFor(30 * time.Second)
		f(s, nodes)
	})
}

const pausedText = "was paused or is short of CPU"

// writeAndWatch lets all nodes write values that are larger than a packet for d, and looks at their pages. It returns the
// headlines of the first node.
func writeAndWatch(s *gossiptest.Sim, nodes []*watchedNode, d time.Duration) (headlines string) {
	for end := s.Now() + d; s.Now() < end; {
		for i, n := range nodes {
			if err := n.AddInfo(fmt.Sprint(i, ":", s.Now()), make([]byte, 5000), 0); err != nil {
				s.Fatal(err)
			}
		}
		s.RunFor(2 * time.Second)
		headlines += nodes[0].look(s)
		for _, n := range nodes[1:] {
			n.look(s)
		}
	}
	return headlines
}

// TestPausedNodeSaysSo looks at the page from the instant at which the node resumes, when its sentinel has expired.
func TestPausedNodeSaysSo(t *testing.T) {
	simulate(t, 3, func(s *gossiptest.Sim, nodes []*watchedNode) {
		n := nodes[1]
		s.Faults(fault.Fault{Kind: fault.Pause, At: s.Now(), For: 20 * time.Second, Nodes: []int{1}})
		s.RunFor(20*time.Second - time.Millisecond)
		if !n.Status().Partitioned {
			s.Fatal("the pause is too short to look like a partition")
		}
		for wait := time.Millisecond; wait < 20*time.Second; wait *= 2 {
			if got := n.look(s); !strings.Contains(got, pausedText) {
				s.Errorf("at %v, the page says %q", s.Now(), got)
			}
			s.RunFor(wait)
		}
		if inLog, _ := n.said("paused=19."); !inLog {
			s.Errorf("the log does not have the length of the pause:\n%s", &n.log)
		}
		if inLog, _ := nodes[0].said(pausedText); inLog {
			s.Error("a peer reports a pause of its own")
		}

		// A partition that follows is not put down to the pause, and the warning ends.
		s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: 10 * time.Second, Nodes: []int{1}})
		s.RunFor(9 * time.Second)
		if got := n.look(s); !strings.Contains(got, "isolated") {
			s.Errorf("in a partition, the page says %q", got)
		}
		s.RunFor(30 * time.Second)
		if got := n.look(s); !strings.Contains(got, "healthy") {
			s.Errorf("more than a minute after the pause, the page says %q", got)
		}
	})
}

// TestStallIsBlamedOnItsCause injects faults that all keep data from arriving, and checks which one the nodes name.
func TestStallIsBlamedOnItsCause(t *testing.T) {
	const length = 30 * time.Second
	bursts := func(pause, run time.Duration) (all []fault.Fault) {
		for at := time.Duration(0); at < length; at += pause + run {
			all = append(all, fault.Fault{Kind: fault.Pause, At: at, For: pause})
		}
		return all
	}
	for _, c := range []struct {
		name   string
		size   int
		faults []fault.Fault
	}{
		{"overload", 4, []fault.Fault{{Kind: fault.Overload, For: length, Amount: 0.1}}},
		{"heavy overload", 2, []fault.Fault{{Kind: fault.Overload, For: length, Amount: 1}}},
		{"throttling", 2, bursts(900*time.Millisecond, 50*time.Millisecond)},
		{"long pauses", 2, bursts(8*time.Second, 50*time.Millisecond)},
		{"hardly any CPU", 2, bursts(5*time.Second, 3*time.Millisecond)},
		{"MTU of a pair", 2, []fault.Fault{{Kind: fault.MTU, For: length, Amount: 500}}},
		{"MTU", 4, []fault.Fault{{Kind: fault.MTU, For: length, Amount: 500}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.size > 2 {
				shortrun.Skip(t, "simulates four busy nodes")
			}
			simulate(t, c.size, func(s *gossiptest.Sim, nodes []*watchedNode) {
				for _, f := range c.faults {
					f.At, f.Nodes = f.At+s.Now()+time.Millisecond, []int{0}
					s.Faults(f)
				}
				headlines, isMTU := writeAndWatch(s, nodes, length), c.faults[0].Kind == fault.MTU
				if inLog, onPage := nodes[0].said(pausedText); inLog == isMTU || onPage == isMTU {
					s.Errorf("a pause is in the log: %t, and on the page: %t; want %t", inLog, onPage, !isMTU)
				}
				if !isMTU && (strings.Contains(headlines, "isolated") || strings.Contains(headlines, "partitioned")) {
					s.Errorf("the slow node blames the network: %s", headlines)
				}
				isNamed := false
				for i, n := range nodes {
					inLog, onPage := n.said("MTU")
					isNamed = isNamed || inLog && onPage
					if !isMTU && (inLog || onPage) {
						s.Errorf("node %d blames the MTU:\n%s", i, &n.log)
					}
				}
				if isMTU && !isNamed {
					s.Errorf("no node names the MTU:\n%s", &nodes[0].log)
				}
			})
		})
	}
}

// TestSuspendedMachine covers a pause during which the monotonic clock stands still. It differs from a correction of the wall
// clock only in that the peers have closed their links.
func TestSuspendedMachine(t *testing.T) {
	for _, losesLink := range []bool{false, true} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			_, stopPeer := start(t, net, 1)
			cfg, wall := nodetest.ConfigWithResolver(net, 2), nodetest.NewWallClock(0)
			cfg.ClusterID, cfg.Clock = "test", wall
			g := nodetest.Start(t, cfg)
			pass(10 * time.Second)
			wall.Offset.Store(int64(40 * time.Second))
			if losesLink {
				stopPeer()
			}
			pass(2 * time.Second)
			if got := fmt.Sprint(readState(t, g).Verdict); strings.Contains(got, pausedText+". [It has lost 40 s") != losesLink {
				t.Errorf("link lost: %t; verdict = %s", losesLink, got)
			}
		})
	}
}

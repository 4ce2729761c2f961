package events_test

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A witness records what a node sees of host 0, which is about to leave.
type witness struct {
	mu       sync.Mutex // guards the fields below
	kinds    []members.EventKind
	leftAt   time.Duration
	atLeft   string        // the node's replica when it reported host 0 as left
	events   int           // the number of events that the node's subscriber has received
	gaps     int           // the same for gaps
	latestAt time.Duration // when it received the latest of either
}

// farewell starts a cluster whose other hosts observe host 0, which has an ephemeral key. The hosts in slow can send
// and receive 200 KiB per second.
func farewell(s *gossiptest.Sim, size int, slow []int) (*cluster, []*witness) {
	c := newCluster(s, size, nil)
	if slow != nil {
		s.Faults(fault.Fault{Kind: fault.HostRate, Nodes: slow, Amount: 200 << 10, At: s.Now(), For: time.Minute})
	}
	check(s, c.App(0).Put(s.Context(), "lease", nil, &gossip.WriteOptions{Ephemeral: true}))
	var all []*witness
	for i := 1; i < size; i++ {
		g, w, leaver := c.App(i), new(witness), c.App(0).GetNodeID()
		all = append(all, w)
		hits, err := counter.New(g, "hits")
		check(s, err)
		view, err := members.New(g, nil)
		check(s, err)
		_, err = view.Start(s.Context())
		check(s, err)
		changes, r := view.Watch(s.Context()), subscribe(s, g, nil)
		go func() {
			for e := range changes {
				if e.Member.NodeID != leaver {
					continue
				}
				w.mu.Lock()
				w.kinds = append(w.kinds, e.Kind)
				if e.Kind == members.Left {
					w.leftAt = s.Now()
					w.atLeft = fmt.Sprintf("%d rows, %d leases, count %d, %d events", countKeys(g, "row:"),
						countKeys(g, "lease"), hits.Value(), countKeys(g, events.KeyPrefix))
				}
				w.mu.Unlock()
			}
		}()
		go func() {
			for e := range r.events {
				w.mu.Lock()
				if _, err := e.Value(); err != nil {
					w.gaps++
				} else {
					w.events++
				}
				w.latestAt = s.Now()
				w.mu.Unlock()
			}
		}()
	}
	s.RunFor(time.Second)
	return c, all
}

func check(s *gossiptest.Sim, err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// countKeys counts the keys with the given prefix, except the heads of event streams.
func countKeys(g *gossip.Gossip, prefix string) (n int) {
	for key := range g.Infos(prefix) {
		if !strings.Contains(key, "@") {
			n++
		}
	}
	return n
}

// addRows writes the given number of incompressible rows of 10 KiB.
func addRows(s *gossiptest.Sim, g *gossip.Gossip, prefix string, rows int) {
	random := rand.NewChaCha8(sha256.Sum256([]byte(prefix)))
	for i := range rows {
		value := make([]byte, 10<<10)
		random.Read(value)
		check(s, g.AddInfo(fmt.Sprint(prefix, i), value, 0))
	}
}

// lastWrites writes the given number of rows, then 20 events and a count of 7.
func lastWrites(s *gossiptest.Sim, g *gossip.Gossip, rows int) {
	addRows(s, g, "row:", rows)
	publish(s, g, numbers(nil), 1, 20)
	hits, err := counter.New(g, "hits")
	check(s, err)
	hits.Add(7)
}

// TestLastWritesPrecedeLeft lets a member write and leave. When another node reports it as left, that node must have
// all of its writes, and its subscribers must receive the events at the same instant at the latest.
func TestLastWritesPrecedeLeft(t *testing.T) {
	for name, slow := range map[string][]int{"fast links": nil, "slow witness": {1}} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				c, witnesses := farewell(s, 6, slow)
				lastWrites(s, c.App(0), 20) // more than one frame
				_, err := c.App(0).Leave(s.Context())
				check(s, err)
				c.Crash(0)
				s.RunFor(15 * time.Second)
				const want = "20 rows, 0 leases, count 7, 20 events"
				for i, w := range witnesses {
					w.mu.Lock()
					if w.atLeft != want {
						s.Errorf("host %d reported the departure with %q, want %q", i+1, w.atLeft, want)
					}
					if w.events != 20 || w.gaps != 0 || w.latestAt > w.leftAt {
						s.Errorf("host %d received %d events and %d gaps until %v, want 20 and 0 until %v",
							i+1, w.events, w.gaps, w.latestAt, w.leftAt)
					}
					w.mu.Unlock()
				}
			})
		})
	}
}

// TestLeftWithoutLastWrites kills a member that has reported its departure but not sent all its writes. The others
// must report it as left within five seconds. If it restarts first, the delayed departure must not remove its new run.
func TestLeftWithoutLastWrites(t *testing.T) {
	for name, want := range map[string]members.EventKind{"stays away": members.Left, "restarts": members.Joined} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				c, witnesses := farewell(s, 2, []int{0})
				lastWrites(s, c.App(0), 100)
				go c.App(0).Leave(s.Context())
				s.RunFor(2 * time.Second)
				c.Crash(0)
				if want == members.Joined {
					c.Start(0)
				}
				s.RunFor(5 * time.Second)
				w := witnesses[0]
				w.mu.Lock()
				defer w.mu.Unlock()
				if w.kinds[len(w.kinds)-1] != want || slices.Contains(w.kinds, members.Failed) {
					s.Errorf("the member was reported as %v, want %v at the end and no failure", w.kinds, want)
				}
			})
		})
	}
}

package memberlist_test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/memberlist"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// numbered returns a distinct message of 256 bytes.
func numbered(i int) string { return fmt.Sprintf("%-256d", i) }

// These functions turn a member into another kind of application.

func neverRebroadcasts(m *member) { m.rebroadcast = func(string) {} }

func rebroadcastsLater(m *member) { rebroadcastsAfter(m, 3*time.Millisecond) }

func rebroadcastsAfter(m *member, d time.Duration) {
	rebroadcast := m.rebroadcast
	m.rebroadcast = func(msg string) { time.AfterFunc(d, func() { rebroadcast(msg) }) }
}

func reencodes(m *member) {
	m.rebroadcast = func(msg string) {
		msg, _, _ = strings.Cut(msg, viaMark)
		m.enqueue(msg + viaMark + m.conf.Name)
	}
}

// generates returns an application whose GetBroadcasts always adds a message of the given size, or as much as fits.
func generates(size int, isConstant bool) func(*member) {
	return func(m *member) {
		var n atomic.Int64
		m.rebroadcast = func(msg string) {
			if !strings.HasPrefix(msg, "state") {
				m.enqueue(msg)
			}
		}
		m.generate = func(limit int) [][]byte {
			if limit < 50 {
				return nil
			}
			if !isConstant {
				n.Add(1)
			}
			return [][]byte{fmt.Appendf(nil, "%-*s", min(size, limit), fmt.Sprint("state", viaMark, m.conf.Name, n.Load()))}
		}
	}
}

// steadyTraffic returns the bytes that a cluster sends while its members take turns to broadcast four messages per
// second. It calls check with the cluster and the messages.
func steadyTraffic(t *testing.T, stages string, app func(*member), check func(*cluster, []string)) (sent float64) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, stages, app)
		s.RunFor(15 * time.Second)
		var before uint64
		var messages []string
		for i := range 100 {
			if i == 20 { // by now, the bridges must have recognized the kind of application
				before = s.Usage(-1).Bytes
			}
			messages = append(messages, c.App(i%c.Len()).broadcast(numbered(i)))
			s.RunFor(250 * time.Millisecond)
		}
		s.RunFor(2 * time.Second)
		sent = float64(s.Usage(-1).Bytes - before)
		if check != nil {
			check(c, messages)
		}
	})
	return sent
}

func TestTraffic(t *testing.T) {
	const changed, endless = "unchanged", "always has something to send"
	for _, tt := range []struct {
		name     string
		legacy   int // the number of members that stay on memberlist
		app      func(*member)
		fallback string // the reason in the log
	}{
		{name: "rebroadcasts"},
		{name: "rebroadcasts later", app: rebroadcastsLater},
		{name: "rebroadcasts much later", app: func(m *member) { rebroadcastsAfter(m, 100*time.Millisecond) }, fallback: changed},
		{name: "re-encodes", app: reencodes, fallback: changed},
		{name: "re-encodes later", app: func(m *member) { reencodes(m); rebroadcastsLater(m) }, fallback: changed},
		{name: "re-encodes among legacy", legacy: 4, app: reencodes},
		{name: "repeats its state", app: generates(100, true), fallback: endless},
		{name: "generates", app: generates(100, false), fallback: endless},
		{name: "generates full packets", app: generates(2000, false), fallback: endless},
		{name: "generates among legacy", legacy: 12, app: generates(100, false), fallback: endless},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if testing.Short() {
				t.Skip("simulates two clusters of 16")
			}
			base := steadyTraffic(t, strings.Repeat("l", 16), tt.app, nil)
			stages := strings.Repeat("l", tt.legacy) + strings.Repeat("b", 16-tt.legacy)
			sent := steadyTraffic(t, stages, tt.app, func(c *cluster, messages []string) {
				logs, missing := "", 0
				for _, m := range c.running() {
					logs += m.logged()
					for _, msg := range messages {
						missing += 1 - min(m.copies(msg), 1)
					}
				}
				// Generated messages are new and follow deliveries, as changed copies do, so either reason can show first.
				hasReason := strings.Contains(logs, tt.fallback) || tt.fallback == endless && strings.Contains(logs, changed)
				if !hasReason || tt.fallback == "" && tt.legacy == 0 && strings.Contains(logs, "falling back") {
					c.s.Errorf("want the fallback %q; the logs:\n%s", tt.fallback, logs)
				}
				if missing > 0 && tt.fallback == "" && tt.legacy == 0 || missing > 32 { // gossip loses about one in a thousand
					c.s.Errorf("%d of 1,600 deliveries are missing", missing)
				}
			})
			most := 1.0 / 3
			if tt.fallback != "" || tt.legacy > 0 {
				most = 1.05 // allows for Grapevine's heartbeats, and for memberlist's randomness
			}
			t.Logf("%.3f of memberlist's bytes", sent/base)
			if sent > most*base {
				t.Errorf("the bridges have sent %.0f bytes, want at most %.2f of memberlist's %.0f", sent, most, base)
			}
		})
	}
}

func TestBurst(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, strings.Repeat("b", size(16, 4)), nil)
		var messages []string
		for i := range size(2000, 200) {
			messages = append(messages, c.App(0).broadcast(numbered(i)))
		}
		c.wantDelivered(2*time.Second, messages...)
		s.RunFor(5 * time.Second)
		for _, msg := range messages {
			extra := 0
			for _, m := range c.running() {
				extra += m.copies(msg) - 1
			}
			if most := size(8, 4); extra > most {
				s.Fatalf("%.5q has arrived %d more times, want only the sender's %d transmissions", msg, extra, most)
			}
		}
	})
}

func TestBroadcastsCrossStages(t *testing.T) {
	for _, stages := range []string{"lb", "lbb", "bn", "bbnn"} { // in so small a cluster, gossip reaches every member
		t.Run(stages, func(t *testing.T) {
			simulate(t, 1, func(s *gossiptest.Sim) {
				c := formCluster(s, stages, nil)
				for i := range 20 {
					c.wantDelivered(2*time.Second, c.App(i%c.Len()).broadcast(numbered(i)))
				}
			})
		})
	}
}

// An application that does not rebroadcast may send the same bytes again, even just after it has received them.
func TestRepetitionIsDelivered(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbb", neverRebroadcasts)
		for n, sender := range []int{0, 0, 1, 2, 1, 0, 2, 2, 1, 0} {
			c.App(sender).broadcast("flush")
			s.RunFor(300 * time.Millisecond)
			for _, m := range c.running() {
				if got := m.copies("flush"); got != n+1 {
					s.Fatalf("%s has %d copies of %d broadcasts", m.conf.Name, got, n+1)
				}
			}
		}
	})
}

func TestCoincidencesAreDelivered(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbb", neverRebroadcasts)
		for i := range 10 {
			c.wantDelivered(time.Second, c.App(0).broadcast(numbered(i)))
			s.RunFor(50 * time.Millisecond)
			c.App(1).broadcast(numbered(i))
			s.RunFor(time.Second)
			if c.App(2).copies(numbered(i)) != 2 {
				s.Fatalf("%d copies of message %d have arrived, want 2", c.App(2).copies(numbered(i)), i)
			}
		}
	})
}

// An application that rebroadcasts or answers only some messages must neither multiply them nor cause a fallback.
func TestOccasionalRebroadcastsAndReplies(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbbb", func(m *member) {
			rebroadcastsLater(m)
			rebroadcast := m.rebroadcast
			m.rebroadcast = func(msg string) {
				if strings.Contains(msg, "5 ") {
					rebroadcast(msg)
				} else if strings.Contains(msg, "0 ") && m.index == 1 {
					m.broadcast("re:" + strings.TrimSpace(msg))
				}
			}
		})
		for i := size(0, 40); i < 80; i++ {
			c.App(0).broadcast(numbered(i))
			s.RunFor(1500 * time.Millisecond)
		}
		if n := c.App(2).copies(numbered(75)); n != 1 {
			s.Errorf("%d copies have arrived, want 1; the log:\n%s", n, c.App(1).logged())
		}
	})
}

func TestSmallClusterNoticesChangedCopies(t *testing.T) {
	configure := func(m *member) {
		allowsPlaintext(m)
		reencodes(m)
	}
	steadyTraffic(t, "bbbb", configure, func(c *cluster, messages []string) {
		if n := c.App(0).list.Grapevine().Stats().InfosTaken; n > uint64(len(messages)) {
			c.s.Errorf("Grapevine has carried %d entries for %d broadcasts", n, len(messages))
		}
	})
}

// A GetBroadcasts that returns one message at a time, and each only once, looks endless but must lose nothing.
func TestQueueWithoutRetransmissions(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		queued := make(chan []byte, 100)
		c := formCluster(s, "bb", func(m *member) {
			neverRebroadcasts(m)
			if m.index == 0 {
				m.generate = func(limit int) [][]byte {
					if limit < 800 || len(queued) == 0 {
						return nil
					}
					return [][]byte{<-queued}
				}
			}
		})
		var messages []string
		for i := range cap(queued) {
			messages = append(messages, fmt.Sprintf("%-*d", 100+700*min(i%5, 1), i))
			c.App(0).count(messages[i])
			queued <- []byte(messages[i])
		}
		c.wantDelivered(time.Minute, messages...)
	})
}

func TestSlowReceiver(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bb", func(m *member) { m.rebroadcast = func(string) { time.Sleep(time.Millisecond) } })
		var messages []string
		for i := range size(10_000, 500) {
			messages = append(messages, c.App(0).broadcast(numbered(i)))
		}
		c.wantDelivered(time.Minute, messages...)
	})
}

// Packets and broadcasts take turns. The handler of a reliable message runs beside them, as it does on memberlist.
func TestDeliveriesTakeTurns(t *testing.T) {
	for _, stages := range []string{"bb", "nb"} {
		simulate(t, 1, func(s *gossiptest.Sim) {
			c := formCluster(s, stages, func(m *member) {
				m.rebroadcast = func(msg string) {
					if strings.HasPrefix(msg, "slow") {
						time.Sleep(5 * time.Second)
					}
				}
			})
			from, to := c.App(0), c.App(1)
			for i := range 40 {
				var err error
				msg := fmt.Append(nil, "slow request ", i)
				if from.node != nil {
					_, err = from.node.Call(s.Context(), gossip.MakeNodeID("n1"), "memberlist", msg)
				} else {
					err = from.list.SendReliable(to.list.LocalNode(), msg)
				}
				if err != nil {
					s.Fatal(err)
				}
			}
			c.wantDelivered(300*time.Millisecond, from.broadcast("reply"))
			s.RunFor(10 * time.Second)
			if to.copies("slow request 39") != 1 {
				s.Error("the last request has not been handled")
			}
			if from.node != nil {
				return
			}
			if err := from.list.SendBestEffort(to.list.LocalNode(), []byte("slow packet")); err != nil {
				s.Fatal(err)
			}
			from.broadcast("next")
			s.RunFor(4 * time.Second)
			if to.copies("next") > 0 {
				s.Error("the broadcast has not waited for its turn")
			}
			c.wantDelivered(2*time.Second, "next")
		})
	}
}

// memberlist cannot retransmit as fast as Grapevine publishes, so the application's queue must not wait for that.
func TestQueueIsBoundedUnderSustainedBursts(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bb", neverRebroadcasts)
		var messages []string
		for i := range size(10_000, 6000) {
			messages = append(messages, c.App(0).broadcast(numbered(i)))
			if i%200 == 0 {
				s.RunFor(200 * time.Millisecond)
			}
			if n := c.App(0).queue.NumQueued(); n > 5000 {
				s.Fatalf("%d messages are queued", n)
			}
		}
		c.wantDelivered(time.Second, messages...)
	})
}

// The retransmissions of a burst must not be mistaken for a message that is sent again meanwhile, or the reverse.
func TestMessageOfABurstIsSentAgain(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbn", neverRebroadcasts)
		for i := range 100 {
			c.App(0).broadcast(numbered(i))
		}
		s.RunFor(time.Second)
		c.App(0).broadcast(numbered(50))
		s.RunFor(time.Minute)
		if c.App(2).copies(numbered(50)) != 2 || c.App(2).copies(numbered(51)) != 1 {
			s.Errorf("the native member has %d and %d copies, want 2 and 1", c.App(2).copies(numbered(50)), c.App(2).copies(numbered(51)))
		}
	})
}

func TestRepetitionEndsUnderSteadyTraffic(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bb", neverRebroadcasts)
		for i := range 300 {
			c.App(0).broadcast(numbered(i))
			if i > 30 {
				s.RunFor(100 * time.Millisecond)
			}
		}
		s.RunFor(time.Minute)
		if c.App(1).copies(numbered(290)) != 1 {
			s.Errorf("a message long after the burst has arrived %d times, want once", c.App(1).copies(numbered(290)))
		}
	})
}

// The bytes of a recent burst may be sent for a new reason, and a native member cannot get them by gossip.
func TestNativeMemberGetsBytesOfABurstAgain(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbn", neverRebroadcasts)
		for i := range 200 {
			c.App(0).broadcast(numbered(i))
		}
		s.RunFor(3 * time.Second)
		c.App(1).broadcast(numbered(100))
		s.RunFor(time.Second)
		if c.App(2).copies(numbered(100)) != 2 {
			s.Errorf("the native member has %d copies, want 2", c.App(2).copies(numbered(100)))
		}
	})
}

func TestShortPartitionLosesNothing(t *testing.T) {
	simulate(t, 3, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbbb", nil)
		c.Partition(0, 1)
		var messages []string
		for i := range 20 {
			messages = append(messages, c.App(i%c.Len()).broadcast(numbered(i)))
			s.RunFor(time.Second)
		}
		c.Heal()
		c.wantDelivered(30*time.Second, messages...)
	})
}

// serf tells a departure from a failure by a broadcast that precedes it.
func TestLastBroadcastPrecedesDeparture(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, strings.Repeat("b", size(15, 6))+"n", neverRebroadcasts)
		s.Always("the farewell comes first", func() error {
			for _, m := range c.running() {
				for _, name := range m.departures() {
					if m.copies("farewell from "+name) == 0 {
						return fmt.Errorf("%s lacks that of %s", m.conf.Name, name)
					}
				}
			}
			return nil
		})
		for i := range size(10, 3) { // each departure breaks the trees of the others
			leaver := c.App(i)
			leaver.broadcast("farewell from " + leaver.conf.Name)
			if err := leaver.list.Leave(5 * time.Second); err != nil {
				s.Fatal(err)
			}
			if i == 0 {
				s.RunFor(20 * time.Second) // a member that has left must not take the native member for failed
			}
			c.Crash(i)
		}
		c.settle(time.Minute)
	})
}

func TestBroadcastThatFitsNoPacket(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bb", nil)
		c.App(0).broadcast(strings.Repeat("x", 2000))
		s.RunFor(15 * time.Second)
		c.App(0).wantLogged("a broadcast of 2000 bytes is not sent")
		c.wantDelivered(time.Second, c.App(0).broadcast("small"))
	})
}

func TestBroadcastsThatGrapevineCannotCarry(t *testing.T) {
	for reason, length := range map[string]int{"Grapevine's limit is 65536": events.MaxPayload + 1, "has refused a broadcast": 20_000} {
		t.Run(reason, func(t *testing.T) {
			simulate(t, 1, func(s *gossiptest.Sim) {
				c := formCluster(s, "bb", func(m *member) {
					m.conf.UDPBufferSize, m.conf.EnableCompression = 100_000, true
					m.conf.ProbeInterval = 0 // memberlist cannot attach so large a message to a probe
					m.opts.Configure = func(c *grapevine.Config) {
						c.Configure = func(c *gossip.Config) { c.Limits.Value = 10_000 }
					}
				})
				c.wantDelivered(5*time.Second, c.App(0).broadcast(strings.Repeat("x", length)))
				c.App(0).wantLogged(reason)
			})
		})
	}
}

func TestLoneMemberKeepsItsBroadcasts(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, "bb", nil)
		m := c.App(0)
		m.broadcast("early")
		s.RunFor(2 * time.Minute)
		if m.polls.Load() > 0 {
			s.Error("GetBroadcasts was called, although memberlist would have nobody to send to")
		}
		if _, err := m.list.Join([]string{address(1)}); err != nil {
			s.Fatal(err)
		}
		c.wantDelivered(time.Second, "early")
	})
}

func TestDirectMessages(t *testing.T) {
	for _, stages := range []string{"bl", "bb", "bn"} {
		t.Run(stages, func(t *testing.T) {
			simulate(t, 1, func(s *gossiptest.Sim) {
				c := formCluster(s, stages, neverRebroadcasts)
				l, peer := c.App(0).list, c.App(1)
				to := &memberlist.Node{Name: "n1", Addr: net.IP{10, 0, 0, 1}, Port: port}
				rtt, err := l.Ping(to.Name, &net.UDPAddr{IP: to.Addr, Port: port})
				err = errors.Join(err, l.SendReliable(to, []byte("hi")), l.SendBestEffort(to, []byte("hi")),
					l.SendToAddress(memberlist.Address{Addr: address(1)}, []byte("hi")))
				s.RunFor(time.Second)
				if err != nil || rtt <= 0 || peer.copies("hi") != 3 {
					s.Errorf("%d of 3 messages arrived, and a ping took %v: %v", peer.copies("hi"), rtt, err)
				}
				if peer.node == nil {
					return
				}
				_, err = peer.node.Call(s.Context(), gossip.MakeNodeID("n0"), "memberlist", []byte("hello"))
				if err != nil || c.App(0).copies("hello") != 1 {
					s.Errorf("the call of the native member was not delivered: %v", err)
				}
				for _, send := range []func(*memberlist.Node, []byte) error{l.SendReliable, l.SendBestEffort} {
					if err := send(to, make([]byte, 100_000)); !errors.Is(err, gossip.ErrTooLarge) {
						s.Errorf("sending 100 kB: %v, want %v", err, gossip.ErrTooLarge)
					}
				}
			})
		})
	}
}

// A bridge that has no capacity for events must get broadcasts by gossip, until it has capacity again.
func TestFullReceiver(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bb", func(m *member) {
			allowsPlaintext(m)
			if m.index == 1 {
				m.opts.Configure = func(c *grapevine.Config) {
					c.Configure = func(c *gossip.Config) { c.Limits.Infos = 100 }
				}
			}
		})
		for i := range 200 {
			if err := c.App(0).list.Grapevine().AddInfo(fmt.Sprint("k", i), nil, time.Minute); err != nil {
				s.Fatal(err)
			}
		}
		for i := range 20 {
			c.wantDelivered(time.Second, c.App(0).broadcast(numbered(i)))
		}
		c.settle(3 * time.Minute)
	})
}

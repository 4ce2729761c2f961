package gossiptest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// A subscriber is a connection to a Broker that records its messages.
type subscriber struct {
	msgtransport.Conn
	t fataler

	mu       sync.Mutex // guards messages
	messages []string
}

type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

func subscribe(t fataler, b *Broker, h *Host, inbox string) *subscriber {
	t.Helper()
	s := &subscriber{t: t}
	var err error
	s.Conn, err = b.Adapter(h).Connect(context.Background(), inbox, func(message []byte) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.messages = append(s.messages, string(message))
		clear(message) // must not affect the other subscribers
	})
	if err != nil {
		t.Fatalf("Connect(%q) = %v", inbox, err)
	}
	return s
}

// send publishes each letter as a message.
func (s *subscriber) send(inbox, letters string) {
	s.t.Helper()
	for _, letter := range []byte(letters) {
		message := []byte{letter}
		if err := s.Publish(inbox, message); err != nil {
			s.t.Fatalf("Publish(%q) = %v", inbox, err)
		}
		clear(message)
	}
}

// take returns the messages since its last call.
func (s *subscriber) take() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := strings.Join(s.messages, "")
	s.messages = nil
	return all
}

func (s *subscriber) want(letters string) {
	s.t.Helper()
	if got := s.take(); got != letters {
		s.t.Fatalf("the subscriber has received %q, want %q", got, letters)
	}
}

func (s *subscriber) wantEnded() {
	s.t.Helper()
	if s.Publish("x", nil) == nil {
		s.t.Fatalf("Publish = nil, want an error because the connection has ended")
	}
}

const alphabet = "abcdefghijklmnopqrstuvwxyz"

// inBrokerBubble calls f with a broker outside a simulation, and stops the broker afterward.
func inBrokerBubble(t *testing.T, m BrokerModel, f func(*testing.T, *Broker)) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBroker(nil)
		defer b.Stop()
		b.SetModel(m)
		f(t, b)
	})
}

func idleHosts(s *Sim, n int) *Cluster[appFunc] {
	return NewCluster(s, n, func(*Host) appFunc {
		return func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		}
	})
}

func TestBrokerFansOut(t *testing.T) {
	inBrokerBubble(t, BrokerModel{Latency: time.Second}, func(t *testing.T, b *Broker) {
		first, second, other := subscribe(t, b, nil, "x"), subscribe(t, b, nil, "x"), subscribe(t, b, nil, "y")
		first.send("x", "abc")
		first.send("absent", "d")
		synctest.Sleep(time.Second - 1)
		first.want("")
		synctest.Sleep(1)
		first.want("abc")
		second.want("abc")
		other.want("")
		if messages, _ := b.Load(); messages != 7 {
			t.Errorf("Load = %d messages, want 7", messages)
		}
	})
}

func TestBrokerAsWorkQueue(t *testing.T) {
	inBrokerBubble(t, BrokerModel{Delivery: WorkQueue}, func(t *testing.T, b *Broker) {
		publisher := subscribe(t, b, nil, "p")
		if publisher.Publish("x", nil) == nil {
			t.Error("Publish to a queue that does not exist = nil, want an error")
		}
		first, second := subscribe(t, b, nil, "x"), subscribe(t, b, nil, "x")
		publisher.send("x", alphabet)
		synctest.Wait()
		some, others := first.take(), second.take()
		if all := slices.Sorted(slices.Values([]byte(some + others))); some == "" || others == "" || string(all) != alphabet {
			t.Errorf("the subscribers have received %q and %q, want a share of the alphabet each", some, others)
		}

		b.Disconnect("x")
		publisher.send("x", "abc")
		b.Stop()
		b.Start()
		next, last := subscribe(t, b, nil, "x"), subscribe(t, b, nil, "x")
		synctest.Wait()
		next.want("abc")
		last.want("")
	})
}

func TestBrokerStops(t *testing.T) {
	inBrokerBubble(t, BrokerModel{Latency: time.Second}, func(t *testing.T, b *Broker) {
		before := subscribe(t, b, nil, "x")
		before.send("x", "a")
		b.Stop()
		if _, err := b.Adapter(nil).Connect(t.Context(), "x", nil); !errors.Is(err, errBrokerDown) {
			t.Errorf("Connect = %v, want %v", err, errBrokerDown)
		}
		b.Start()
		before.wantEnded()
		after := subscribe(t, b, nil, "x")
		after.send("x", "b")
		synctest.Sleep(time.Second)
		before.want("")
		after.want("b")
	})
}

func TestBrokerBottleneck(t *testing.T) {
	for _, m := range []BrokerModel{{MessageRate: 2, MaxQueue: 3}, {ByteRate: 2, MaxQueue: 3}} {
		inBrokerBubble(t, m, func(t *testing.T, b *Broker) {
			first := subscribe(t, b, nil, "x")
			subscribe(t, b, nil, "x")
			first.send("x", "abcd")
			if messages, delay := b.Load(); messages != 6 || delay != 3*time.Second {
				t.Errorf("with %+v, Load = %d, %v, want 6, 3s", m, messages, delay)
			}
			synctest.Sleep(2 * time.Second)
			first.want("ab")
			first.send("x", "e")
			synctest.Sleep(time.Minute)
			first.want("ce")
		})
	}
}

func TestBrokerLatencyDoesNotFillTheQueue(t *testing.T) {
	inBrokerBubble(t, BrokerModel{Latency: time.Minute, MaxQueue: 2}, func(t *testing.T, b *Broker) {
		sub := subscribe(t, b, nil, "x")
		sub.send("x", "abc")
		b.SetModel(BrokerModel{Latency: time.Minute, MaxQueue: 2, MessageRate: 1})
		sub.send("x", "def")
		synctest.Sleep(time.Second)
		sub.send("x", "gh")
		synctest.Sleep(time.Hour)
		sub.want("abcdeg")
	})
}

func TestBrokerLimitsOnlySomeHosts(t *testing.T) {
	RunSeeds(t, 1, func(s *Sim) {
		b, c := NewBroker(s), idleHosts(s, 3)
		b.SetModel(BrokerModel{MessageRate: 1, IsLimited: func(_, to int) bool { return to == 2 }})
		from, near, far := subscribe(s, b, c.Host(0), "from"), subscribe(s, b, c.Host(1), "near"), subscribe(s, b, c.Host(2), "far")
		from.send("far", "abc")
		from.send("near", "abc")
		s.RunFor(1500 * time.Millisecond)
		near.want("abc")
		far.want("a")
	})
}

func TestBrokerConnectionsEndWithTheirProcess(t *testing.T) {
	RunSeeds(t, 1, func(s *Sim) {
		b, c := NewBroker(s), idleHosts(s, 4)
		var all []*subscriber
		for i := range c.Len() {
			all = append(all, subscribe(s, b, c.Host(i), "x"))
		}
		crashed := c.Host(0)
		c.Crash(0)
		c.Start(0)
		if err := c.Stop(1); err != nil {
			s.Fatal(err)
		}
		b.Disconnect("x", 2)
		if _, err := b.Adapter(crashed).Connect(s.Context(), "x", nil); err == nil {
			s.Error("a crashed process has connected")
		}
		if got := b.Subscribers("x"); !slices.Equal(got, []int{3}) {
			s.Errorf("Subscribers = %v, want [3]", got)
		}
		all[3].send("x", "a")
		s.RunFor(time.Second)
		all[3].want("a")
		for _, ended := range all[:3] {
			ended.wantEnded()
			ended.want("")
		}
	})
}

func TestBrokerObeysPauses(t *testing.T) {
	RunSeeds(t, 1, func(s *Sim) {
		b, c := NewBroker(s), idleHosts(s, 2)
		running, paused := subscribe(s, b, c.Host(0), "running"), subscribe(s, b, c.Host(1), "paused")
		s.Faults(fault.Fault{Kind: fault.Pause, At: s.Now(), For: time.Minute, Nodes: []int{1}})
		s.At(time.Second, func() {
			running.send("paused", "a")
			paused.send("running", "b")
		})
		s.RunFor(59 * time.Second)
		running.want("")
		paused.want("")
		s.RunFor(2 * time.Second)
		running.want("b")
		paused.want("a")
	})
}

func TestBrokerObeysPartitions(t *testing.T) {
	for _, d := range []Delivery{FanOut, WorkQueue, Takeover} {
		t.Run(d.String(), func(t *testing.T) {
			RunSeeds(t, 2, func(s *Sim) {
				b, c := NewBroker(s), idleHosts(s, 3)
				b.SetModel(BrokerModel{Delivery: d})
				c.Partition(0)
				alone, other := subscribe(s, b, c.Host(0), "x"), subscribe(s, b, c.Host(1), "x")
				alone.send("x", alphabet)
				other.send("x", "ABC")
				s.RunFor(time.Second)
				alone.want(alphabet)
				other.want("ABC")

				subscribe(s, b, c.Host(2), "x")
				want := []int{0, 1, 2}
				if d == Takeover {
					want = []int{0, 2}
					other.wantEnded()
				}
				if got := b.Subscribers("x"); !slices.Equal(got, want) {
					s.Errorf("Subscribers = %v, want %v", got, want)
				}
			})
		})
	}
}

func TestBrokerSendsKeptMessagesThroughTheNetwork(t *testing.T) {
	RunSeeds(t, 1, func(s *Sim) {
		s.Network(NetworkModel{Latency: time.Second, Jitter: -1})
		b, c := NewBroker(s), idleHosts(s, 3)
		b.SetModel(BrokerModel{Delivery: WorkQueue})
		subscribe(s, b, c.Host(2), "x")
		b.Disconnect("x")
		subscribe(s, b, c.Host(0), "far").send("x", "a")
		subscribe(s, b, c.Host(1), "near").send("x", "bcd")
		c.PowerOff(1) // the messages outlast their publisher
		c.Partition(0)
		s.Rule(func(p *Packet) Verdict { return Verdict{Drop: string(p.Frame) == "c"} })
		next := subscribe(s, b, c.Host(2), "x")
		s.RunFor(time.Second / 2)
		next.want("")
		s.RunFor(time.Second)
		next.want("bd")
	})
}

// Hosts publish at the same instants, from timers that the simulator does not order, to a narrow work queue on a lossy network.
func TestBrokerIsDeterministic(t *testing.T) {
	results := make(map[uint64][]string)
	for range 3 {
		RunSeeds(t, 2, func(s *Sim) {
			s.Network(NetworkModel{DatagramLoss: 0.2})
			b, c := NewBroker(s), idleHosts(s, 4)
			b.SetModel(BrokerModel{Delivery: WorkQueue, MessageRate: 1000})
			var all []*subscriber
			for i := range c.Len() {
				all = append(all, subscribe(s, b, c.Host(i), "x"))
			}
			for i, sub := range all {
				go func() {
					for range 20 {
						time.Sleep(time.Millisecond)
						sub.send("x", fmt.Sprint(i))
					}
				}()
			}
			s.RunFor(time.Second)
			var got []string
			for _, sub := range all {
				got = append(got, sub.take())
			}
			if n := len(strings.Join(got, "")); n == 0 || n == 80 {
				s.Errorf("%d of 80 messages have arrived, want some to be lost", n)
			}
			if first := results[s.Seed()]; first != nil && !slices.Equal(got, first) {
				s.Errorf("the subscribers have received %q, and %q in an earlier run", got, first)
			}
			results[s.Seed()] = got
		})
	}
}

func TestBrokerRejectsMistakes(t *testing.T) {
	RunSeeds(t, 1, func(s *Sim) {
		h := idleHosts(s, 1).Host(0)
		for _, c := range []struct {
			want string
			f    func()
		}{
			{"pass the Sim to NewBroker", func() { NewBroker(nil).Adapter(h) }},
			{"the Host to Adapter", func() { NewBroker(s).Adapter(nil) }},
			{"Delivery(3)", func() { NewBroker(s).SetModel(BrokerModel{Delivery: 3}) }},
			{"ByteRate:-1", func() { NewBroker(s).SetModel(BrokerModel{ByteRate: -1}) }},
		} {
			func() {
				defer func() {
					if got := fmt.Sprint(recover()); !strings.Contains(got, c.want) {
						s.Errorf("the panic is %q, want %q in it", got, c.want)
					}
				}()
				c.f()
			}()
		}
	})
}

//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	client "github.com/centrifugal/centrifuge-go"
)

const (
	rooms    = 30
	roomSize = 10
	interval = 10 * time.Millisecond // between two messages

	// inTransit excuses a message that was acknowledged this shortly before its recipient's server stopped.
	inTransit = time.Second
)

// TestChurn takes three processes with 300 clients through a rolling restart and two kills. It measures the same on
// centrifuge's Redis engine, for comparison.
func TestChurn(t *testing.T) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("takes three minutes and needs redis-server; set GRAPEVINE_FULL=1")
	}
	t.Run("Grapevine", func(t *testing.T) {
		addrs := make([]string, 3) // A server returns at the same gossip address, and so under the same name.
		got := churn(t, func(i int) *process {
			listen := "127.0.0.1:0"
			if addrs[i] != "" {
				listen = addrs[i]
			}
			p := startOnGrapevine(t, listen, addrs...)
			addrs[i] = p.gossip
			return p
		})
		if got.lost > 0 || got.repeated > 0 || got.interrupted > 0 || got.delivered < 1000 {
			t.Error("want at least 1,000 deliveries, none lost or repeated, and no subscription interrupted")
		}
	})
	t.Run("Redis", func(t *testing.T) {
		address := startRedis(t)
		churn(t, func(int) *process { return startProcess(t, "redis", address) })
	})
}

func startRedis(t *testing.T) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0") // finds a free port
	check(t, err)
	address = listener.Addr().String()
	check(t, listener.Close())
	_, port, _ := net.SplitHostPort(address)

	cmd := exec.CommandContext(t.Context(), "redis-server", "--bind", "127.0.0.1", "--port", port, "--save", "", "--dir", t.TempDir())
	check(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	eventually(t, "Redis listens", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	return address
}

// churn runs the scenario on servers that start creates, and logs its results.
func churn(t *testing.T, start func(i int) *process) tally {
	c := &crowd{t: t, rand: rand.New(rand.NewPCG(1, 2))}
	for i := range 3 {
		c.add(start(i))
	}
	processes := slices.Clone(c.serving)
	for i := range rooms * roomSize {
		c.connect(i)
	}
	settle := func() {
		eventually(t, "all clients are subscribed, and presence lists exactly them", c.presenceIsRight)
		time.Sleep(3 * time.Second) // for messages to flow
	}
	settle()
	stopTalking := c.talk()
	defer stopTalking()
	settle()

	for i, p := range processes {
		c.remove(p, syscall.SIGTERM)
		processes[i] = start(i)
		c.add(processes[i])
		settle()
	}

	// The first server stays down until its clients have left the rooms. The second returns before its failure is detected.
	killed := time.Now()
	moved := c.remove(processes[0], syscall.SIGKILL)
	eventually(t, "presence has dropped the clients of the killed server", c.presenceIsRight)
	t.Logf("presence was right %.1f s after the kill of a server with %d clients", time.Since(killed).Seconds(), moved)
	c.add(start(0))
	settle()
	killed = time.Now()
	moved = c.remove(processes[1], syscall.SIGKILL)
	c.add(start(1))
	eventually(t, "presence has dropped the clients of the restarted server", c.presenceIsRight)
	t.Logf("presence was right %.1f s after the kill and restart of a server with %d clients", time.Since(killed).Seconds(), moved)
	settle()

	stopTalking()
	for end := time.Now().Add(15 * time.Second); c.tally().lost > 0 && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
	got := c.tally()
	t.Logf("%+v", got)
	return got
}

// A crowd is the clients of a test, and their load balancer.
type crowd struct {
	t *testing.T

	mu          sync.Mutex // guards the fields below, and everything that they point to
	rand        *rand.Rand
	serving     []*process
	members     []*member
	posts       []post // The text of a message is its index.
	interrupted int
}

// A member is one client.
type member struct {
	sub      *client.Subscription
	room     int
	server   *process // the one that it has dialed last
	id       string   // of its connection
	periods  []period
	received map[int]int // how often, by index of the post
}

// A period is a time during which a client was subscribed. The end is zero while it lasts.
type period struct{ start, end time.Time }

// A post is a message that a client has sent. The time of its acknowledgment is zero if there was none.
type post struct {
	room        int
	sent, acked time.Time
}

func (m *member) isSubscribed() bool {
	return len(m.periods) > 0 && m.periods[len(m.periods)-1].end.IsZero()
}

func (c *crowd) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *crowd) add(p *process) { c.locked(func() { c.serving = append(c.serving, p) }) }

// remove ends a server, waits until its clients have noticed, and returns their number.
func (c *crowd) remove(p *process, sig syscall.Signal) int {
	count := func() (n int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, m := range c.members {
			if m.server == p && m.isSubscribed() {
				n++
			}
		}
		return n
	}
	c.locked(func() { c.serving = slices.DeleteFunc(c.serving, func(q *process) bool { return q == p }) })
	clients := count()
	p.end(c.t, sig)
	eventually(c.t, "the server's clients have noticed its end", func() bool { return count() == 0 })
	return clients
}

func (c *crowd) connect(i int) {
	m := &member{room: i / roomSize, received: make(map[int]int)}
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		c.mu.Lock()
		server := c.serving[c.rand.IntN(len(c.serving))]
		m.server = server
		c.mu.Unlock()
		return new(net.Dialer).DialContext(ctx, network, server.http)
	}
	conn := newClient(c.t, "127.0.0.1", fmt.Sprint("user", i), client.Config{NetDialContext: dial, ReadTimeout: 10 * time.Second})
	conn.OnConnected(func(e client.ConnectedEvent) { c.locked(func() { m.id = e.ClientID }) })

	var err error
	m.sub, err = conn.NewSubscription(fmt.Sprint("room", m.room))
	check(c.t, err)
	m.sub.OnSubscribed(func(client.SubscribedEvent) {
		c.locked(func() { m.periods = append(m.periods, period{start: time.Now()}) })
	})
	m.sub.OnSubscribing(func(client.SubscribingEvent) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if m.isSubscribed() {
			m.periods[len(m.periods)-1].end = time.Now()
			if slices.Contains(c.serving, m.server) {
				c.interrupted++
			}
		}
	})
	m.sub.OnPublication(func(e client.PublicationEvent) {
		n, _ := strconv.Atoi(decode(e.Data))
		c.locked(func() { m.received[n]++ })
	})
	c.locked(func() { c.members = append(c.members, m) })
	check(c.t, errors.Join(m.sub.Subscribe(), conn.Connect()))
}

// talk makes random clients send messages until stop is called.
func (c *crowd) talk() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for tick := time.Tick(interval); ctx.Err() == nil; <-tick {
			wg.Go(c.post)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (c *crowd) post() {
	c.mu.Lock()
	m := c.members[c.rand.IntN(len(c.members))]
	if !m.isSubscribed() {
		c.mu.Unlock()
		return
	}
	n := len(c.posts)
	c.posts = append(c.posts, post{room: m.room, sent: time.Now()})
	c.mu.Unlock()

	if _, err := m.sub.Publish(c.t.Context(), encode(strconv.Itoa(n))); err == nil {
		c.locked(func() { c.posts[n].acked = time.Now() })
	}
}

// presenceIsRight reports whether all clients are subscribed, and every server that has a client in a room lists exactly the
// room's current connections.
func (c *crowd) presenceIsRight() bool {
	for room := range slices.Chunk(c.members, roomSize) {
		var ids []string
		askers := make(map[*process]*member)
		c.locked(func() {
			for _, m := range room {
				if m.isSubscribed() {
					ids = append(ids, m.id)
					askers[m.server] = m
				}
			}
		})
		if len(ids) < roomSize {
			return false
		}
		for _, m := range askers {
			got, err := m.sub.Presence(c.t.Context())
			isAbsent := func(id string) bool { return got.Clients[id].Client != id }
			if err != nil || len(got.Clients) != roomSize || slices.ContainsFunc(ids, isAbsent) {
				return false
			}
		}
	}
	return true
}

// A tally counts what has become of the messages.
type tally struct {
	acknowledged, unacknowledged int // messages

	delivered int // acknowledged messages that a client has received
	lost      int // that it has not received, although it was subscribed
	missed    int // that it has not received, because it was reconnecting
	repeated  int // messages of any kind that it has received more than once

	interrupted int // subscriptions that have ended although their server was running
}

func (c *crowd) tally() tally {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := tally{interrupted: c.interrupted}
	for n, p := range c.posts {
		if p.acked.IsZero() {
			sum.unacknowledged++
		} else {
			sum.acknowledged++
		}
		covers := func(s period) bool {
			return s.start.Before(p.sent) && (s.end.IsZero() || p.acked.Add(inTransit).Before(s.end))
		}
		for _, m := range c.members[p.room*roomSize:][:roomSize] {
			switch {
			case m.received[n] > 1:
				sum.repeated++
			case p.acked.IsZero():
			case m.received[n] == 1:
				sum.delivered++
			case slices.ContainsFunc(m.periods, covers):
				sum.lost++
			default:
				sum.missed++
			}
		}
	}
	return sum
}

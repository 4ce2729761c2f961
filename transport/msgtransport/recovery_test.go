package msgtransport_test

// These tests check that a transport does not stall itself on a broker that is slow, or that has kept old messages.

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// slowAfterFirst returns a broker whose Connect takes d from the second call on, as it does behind a dead first host.
func (b *bus) slowAfterFirst(d time.Duration) msgtransport.Broker {
	var calls atomic.Int64
	return msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		if calls.Add(1) > 1 {
			select {
			case <-time.After(d):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		return b.connect(ctx, inbox, deliver)
	}}
}

func (b *bus) connections(inbox string) (n int) {
	b.each(inbox, func(*client) { n++ })
	return n
}

func TestSlowConnectSucceeds(t *testing.T) {
	const detection = 7 * time.Second
	for _, d := range []time.Duration{3100 * time.Millisecond, 5 * time.Second, 20 * time.Second, 29 * time.Second} {
		bubble(t, d.String(), func(t *testing.T) {
			b := newBus(1, faults{latency: time.Millisecond})
			from, to := listen(t, "from", b.slowAfterFirst(d), nil), b.listen(t, "to")
			for range 2 {
				b.each("from", freeze)
				time.Sleep(detection + d)
				dialed, accepted := link(t, from, to)
				relay(t, dialed, accepted, 10)
				time.Sleep(time.Minute)
				if n := b.connections("from"); n != 1 {
					t.Fatalf("the transport has %d connections, want 1", n)
				}
			}
		})
	}
}

// The context of every attempt must end, whenever the transport is closed. Otherwise the bubble reports a deadlock, or a late connection.
func TestCloseEndsSlowConnect(t *testing.T) {
	for after := 5 * time.Second; after < 30*time.Second; after += 700 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			b := newBus(1, faults{latency: time.Millisecond})
			tr := listen(t, "n", b.slowAfterFirst(20*time.Second), nil)
			b.each("n", freeze)
			time.Sleep(after)
			check(t, tr.Close())
			time.Sleep(time.Minute)
			if n := b.connections("n"); n != 0 {
				t.Errorf("a Close after %v has left %d connections", after, n)
			}
		})
	}
}

// TestSlowConnectWithOneClientID has a broker that ends the older connection of a client, and a client whose dial cannot be canceled.
func TestSlowConnectWithOneClientID(t *testing.T) {
	for _, d := range []time.Duration{4 * time.Second, 20 * time.Second} {
		bubble(t, d.String(), func(t *testing.T) {
			b := newBus(1, faults{latency: time.Millisecond})
			var calls atomic.Int64
			listen(t, "n", msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
				if calls.Add(1) > 1 {
					time.Sleep(d)
				}
				b.each(inbox, func(c *client) { c.isBroken = true })
				return b.connect(context.WithoutCancel(ctx), inbox, deliver)
			}}, nil)
			b.each("n", freeze)
			time.Sleep(3 * time.Minute)
			settled := calls.Load()
			time.Sleep(10 * time.Minute)
			if n := calls.Load() - settled; n > 0 {
				t.Errorf("the transport has connected %d more times", n)
			}
		})
	}
}

// TestFirstConnectionIsKept lets a slow attempt connect while the next one, which has connected first, waits for its ping.
func TestFirstConnectionIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: 30 * time.Millisecond})
		var calls atomic.Int64
		third := make(chan struct{})
		listen(t, "n", msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
			switch calls.Add(1) {
			case 2:
				<-third
				time.Sleep(10 * time.Millisecond)
				deliver = func([]byte) {}
			case 3:
				close(third)
			}
			return b.connect(ctx, inbox, deliver)
		}}, nil)
		b.each("n", freeze)
		time.Sleep(time.Minute)
		if n := calls.Load(); n != 3 {
			t.Errorf("Connect was called %d times, want 3", n)
		}
	})
}

// withBacklog returns a broker with a queue that holds n old opens, and delivers one of them after each interval. New messages
// wait behind them. Each Publish takes 10 ms.
func (b *bus) withBacklog(n int, interval time.Duration) msgtransport.Broker {
	slow := b.with(hooks{publish: func(c msgtransport.Conn, inbox string, message []byte) error {
		time.Sleep(10 * time.Millisecond)
		return c.Publish(inbox, message)
	}})
	return msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		drained := make(chan struct{})
		go func() {
			defer close(drained)
			for i := 0; i < n && ctx.Err() == nil; i++ {
				time.Sleep(interval)
				deliver(packet{kind: kindOpen, fromRun: 1, fromSerial: uint64(1 + i), stamp: 1, name: "peer"}.bytes())
			}
		}()
		return slow.Connect(ctx, inbox, func(message []byte) {
			<-drained
			deliver(message)
		})
	}}
}

func TestListenBehindBacklog(t *testing.T) {
	for _, c := range []struct {
		messages int
		interval time.Duration
		timeout  time.Duration
		want     string // in the error
	}{
		{messages: 4000},
		{messages: 2000, interval: 20 * time.Millisecond},
		{messages: 10_000, interval: 20 * time.Millisecond, want: "backlog of old messages"},
		{messages: 3000, interval: 20 * time.Millisecond, timeout: 30 * time.Second, want: "backlog of old messages"},
		{messages: 50, interval: time.Second, want: "for 12s (13 other messages have arrived; check the permission"}, // as from live peers
	} {
		bubble(t, fmt.Sprint(c.messages, " messages"), func(t *testing.T) {
			b := newBus(1, faults{latency: time.Millisecond})
			ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(c.timeout, time.Hour))
			defer cancel()
			tr, err := msgtransport.Listen(ctx, addr("n"), b.withBacklog(c.messages, c.interval), nil)
			if c.want != "" {
				wantText(t, "the error of Listen", err, c.want)
				time.Sleep(2 * time.Second) // lets the queue notice that its connection is closed
				return
			}
			check(t, err)
			defer tr.Close()
			if got := b.take().messages; got > 100 {
				t.Errorf("Listen has published %d messages, want only its pings", got)
			}
			dialed, accepted := link(t, b.listen(t, "other"), tr)
			relay(t, dialed, accepted, 10)
		})
	}
}

func TestIdleTrafficOnSlowBroker(t *testing.T) {
	shortrun.Skip(t, "TestClusterOnSlowBroker runs the same code with less data")
	messages := func(rate int) (n int) {
		synctest.Test(t, func(t *testing.T) {
			b := newBus(1, faults{latency: time.Millisecond})
			var transports []transport.Transport
			for i := range 10 {
				transports = append(transports, b.listen(t, fmt.Sprint("n", i)))
			}
			for i, tr := range transports { // nodes that start together send their heartbeats in bursts
				startNode(t, tr, uint64(1+i), nil)
			}
			time.Sleep(4 * time.Minute)
			b.setFaults(faults{latency: time.Millisecond, rate: rate})
			b.take()
			time.Sleep(time.Minute)
			n = b.take().messages
		})
		return n
	}
	fast := messages(0)
	for _, rate := range []int{30_000, 12_000} {
		if slow := messages(rate); slow > fast+fast/10 {
			t.Errorf("at %d bytes per second, the cluster publishes %d messages, want about the %d of a fast broker", rate, slow, fast)
		}
	}
}

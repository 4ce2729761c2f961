package bottlenecktest

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// connect returns a network with two hosts, and one end of a connection between them.
func connect(t *testing.T) (*internet, net.Conn) {
	n := newInternet(t.Context(), packets)
	for i := range 2 {
		n.hosts[i] = &host{internet: n, number: i, accepted: make(chan net.Conn, 1)}
	}
	c, err := n.hosts[0].dial(t.Context(), transport.MakeAddr(network, nameOf(1)))
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second)
	return n, c
}

// packetsOfWrite writes one byte, and returns the number of packets that enter the network during the pause that follows.
func (n *internet) packetsOfWrite(c net.Conn, pause time.Duration) (count int) {
	n.locked(func() { n.used = 0 })
	c.Write([]byte{0})
	time.Sleep(pause)
	n.locked(func() { count = int(n.used) })
	return count
}

// The round trip of a connection grows from a millisecond to two seconds. After a few needless retransmissions, the model must
// have learned the new round trip.
func TestModelLearnsLongerRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := connect(t)
		n.locked(func() { n.capacity = 1 })
		for range 10 {
			n.packetsOfWrite(c, time.Minute)
		}
		if got := n.packetsOfWrite(c, time.Minute); got != 2 {
			t.Errorf("a write took %d packets, want a segment and an acknowledgment", got)
		}
	})
}

// A segment gets a whole timeout, however long the connection has been idle.
func TestModelRetransmitsNothingWithoutLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := connect(t)
		for pause := 100 * time.Millisecond; pause < time.Second; pause += 10 * time.Millisecond {
			if got := n.packetsOfWrite(c, pause); got != 2 {
				t.Errorf("a write before a pause of %v took %d packets, want a segment and an acknowledgment", pause, got)
			}
		}
	})
}

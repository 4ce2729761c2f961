package plantedtest

import (
	"context"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// An echoServer returns each length-prefixed message to its sender.
type echoServer struct {
	net.Listener
	readOnce bool // the planted bug: one Read is assumed to return the whole body
}

func (e echoServer) Run(ctx context.Context) error {
	context.AfterFunc(ctx, func() { e.Close() })
	for {
		c, err := e.Accept()
		if err != nil {
			return nil
		}
		go e.serve(c)
	}
}

func (e echoServer) serve(c net.Conn) {
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Second))
	var size [1]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return
	}
	body := make([]byte, size[0])
	var err error
	if e.readOnce {
		_, err = c.Read(body)
	} else {
		_, err = io.ReadFull(c, body)
	}
	if err == nil {
		c.Write(body)
	}
}

// echo sends a message with a single Write, and returns the reply.
func echo(ctx context.Context, from *gossiptest.Host, address, message string) (string, error) {
	c, err := from.DialContext(ctx, "tcp", address)
	if err != nil {
		return "", err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Second))
	if _, err := c.Write(append([]byte{byte(len(message))}, message...)); err != nil {
		return "", err
	}
	reply := make([]byte, len(message))
	_, err = io.ReadFull(c, reply)
	return string(reply), err
}

// TestFraming sends only messages that fit in one packet, so the bug stays hidden unless the network splits them.
func TestFraming(t *testing.T) {
	checkPlanted(t, "corrupt reply", func(s *gossiptest.Sim, planted bool) {
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) echoServer { return echoServer{h.ListenPort(7), planted} })
		s.Chaos(recommended())
		request := func(i int) error {
			want := fmt.Sprint("message ", i)
			got, err := echo(s.Context(), c.Host(i%3), fmt.Sprintf("n%d:7", (i+1)%3), want)
			if err == nil && got != want {
				s.Fatalf("corrupt reply %q to %q", got, want)
			}
			return err
		}
		for i := range 10 {
			_, _ = c.Ask(i%3, func(echoServer) (any, error) { return nil, request(i) }) // faults may fail a request
			s.RunFor(2 * time.Second)
		}
		s.Quiet()
		s.Eventually(10*time.Second, "a request succeeds", func() error { return request(0) })
	})
}

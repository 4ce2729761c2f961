package gossiptest_test

import (
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestConnectionModel(t *testing.T) {
	const buffer, packet = 10_000, 1000
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		s.Connections(gossiptest.ConnectionModel{Buffer: buffer, Packet: packet})
		largest := 0
		s.Rule(func(p *gossiptest.Packet) gossiptest.Verdict {
			largest = max(largest, len(p.Frame))
			return gossiptest.Verdict{}
		})
		c := newIdlePrograms(s, 2)
		listener := c.Host(1).Listen()
		defer listener.Close()
		client, err := c.Host(0).DialContext(s.Context(), "tcp", "n1")
		if err != nil {
			s.Fatal(err)
		}
		defer client.Close()
		server, err := listener.Accept()
		if err != nil {
			s.Fatal(err)
		}
		defer server.Close()

		_ = client.SetWriteDeadline(time.Now().Add(time.Second))
		if n, err := client.Write(make([]byte, 2*buffer)); n != buffer || !errors.Is(err, os.ErrDeadlineExceeded) {
			s.Errorf("without a reader, Write = %d, %v, want %d and a timeout", n, err, buffer)
		}
		if _, err := io.ReadFull(server, make([]byte, buffer)); err != nil || largest != packet {
			s.Errorf("ReadFull = %v, and the largest packet has %d bytes, want %d", err, largest, packet)
		}
	})
}

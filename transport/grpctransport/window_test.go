package grpctransport_test

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestWindow checks the flow-control windows between hosts with 20 ms of latency, in both directions. Transferring
// 8 MiB must take at most 0.7 s, a link must buffer little more than 1 MiB when the receiver stops, and gRPC must
// send no bandwidth-estimation pings.
func TestWindow(t *testing.T) {
	const (
		state = 8 << 20
		size  = 60_000 // bytes per frame
	)
	var pings atomic.Int64
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		s.Network(gossiptest.NetworkModel{Latency: 20 * time.Millisecond, Jitter: -1})
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) served {
			return served{listen(t, &grpctransport.Options{Listener: h.Listen(), Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
				raw, err := h.Dial(ctx, to)
				if err != nil {
					return nil, err
				}
				return &pingCounter{Conn: raw, written: frames{skip: len("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")}, pings: &pings}, nil
			}})}
		})
		dialed, accepted := connect(t, c.App(0), c.App(1))
		for _, way := range [][2]transport.Link{{dialed, accepted}, {accepted, dialed}} {
			var sent atomic.Int64
			sending := outcome(func() error {
				for {
					if err := way[0].Send(make([]byte, size)); err != nil {
						return err
					}
					sent.Add(size)
				}
			})
			begin, received := s.Now(), 0
			for received < state {
				frame, err := way[1].Recv()
				if err != nil {
					s.Fatal(err)
				}
				received += len(frame)
			}
			if took := s.Now() - begin; took > 700*time.Millisecond {
				s.Errorf("%d bytes took %v, want at most 0.7 s", received, took)
			}
			s.RunFor(time.Minute)
			if held := int(sent.Load()) - received; held < 64<<10 || held > 1200<<10 {
				s.Errorf("the link holds %d unreceived bytes, want at most 1,200 KiB", held)
			}
			defer func() { <-sending }()
		}
		dialed.Close()
		accepted.Close()
	})
	if n := pings.Load(); n > 0 {
		t.Errorf("%d pings of HTTP/2 on the wire, want none", n)
	}
}

// served adapts a transport to the interface of a simulated application.
type served struct{ *grpctransport.Transport }

func (s served) Run(ctx context.Context) error {
	<-ctx.Done()
	return s.Close()
}

// pingCounter counts the HTTP/2 pings on a client connection.
type pingCounter struct {
	net.Conn
	read, written frames
	pings         *atomic.Int64
}

func (p *pingCounter) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	p.pings.Add(p.read.pings(b[:n]))
	return n, err
}

func (p *pingCounter) Write(b []byte) (int, error) {
	p.pings.Add(p.written.pings(b))
	return p.Conn.Write(b)
}

// frames scans a byte stream for HTTP/2 frame headers.
type frames struct {
	skip   int // bytes before the next header
	header []byte
}

// pings scans the next chunk of the stream and returns the number of PING frames in it.
func (f *frames) pings(b []byte) (n int64) {
	const headerSize, typePing = 9, 6
	for _, c := range b {
		if f.skip > 0 {
			f.skip--
			continue
		}
		if f.header = append(f.header, c); len(f.header) == headerSize {
			f.skip = int(binary.BigEndian.Uint32(append([]byte{0}, f.header[:3]...)))
			if f.header[3] == typePing {
				n++
			}
			f.header = f.header[:0]
		}
	}
	return n
}

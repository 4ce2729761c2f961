package grpctransport_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// bubble runs f in a synctest bubble, with a transport that listens in memory and can dial itself. The test fails
// if any goroutine is left in the bubble.
func bubble(t *testing.T, f func(t *testing.T, n *grpctransport.Transport, m *memory)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		n := listen(t, &grpctransport.Options{Listener: m, Dialer: m.dial})
		f(t, n, m)
	})
}

// outcome runs f in the background and returns a channel that receives its error.
func outcome(f func() error) <-chan error {
	c := make(chan error, 1)
	go func() { c <- f() }()
	return c
}

// pending waits until all goroutines are blocked, and fails the test if the call behind c has already returned.
func pending(t *testing.T, what string, c <-chan error) {
	t.Helper()
	synctest.Wait()
	select {
	case err := <-c:
		t.Errorf("%s did not block: %v", what, err)
	default:
	}
}

func recv(l transport.Link) func() error {
	return func() error { _, err := l.Recv(); return err }
}

// flood returns a function that sends on l until Send fails.
func flood(l transport.Link) func() error {
	return func() error {
		frame := make([]byte, 16<<10)
		for {
			if err := l.Send(frame); err != nil {
				return err
			}
		}
	}
}

// TestCloseUnblocks checks that each way of closing a link or a transport unblocks the calls on both sides.
func TestCloseUnblocks(t *testing.T) {
	for _, call := range []struct {
		name string
		make func(transport.Link) func() error
	}{{"Recv", recv}, {"Send", flood}} {
		for _, end := range []struct {
			name  string
			close func(n *grpctransport.Transport, dialed, accepted transport.Link)
		}{
			{"dialer", func(_ *grpctransport.Transport, dialed, _ transport.Link) { dialed.Close() }},
			{"acceptor", func(_ *grpctransport.Transport, _, accepted transport.Link) { accepted.Close() }},
			{"transport", func(n *grpctransport.Transport, _, _ transport.Link) { n.Close() }},
		} {
			t.Run(call.name+"/"+end.name, func(t *testing.T) {
				bubble(t, func(t *testing.T, n *grpctransport.Transport, _ *memory) {
					dialed, accepted := connect(t, n, n)
					ends := map[string]transport.Link{"dialer": dialed, "acceptor": accepted}
					blocked := make(map[string]<-chan error)
					for who, l := range ends {
						blocked[who] = outcome(call.make(l))
						pending(t, call.name+" of the "+who, blocked[who])
					}
					end.close(n, dialed, accepted)
					for who, l := range ends {
						if call.name == "Send" {
							drain(t, who, l) // the close notification is queued after the frames that the peer sent
						}
						if err := <-blocked[who]; !errors.Is(err, transport.ErrClosed) {
							t.Errorf("blocked %s of the %s: got %v, want %v", call.name, who, err, transport.ErrClosed)
						}
						drain(t, who, l)
						if err := l.Send(nil); !errors.Is(err, transport.ErrClosed) {
							t.Errorf("Send of the %s afterwards: got %v, want %v", who, err, transport.ErrClosed)
						}
						if err := l.Close(); err != nil {
							t.Errorf("Close of the %s afterwards: %v", who, err)
						}
					}
				})
			})
		}
	}
}

// drain discards the frames that were in flight when the link closed, and checks that Recv then reports the close.
func drain(t testing.TB, who string, l transport.Link) {
	t.Helper()
	for {
		if _, err := l.Recv(); err != nil {
			if !errors.Is(err, transport.ErrClosed) {
				t.Errorf("Recv of the %s afterwards: got %v, want %v", who, err, transport.ErrClosed)
			}
			return
		}
	}
}

// TestFramesDeliveredBeforeClose checks that if the accepting side sends frames and immediately closes the link or its
// transport, the dialing side receives all frames before the error.
func TestFramesDeliveredBeforeClose(t *testing.T) {
	for _, tt := range []struct {
		name  string
		close func(n *grpctransport.Transport, accepted transport.Link)
	}{
		{"link", func(_ *grpctransport.Transport, accepted transport.Link) { accepted.Close() }},
		{"transport", func(n *grpctransport.Transport, _ transport.Link) { n.Close() }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, n *grpctransport.Transport, m *memory) {
				from := listen(t, &grpctransport.Options{Listener: newMemory(), Dialer: m.dial})
				dialed, accepted := connect(t, from, n)
				const frames = 100
				for i := range frames {
					if err := accepted.Send(fmt.Append(nil, "frame ", i)); err != nil {
						t.Fatal(err)
					}
				}
				tt.close(n, accepted)
				for i := range frames {
					got, err := dialed.Recv()
					if want := fmt.Sprint("frame ", i); err != nil || string(got) != want {
						t.Fatalf("Recv = %q, %v, want %q", got, err, want)
					}
				}
				if _, err := dialed.Recv(); !errors.Is(err, transport.ErrClosed) {
					t.Errorf("Recv after the last frame: got %v, want %v", err, transport.ErrClosed)
				}
			})
		})
	}
}

// TestCloseDoesNotWaitForPeers checks that Close returns promptly when one peer is not receiving and another has
// not completed its handshake.
func TestCloseDoesNotWaitForPeers(t *testing.T) {
	bubble(t, func(t *testing.T, n *grpctransport.Transport, m *memory) {
		_, accepted := connect(t, n, n)
		sending := outcome(flood(accepted))
		pending(t, "Send", sending)
		silent, err := m.dial(t.Context(), n.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer silent.Close()
		reading := outcome(func() error { _, err := io.Copy(io.Discard, silent); return err }) // consume the server's HTTP/2 preface
		synctest.Wait()
		begin := time.Now()
		n.Close()
		if got, limit := time.Since(begin), 100*time.Millisecond; got > limit {
			t.Errorf("Close took %v, want at most %v", got, limit)
		}
		if err := <-sending; !errors.Is(err, transport.ErrClosed) {
			t.Errorf("Send: got %v, want %v", err, transport.ErrClosed)
		}
		<-reading
	})
}

// TestSilentClient checks that a client that connects and sends nothing is disconnected, and does not delay other
// peers.
func TestSilentClient(t *testing.T) {
	bubble(t, func(t *testing.T, n *grpctransport.Transport, m *memory) {
		silent, err := m.dial(t.Context(), n.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer silent.Close()
		begin := time.Now()
		for range 2 {
			dialed, accepted := connect(t, n, n)
			echo(t, accepted)
			exchange(t, dialed)
			io.Copy(io.Discard, silent)
		}
		if got, want := time.Since(begin), 20*time.Second; got != want {
			t.Errorf("the silent client was cut off after %v, want %v", got, want)
		}
	})
}

// TestSilentClientBehindProxy checks that a connection whose RemoteAddr blocks, waiting for a PROXY protocol
// header, delays neither other links nor Close.
func TestSilentClientBehindProxy(t *testing.T) {
	bubble(t, func(t *testing.T, n *grpctransport.Transport, m *memory) {
		near, far := net.Pipe()
		defer near.Close()
		m.conns <- proxied{&stuck{Conn: far, closed: make(chan struct{})}}
		synctest.Wait()
		dialed, accepted := connect(t, n, n)
		echo(t, accepted)
		exchange(t, dialed)
		begin := time.Now()
		n.Close()
		if got, limit := time.Since(begin), 100*time.Millisecond; got > limit {
			t.Errorf("Close took %v, want at most %v", got, limit)
		}
	})
}

// proxied is a connection whose RemoteAddr blocks until the connection is closed, as if waiting for a PROXY
// protocol header.
type proxied struct{ *stuck }

func (p proxied) RemoteAddr() net.Addr {
	<-p.closed
	return p.Conn.RemoteAddr()
}

// TestManySilentClients checks that when there are too many silent clients, the server closes the oldest of them
// and never a link. This must hold even if RemoteAddr returns a new pointer on every call.
func TestManySilentClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		dial := func(context.Context, transport.Addr) (net.Conn, error) {
			near, far := net.Pipe()
			m.conns <- readdressed{far}
			return near, nil
		}
		n := listen(t, &grpctransport.Options{Listener: m, Dialer: dial})
		dialed, accepted := connect(t, n, n)
		echo(t, accepted)
		var oldest <-chan error
		for i := range 257 {
			silent, _ := dial(t.Context(), n.Addr())
			defer silent.Close()
			if i == 0 {
				oldest = outcome(func() error { _, err := io.Copy(io.Discard, silent); return err })
			}
			if i == 255 {
				pending(t, "the oldest client's Read", oldest)
			}
			synctest.Wait()
		}
		select {
		case <-oldest:
		default:
			t.Error("the server keeps 257 silent clients")
		}
		exchange(t, dialed)
	})
}

// readdressed returns a new pointer from each call of RemoteAddr.
type readdressed struct{ net.Conn }

func (readdressed) RemoteAddr() net.Addr { return new(net.TCPAddr) }

// TestHealthChecks checks that a load balancer that repeatedly connects and disconnects does not evict a client
// that has no link yet.
func TestHealthChecks(t *testing.T) {
	bubble(t, func(t *testing.T, n *grpctransport.Transport, m *memory) {
		connect := func() net.Conn {
			conn, err := m.dial(t.Context(), n.Addr())
			if err != nil {
				t.Fatal(err)
			}
			return conn
		}
		client := connect()
		defer client.Close()
		reading := outcome(func() error { _, err := io.Copy(io.Discard, client); return err })
		for range 257 {
			connect().Close()
			synctest.Wait()
		}
		pending(t, "the client's Read", reading)
	})
}

// TestClientWithoutAStream checks that a client that completes the HTTP/2 handshake but never opens a stream is
// disconnected.
func TestClientWithoutAStream(t *testing.T) {
	bubble(t, func(t *testing.T, n *grpctransport.Transport, m *memory) {
		conn, err := m.dial(t.Context(), n.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		go io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"+"\x00\x00\x00\x04\x00\x00\x00\x00\x00") // the client preface and an empty SETTINGS frame
		begin := time.Now()
		io.Copy(io.Discard, conn)
		if got, least, most := time.Since(begin), time.Minute, 2*time.Minute; got < least || got > most {
			t.Errorf("the client was cut off after %v, want between %v and %v", got, least, most)
		}
	})
}

// TestClosedTransport calls every method of a closed transport from several goroutines.
func TestClosedTransport(t *testing.T) {
	bubble(t, func(t *testing.T, n *grpctransport.Transport, _ *memory) {
		accepting := outcome(func() error { _, err := n.Accept(); return err })
		pending(t, "Accept", accepting)
		var closers sync.WaitGroup
		for range 3 {
			closers.Go(func() {
				if err := n.Close(); err != nil {
					t.Errorf("Close: %v", err)
				}
			})
		}
		closers.Wait()
		_, dialErr := n.Dial(t.Context(), n.Addr())
		_, acceptErr := n.Accept()
		for what, err := range map[string]error{"blocked Accept": <-accepting, "Accept": acceptErr, "Dial": dialErr} {
			if !errors.Is(err, transport.ErrClosed) {
				t.Errorf("%s: got %v, want %v", what, err, transport.ErrClosed)
			}
		}
	})
}

// TestCloseUnblocksDial checks that Close unblocks a Dial to an address that does not respond.
func TestCloseUnblocksDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := listen(t, &grpctransport.Options{Listener: newMemory(), Dialer: hang})
		dialing := outcome(func() error { _, err := n.Dial(t.Context(), n.Addr()); return err })
		pending(t, "Dial", dialing)
		n.Close()
		if err := <-dialing; !errors.Is(err, transport.ErrClosed) {
			t.Errorf("Dial: got %v, want %v", err, transport.ErrClosed)
		}
	})
}

func hang(ctx context.Context, _ transport.Addr) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// TestListenerFails checks that Accept reports the cause when the transport's listener is closed externally.
func TestListenerFails(t *testing.T) {
	bubble(t, func(t *testing.T, n *grpctransport.Transport, m *memory) {
		m.Close()
		_, err := n.Accept()
		if !errors.Is(err, transport.ErrClosed) || !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept: got %v, want %v and %v", err, transport.ErrClosed, net.ErrClosed)
		}
	})
}

// TestStopSharedServer stops a shared server as the documentation of Register describes, while a link is open.
func TestStopSharedServer(t *testing.T) {
	n, s := register(t, plaintext, nil)
	dialed, accepted := connect(t, listen(t, nil), n)
	n.Close()
	s.GracefulStop()
	if _, err := accepted.Recv(); !errors.Is(err, transport.ErrClosed) {
		t.Errorf("acceptor's Recv: got %v, want %v", err, transport.ErrClosed)
	}
	if _, err := dialed.Recv(); !errors.Is(err, transport.ErrClosed) || status.Code(err) != codes.Unavailable {
		t.Errorf("dialer's Recv: got %v, want %v and %v", err, transport.ErrClosed, codes.Unavailable)
	}
}

// TestSharedServerOutlivesTransport checks that a shared server keeps running, and refuses new links, after the transport
// is closed.
func TestSharedServerOutlivesTransport(t *testing.T) {
	n, _ := register(t, plaintext, nil)
	cc := client(t, n.Addr().String())
	n.Close()
	stream, err := gossipgrpc.NewGossipClient(cc).Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("client's Recv: got %v, want %v", err, codes.Unavailable)
	}
}

// TestSharedServerStopsFirst checks that both sides of a link notice when the application stops the shared server
// without closing the transport.
func TestSharedServerStopsFirst(t *testing.T) {
	n, s := register(t, plaintext, nil)
	dialed, accepted := connect(t, listen(t, nil), n)
	s.Stop()
	for who, l := range map[string]transport.Link{"dialer": dialed, "acceptor": accepted} {
		if _, err := l.Recv(); !errors.Is(err, transport.ErrClosed) {
			t.Errorf("Recv of the %s: got %v, want %v", who, err, transport.ErrClosed)
		}
	}
}

package grpctransport_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestOlderCodec checks that an interceptor can substitute its own message when the program has globally registered
// a codec with gRPC's older interface, as vtprotobuf's documentation recommends.
func TestOlderCodec(t *testing.T) {
	usual := encoding.GetCodecV2("proto")
	encoding.RegisterCodec(vtCodec{})
	defer encoding.RegisterCodecV2(usual)
	from := listen(t, &grpctransport.Options{DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(
		func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			s, err := open(ctx, d, cc, method, opts...)
			return cloner{s}, err
		})}})
	dialed, accepted := connect(t, from, listen(t, nil))
	echo(t, accepted)
	exchange(t, dialed)
}

// cloner sends and receives copies of messages.
type cloner struct{ grpc.ClientStream }

func (c cloner) SendMsg(m any) error { return c.ClientStream.SendMsg(proto.Clone(m.(proto.Message))) }

func (c cloner) RecvMsg(m any) error {
	var response gossippb.Response
	if err := c.ClientStream.RecvMsg(&response); err != nil {
		return err
	}
	b, err := proto.Marshal(&response)
	if err != nil {
		return err
	}
	return proto.Unmarshal(b, m.(proto.Message))
}

// TestAcceptErrors makes the listener fail once, and checks that only permanent errors close the transport.
func TestAcceptErrors(t *testing.T) {
	closed := errors.New("closed, in the words of another listener")
	for _, tt := range []struct {
		err   error
		final bool
	}{
		{err: syscall.EMFILE},
		{err: syscall.ECONNABORTED},
		{err: syscall.ENOBUFS},
		{err: syscall.ENOMEM},
		{err: syscall.EPROTO},
		{err: syscall.EPERM},
		{err: syscall.EHOSTUNREACH},
		{err: syscall.ENETDOWN},
		{err: syscall.EBADF, final: true},
		{err: closed, final: true},
	} {
		t.Run(tt.err.Error(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &failingOnce{memory: newMemory(), err: tt.err}
				if errno, ok := tt.err.(syscall.Errno); ok {
					m.err = &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", errno)}
				}
				n := listen(t, &grpctransport.Options{Listener: m, Dialer: m.dial})
				if tt.final {
					if _, err := n.Accept(); !errors.Is(err, transport.ErrClosed) || !errors.Is(err, tt.err) {
						t.Errorf("Accept: got %v, want %v and %v", err, transport.ErrClosed, tt.err)
					}
					return
				}
				dialed, accepted := connect(t, n, n)
				echo(t, accepted)
				exchange(t, dialed)
			})
		})
	}
}

// failingOnce is a listener whose first Accept fails.
type failingOnce struct {
	*memory
	err    error
	failed atomic.Bool
}

func (f *failingOnce) Accept() (net.Conn, error) {
	if f.failed.CompareAndSwap(false, true) {
		return nil, f.err
	}
	return f.memory.Accept()
}

// TestConnectionAge checks that a link stays open after the server sends GOAWAY, and that closing the link then
// closes the connection even if the peer has stopped reading.
func TestConnectionAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		n := listen(t, &grpctransport.Options{Listener: m, ServerOptions: []grpc.ServerOption{
			grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: time.Minute}),
		}})
		var conn *stuck
		from := listen(t, &grpctransport.Options{Listener: newMemory(), Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			c, err := m.dial(ctx, to)
			conn = &stuck{Conn: c, closed: make(chan struct{})}
			return conn, err
		}})
		dialed, accepted := connect(t, from, n)
		echo(t, accepted)
		time.Sleep(time.Hour)
		exchange(t, dialed)
		conn.stuck.Store(true)
		sending := outcome(flood(dialed))
		pending(t, "Send", sending)
		begin := time.Now()
		dialed.Close()
		from.Close()
		select {
		case <-conn.closed:
		default:
			t.Error("the connection is open when its transport is closed")
			conn.Close()
		}
		if got, limit := time.Since(begin), 100*time.Millisecond; got > limit {
			t.Errorf("Close took %v, want at most %v", got, limit)
		}
		<-sending
	})
}

// stuck is a connection whose writes can be made to block.
type stuck struct {
	net.Conn
	stuck  atomic.Bool
	closed chan struct{}
	once   sync.Once
}

func (s *stuck) Write(b []byte) (int, error) {
	if s.stuck.Load() {
		<-s.closed
	}
	return s.Conn.Write(b)
}

func (s *stuck) Close() error {
	s.once.Do(func() { close(s.closed) })
	return s.Conn.Close()
}

// TestKeepalive checks that an idle link stays open when the dialing side sends keepalive pings at gRPC's highest
// allowed rate.
func TestKeepalive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		n := listen(t, &grpctransport.Options{Listener: m, Dialer: m.dial, DialOptions: []grpc.DialOption{
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: time.Second, PermitWithoutStream: true}),
		}})
		dialed, accepted := connect(t, n, n)
		echo(t, accepted)
		time.Sleep(time.Hour)
		exchange(t, dialed)
	})
}

// TestTracing checks gRPC's trace page, which prints messages long after they were sent or received.
func TestTracing(t *testing.T) {
	grpc.EnableTracing = true
	defer func() { grpc.EnableTracing = false }()
	n := listen(t, nil)
	dialed, accepted := connect(t, n, n)
	echo(t, accepted)
	page := func() string {
		w := httptest.NewRecorder()
		r := httptest.NewRequest("GET", "/debug/requests?fam=grpc.Recv.grapevine.gossip.v1.Gossip&b=-1&exp=1", nil)
		r.RemoteAddr = "127.0.0.1:1"
		http.DefaultServeMux.ServeHTTP(w, r)
		return w.Body.String()
	}
	for id := range uint64(3) {
		if err := dialed.Send(encode(t, &gossippb.Request{NodeId: 1001 + id})); err != nil {
			t.Fatal(err)
		}
		if _, err := dialed.Recv(); err != nil {
			t.Fatal(err)
		}
		page() // lets the race detector see the page being rendered while the link is busy
	}
	all := page()
	for id := 1001; id <= 1003; id++ {
		for _, way := range []string{"recv", "sent"} {
			if want := fmt.Sprintf("%s: node_id:%d", way, id); !strings.Contains(all, want) {
				t.Errorf("no %q on the page of traces", want)
			}
		}
	}
}

// TestServeHTTP checks that a link on a shared server behind net/http can be closed while its peer is not reading.
func TestServeHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		s := grpc.NewServer()
		n, err := grpctransport.Register(s, transport.MakeAddr("memory", "node"), plaintext)
		if err != nil {
			t.Fatal(err)
		}
		web := &http.Server{Handler: s, Protocols: new(http.Protocols)}
		web.Protocols.SetUnencryptedHTTP2(true)
		serving := outcome(func() error { return web.Serve(m) })
		from := listen(t, &grpctransport.Options{Listener: newMemory(), Dialer: m.dial})
		dialed, accepted := connect(t, from, n)
		echo(t, accepted)
		exchange(t, dialed)

		_, accepted = connect(t, from, n)
		sending, receiving := outcome(flood(accepted)), outcome(recv(accepted))
		pending(t, "Send", sending)
		pending(t, "Recv", receiving)
		accepted.Close()
		synctest.Wait()
		for what, c := range map[string]<-chan error{"Send": sending, "Recv": receiving} {
			select {
			case err := <-c:
				if !errors.Is(err, transport.ErrClosed) {
					t.Errorf("%s: got %v, want %v", what, err, transport.ErrClosed)
				}
			default:
				t.Errorf("%s is blocked after Close", what)
			}
		}
		n.Close()
		from.Close()
		web.Close()
		<-serving
	})
}

// TestUnnamedPeer checks that the address of a peer on an unnamed Unix socket, which is what clients use, can still
// be marshaled as text.
func TestUnnamedPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		n := listen(t, &grpctransport.Options{Listener: m, Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			near, far := net.Pipe()
			m.conns <- unnamed{far}
			return near, nil
		}})
		_, accepted := connect(t, n, n)
		if got, err := accepted.Peer().Addr.MarshalText(); err != nil || string(got) != "unix:@" {
			t.Errorf("MarshalText = %q, %v, want %q", got, err, "unix:@")
		}
	})
}

// unnamed is a connection with an empty remote address, which is how systems other than Linux report an unnamed
// Unix socket.
type unnamed struct{ net.Conn }

func (unnamed) RemoteAddr() net.Addr { return &net.UnixAddr{Net: "unix"} }

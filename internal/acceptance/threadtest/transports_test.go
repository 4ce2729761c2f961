package threadtest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A listenFunc returns a new transport. If ring is not nil, the transport uses its keys.
type listenFunc func(ring *transport.Keyring) transport.Transport

// eachSocketTransport runs f for each transport that has real sockets.
func eachSocketTransport(t *testing.T, f func(r *race, listen listenFunc)) {
	runTransport(t, "stream", f, func(ring *transport.Keyring) transport.Transport {
		var opts streamtransport.Options
		if ring != nil {
			opts.TLS = ring.TLS()
		}
		return must(streamtransport.Listen("127.0.0.1:0", &opts))
	})
	runTransport(t, "grpc", f, func(ring *transport.Keyring) transport.Transport {
		var opts grpctransport.Options
		if ring != nil {
			opts.TLS = ring.TLS()
		}
		return must(grpctransport.Listen("127.0.0.1:0", &opts))
	})
}

// eachTransport also runs f on the in-memory network, which has no keys.
func eachTransport(t *testing.T, f func(r *race, listen listenFunc)) {
	eachSocketTransport(t, f)
	network := gossiptest.NewNetwork(nil, nil)
	runTransport(t, "memory", f, func(*transport.Keyring) transport.Transport {
		return network.Listen(fmt.Sprint("n", network.NextID()))
	})
}

func runTransport(t *testing.T, name string, f func(r *race, listen listenFunc), listen listenFunc) {
	t.Run(name, func(t *testing.T) {
		r := newRace(t)
		f(r, func(ring *transport.Keyring) transport.Transport {
			tr := listen(ring)
			t.Cleanup(func() { r.ok(tr.Close()) })
			return tr
		})
	})
}

func wantClosed(r *race, what string, err error) {
	r.want(errors.Is(err, transport.ErrClosed), what+" = %v, want ErrClosed", err)
}

// wantLinkClosed checks a link that this side has closed.
func wantLinkClosed(r *race, l transport.Link) {
	wantClosed(r, "Send after Close", l.Send([]byte("late")))
	guard := time.AfterFunc(patience, func() { _ = l.Close() })
	_, err := l.Recv()
	r.want(guard.Stop(), "Recv blocks after Close")
	wantClosed(r, "Recv after Close", err)
}

// An echoServer accepts links, and returns their frames until they close.
type echoServer struct {
	open atomic.Int64 // accepted links whose Recv has not failed
	done sync.WaitGroup
}

func serveEcho(r *race, tr transport.Transport) *echoServer {
	s := new(echoServer)
	s.done.Go(func() {
		for {
			l, err := tr.Accept()
			if err != nil {
				wantClosed(r, "Accept", err)
				return
			}
			s.open.Add(1)
			s.done.Go(func() {
				defer s.open.Add(-1)
				defer l.Close()
				frame, err := l.Recv()
				for err == nil {
					_ = l.Send(bytes.Clone(frame)) // Recv reports a closed link
					frame, err = l.Recv()
				}
				wantClosed(r, "Recv", err)
			})
		}
	})
	r.Cleanup(func() {
		r.ok(tr.Close())
		s.done.Wait()
	})
	return s
}

// roundTrip sends a frame to an echoServer, and waits for its return.
func roundTrip(l transport.Link) error {
	if err := l.Send([]byte("ping")); err != nil {
		return err
	}
	_, err := l.Recv()
	return err
}

func TestClosedLinkHasDeliveredAPrefix(t *testing.T) {
	eachTransport(t, func(r *race, listen listenFunc) {
		a, b := listen(nil), listen(nil)
		for attempt := range scaled(10) {
			ends := [2]transport.Link{must(a.Dial(r.Context(), b.Addr())), must(b.Accept())}
			closing := make(chan struct{})
			send := func(l transport.Link) func() {
				return func() {
					var failed error
					for i := range int64(200) {
						err := l.Send(append(enc(1000+i), make([]byte, i%5*3000)...))
						if failed != nil || err != nil {
							wantClosed(r, "Send on a closed link", err)
							failed = err
						}
					}
				}
			}
			receive := func(end int64) func() {
				return func() {
					for i := int64(0); ; i++ {
						frame, err := ends[end].Recv()
						if err != nil {
							wantClosed(r, "Recv", err)
							return
						}
						isNext := int64(len(frame)) == 4+i%5*3000 && dec(frame[:4]) == 1000+i
						r.want(isNext, "frame %d is not the one that was sent", i)
						if end == 0 && i == attempt*7%100 {
							close(closing)
						}
					}
				}
			}
			closeLink := func() {
				<-closing
				r.ok(ends[attempt%2].Close())
			}
			together(send(ends[0]), send(ends[1]), receive(0), receive(1), closeLink, closeLink)
			for _, l := range ends {
				wantLinkClosed(r, l) // not earlier, because a link allows only one Send at a time
				r.ok(l.Close())
			}
		}
	})
}

func TestTransportCloseEndsEverything(t *testing.T) {
	eachTransport(t, func(r *race, listen listenFunc) {
		other := listen(nil)
		server := serveEcho(r, other)
		for attempt := range scaled(10) {
			tr := listen(nil)
			own := serveEcho(r, tr)
			var isClosed atomic.Bool
			if refuser, ok := tr.(transport.Refuser); ok {
				refuser.OnRefused(func(transport.Addr, error) {
					stagger(15)
					r.want(!isClosed.Load(), "OnRefused is called after Close has returned")
				})
			}
			closing := make(chan struct{})
			beginClosing := sync.OnceFunc(func() { close(closing) })
			var mu sync.Mutex
			var links []transport.Link
			dial := func() {
				defer beginClosing()
				for i := range int64(4) {
					if i == attempt%4 {
						beginClosing()
					}
					l, err := tr.Dial(r.Context(), other.Addr())
					if err != nil {
						wantClosed(r, "Dial", err)
						return
					}
					mu.Lock()
					links = append(links, l)
					mu.Unlock()
				}
			}
			// These connections are open before Close, because another process may take the port afterward.
			incoming := must(other.Dial(r.Context(), tr.Addr()))
			var strangers []net.Conn
			if tr.Addr().Network() == "tcp" {
				strangers = append(strangers, must(net.Dial("tcp", tr.Addr().String())), must(net.Dial("tcp", tr.Addr().String())))
			}
			misbehave := func() {
				<-closing
				for _, conn := range strangers {
					_, _ = conn.Write([]byte("GET / HTTP/1.1\r\nHost: stranger\r\n\r\n")) // the transport may be closed
				}
			}
			use := func() {
				var err error
				for err == nil {
					err = roundTrip(incoming)
				}
				wantClosed(r, "a round trip to a closed transport", err)
			}
			closeTransport := func() {
				<-closing
				stagger(attempt)
				r.ok(tr.Close())
				isClosed.Store(true)
				mu.Lock()
				defer mu.Unlock()
				for _, l := range links {
					wantClosed(r, "Send after the transport's Close", l.Send(nil))
				}
			}
			together(dial, dial, misbehave, use, closeTransport, closeTransport)
			own.done.Wait()
			for _, l := range links {
				wantLinkClosed(r, l)
			}
			r.ok(incoming.Close())
			for _, conn := range strangers {
				r.ok(conn.Close())
			}
			r.eventually("the peer sees all links closed", func() bool { return server.open.Load() == 0 })
		}
	})
}

// A closingConn calls a function before it closes.
type closingConn struct {
	net.Conn
	beforeClose func()
}

func (c *closingConn) Close() error {
	c.beforeClose()
	return c.Conn.Close()
}

func TestSecondCloseWaitsForTheFirst(t *testing.T) {
	r := newRace(t)
	other := must(streamtransport.Listen("127.0.0.1:0", nil))
	serveEcho(r, other)
	var tr transport.Transport
	second := make(chan struct{})
	closeAgain := sync.OnceFunc(func() {
		go func() {
			r.ok(tr.Close())
			close(second)
		}()
		select {
		case <-second:
			r.want(false, "a second Close has returned while a link is still open")
		case <-time.After(100 * time.Millisecond):
		}
	})
	dial := func(ctx context.Context, to transport.Addr) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, to.Network(), to.String())
		if err != nil {
			return nil, err
		}
		return &closingConn{conn, closeAgain}, nil
	}
	tr = must(streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{Dialer: dial}))
	l := must(tr.Dial(t.Context(), other.Addr()))
	r.ok(tr.Close())
	<-second
	wantLinkClosed(r, l)
}

func TestCanceledDialLeavesNoLink(t *testing.T) {
	eachTransport(t, func(r *race, listen listenFunc) {
		a, b := listen(nil), listen(nil)
		server := serveEcho(r, b)
		for range 3 {
			r.loop(scaled(20), func(i int64) {
				ctx, cancel := context.WithTimeout(r.Context(), time.Duration(i%20*i%20)*20*time.Microsecond)
				l, err := a.Dial(ctx, b.Addr())
				cancel()
				if err != nil {
					r.want(l == nil && errors.Is(err, context.DeadlineExceeded), "Dial = %v, %v, want the context's error", l, err)
					return
				}
				err = roundTrip(l)
				r.want(err == nil, "a link fails after its context was canceled: %v", err)
				r.ok(l.Close())
			})
		}
		r.run()
		// Links are accepted in order, so any link that a canceled Dial has left is accepted before this one.
		last := must(a.Dial(r.Context(), b.Addr()))
		r.ok(roundTrip(last))
		r.eventually("only the last link is open", func() bool { return server.open.Load() == 1 })
	})
}

func TestCloseRemovedLeavesNoLinkWithTheKey(t *testing.T) {
	kept, removed := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
	eachSocketTransport(t, func(r *race, listen listenFunc) {
		for attempt := range scaled(4) {
			// The side that removes the key dials in even attempts, and accepts in odd ones.
			ring := must(transport.NewKeyring(kept, removed))
			sides := [2]transport.Transport{listen(ring), listen(must(transport.NewKeyring(removed, kept)))}
			from, to := sides[attempt%2], sides[1-attempt%2]
			serveEcho(r, to)
			removing := make(chan struct{})
			beginRemoving := sync.OnceFunc(func() { close(removing) })
			var links [3][]transport.Link
			dial := func(w int) func() {
				return func() {
					defer beginRemoving()
					for range 3 {
						l, err := from.Dial(r.Context(), to.Addr())
						if err != nil {
							return
						}
						links[w] = append(links[w], l)
						beginRemoving()
					}
				}
			}
			together(dial(0), dial(1), dial(2), func() {
				<-removing
				r.ok(ring.Set(kept))
				ring.CloseRemoved()
			})
			for _, l := range slices.Concat(links[:]...) {
				r.want(roundTrip(l) != nil, "a link to a peer with the removed key still works")
				r.ok(l.Close())
			}
			r.ok(from.Close())
			r.ok(to.Close())
		}
	})
}

package server

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

const liveRequest = "GET /live HTTP/1.1\r\nHost: localhost\r\n"

// connect opens a connection to the listener d.
func (d *daemon) connect() net.Conn {
	client, server := net.Pipe()
	d.conns <- server
	return client
}

// flood opens 20 connections that send text and then only read. It returns the number of those that are open.
func (d *daemon) flood(text string) *atomic.Int32 {
	open := new(atomic.Int32)
	for range 20 {
		conn := d.connect()
		open.Add(1)
		go io.WriteString(conn, text)
		go func() {
			io.Copy(io.Discard, conn)
			open.Add(-1)
		}()
	}
	time.Sleep(time.Second)
	return open
}

func startWithConnections(t *testing.T, n int) *daemon {
	return startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) {
		withLimiter(s)
		s.Limits.Connections, s.Limits.ProxyConnections = n, n
	})
}

func TestIdleConnectionsMakeRoom(t *testing.T) {
	for _, text := range []string{"", liveRequest, liveRequest + "\r\n", liveRequest + strings.Repeat("A: "+strings.Repeat("b", 55)+"\r\n", 100)} {
		synctest.Test(t, func(t *testing.T) {
			d := startWithConnections(t, 18)
			w, session := d.startRoomWatch("r"), d.startSession("{}")
			d.openStream("PUT /v1/hold?key=k", "v")
			if control, proxies := d.flood(text).Load(), d.Proxies.(*daemon).flood(text).Load(); control > 15 || proxies > 18 {
				t.Errorf("%.50q: %d and %d connections are open, want at most 15 and 18", text, control, proxies)
			}

			start := time.Now()
			d.want("GET /v1/info?key=k", "", 200, "")
			if got := d.askAsProxy(proxyRequest + "Connection: close\r\n\r\n"); len(got) != 1 || time.Since(start) > 0 {
				t.Errorf("%.50q: a proxy gets %v after %v, want a response immediately", text, got, time.Since(start))
			}
			session.apply(`{"enter": {"r": {"ann": ""}}}`, `{"users":1}`)
			w.after(0, "joined r ann")
		})
	}
}

func TestProxyThatDoesNotReadMakesRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startWithConnections(t, 1)
		io.WriteString(d.connectAsProxy(), proxyRequest+"\r\n")
		if got := d.askAsProxy(proxyRequest + "\r\n"); len(got) != 1 {
			t.Errorf("responses %v, want one", got)
		}
	})
}

func TestUnsentBodiesDoNotBlockProbes(t *testing.T) {
	for _, text := range []string{
		liveRequest + "Content-Length: 5\r\n\r\n",
		liveRequest + "Transfer-Encoding: chunked\r\n\r\n",
		"OPTIONS * HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\n",
	} {
		synctest.Test(t, func(t *testing.T) {
			d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) { s.Limits.MetricsConnections = 20 })
			metrics := &daemon{conns: make(chan net.Conn), closed: make(chan struct{})}
			defer d.ServeMetrics(metrics)()
			metrics.flood(text)

			probe := metrics.connect()
			probe.SetDeadline(time.Now().Add(time.Second))
			io.WriteString(probe, liveRequest+"\r\n")
			if resp, err := http.ReadResponse(bufio.NewReader(probe), nil); err != nil || resp.StatusCode != http.StatusOK {
				t.Errorf("after %q, a probe gets %v, %v, want status 200", text, resp, err)
			}
		})
	}
}

func TestAllConnectionsInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startWithConnections(t, 1)
		_, disconnect := d.openStream("GET /v1/watch", "")
		d.want("PUT /v1/info?key=k", "v", 503, "--max-connections")
		disconnect()
		settle()
		d.want("GET /v1/info?key=k", "", 404, "")
	})
}

// backlog queues n clients that send text, and then neither read nor close.
func (d *daemon) backlog(n int, text string) {
	for range n {
		go func() { io.WriteString(d.connect(), text) }()
	}
	synctest.Wait()
}

func TestStreamsLeaveSpareConnections(t *testing.T) {
	for _, request := range []string{
		"GET /v1/watch", "GET /v1/watch-members", "GET /v1/watch-events?topic=t", "GET /v1/watch-rooms",
		"POST /v1/session", "PUT /v1/hold?key=held",
	} {
		synctest.Test(t, func(t *testing.T) {
			d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) {
				s.Limits = ClientLimits{Connections: 3, OpenFiles: 64}
			})
			d.openStream("GET /v1/watch", "")
			_, disconnect := d.openStream(request, "")
			d.want(request, "", 503, "open files")
			if n := d.flood(request + " HTTP/1.1\r\nHost: localhost\r\n\r\n").Load(); n != 0 {
				t.Errorf("%s: %d refused clients are connected, want 0", request, n)
			}
			d.want("GET /v1/status", "", 200, "")
			d.want("GET /v1/info?key=k&revision="+d.revision("PUT /v1/info?key=k", "v", 200), "", 200, "")
			disconnect()
			settle()
			d.openStream(request, "")
		})
	}
}

func TestWaitingReadsLeaveSpareConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other := startDaemon(t, gossiptest.NewNetwork(nil, nil), "b", nil)
		read := "GET /v1/info?key=k&timeout=50s&revision=" + other.revision("PUT /v1/info?key=k", "v", 200)
		d := startWithConnections(t, 4)
		d.flood(read + " HTTP/1.1\r\nHost: localhost\r\n\r\n")
		d.want(read, "", 503, "--max-connections")
		d.want("PUT /v1/info?key=other", "v", 200, "")
	})
}

// TestStalledClientsMakeRoom queues 32 clients for each spare connection, which is like 500 beside 900 watches.
func TestStalledClientsMakeRoom(t *testing.T) {
	const put = "PUT /v1/info?key=stalled HTTP/1.1\r\nHost: localhost\r\n"
	for name, text := range map[string]string{
		"silent":          "",
		"body":            put + "Content-Length: 5\r\n\r\nv",
		"large body":      put + "Content-Length: 1000000\r\n\r\nv",
		"chunks":          put + "Transfer-Encoding: chunked\r\n\r\n1\r\nv\r\n",
		"ignored body":    liveRequest + "Content-Length: 5\r\n\r\n",
		"unread response": liveRequest + "\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			for _, watches := range []int{0, 12} {
				synctest.Test(t, func(t *testing.T) {
					d := startWithConnections(t, 16)
					w, session := d.startRoomWatch("r"), d.startSession("{}")
					for range watches {
						d.openStream("GET /v1/watch", "")
					}
					d.backlog(64, text)
					start := time.Now()
					d.want("PUT /v1/info?key=k", "v", 200, "")
					if waited := time.Since(start); waited > 4*time.Second {
						t.Errorf("with %d watches, a write waits for %v of virtual time, want at most 4s", watches, waited)
					}
					d.want("GET /v1/info?key=stalled", "", 404, "")
					session.apply(`{"enter": {"r": {"ann": ""}}}`, `{"users":1}`)
					w.after(0, "joined r ann")
					d.stop()
					time.Sleep(time.Second) // net/http lingers after a large, unread body
				})
			}
		})
	}
}

func TestSlowBodyOutlastsIdleConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startWithConnections(t, 4)
		slow := d.connect()
		io.WriteString(slow, "PUT /v1/info?key=k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n")
		d.flood("")
		io.WriteString(slow, "v")
		settle()
		d.want("GET /v1/info?key=k", "", 200, "")
	})
}

// TestSlowClientsTakeTurns has more clients than connections. Each pauses for a second before its body.
func TestSlowClientsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startWithConnections(t, 2)
		for i := range 6 {
			conn := d.connect()
			go func() {
				defer conn.Close()
				io.WriteString(conn, "PUT /v1/info?key=k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\n")
				time.Sleep(time.Second)
				io.WriteString(conn, "value")
				if resp, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || resp.StatusCode != http.StatusOK {
					t.Errorf("client %d gets %v, %v, want status 200", i, resp, err)
				}
			}()
		}
		time.Sleep(5 * time.Second)
	})
}

// TestActiveClientsTakeTurns has more clients than connections. None is ever idle for long, or repeats a request.
func TestActiveClientsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startWithConnections(t, 2)
		var clients sync.WaitGroup
		for _, l := range slices.Repeat([]*daemon{d, d.Proxies.(*daemon)}, 4) {
			clients.Go(func() {
				var conn net.Conn
				for range 30 {
					start := time.Now()
					if conn == nil {
						conn = l.connect()
					}
					time.Sleep(20 * time.Millisecond)
					io.WriteString(conn, liveRequest+"\r\n")
					resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
					if err != nil || resp.StatusCode == 503 || time.Since(start) > 400*time.Millisecond {
						t.Errorf("a request gets %v, %v after %v, want a prompt response", resp, err, time.Since(start))
						return
					}
					if resp.Close {
						conn = nil
					}
				}
			})
		}
		clients.Wait()
	})
}

func TestUnfinishedControlRequests(t *testing.T) {
	large := liveRequest + strings.Repeat("A: "+strings.Repeat("b", 55)+"\r\n", 100)
	synctest.Test(t, func(t *testing.T) {
		d := startWithConnections(t, 100)
		send := func(text string) int32 {
			var read atomic.Int32
			for range 20 {
				go func() {
					io.WriteString(d.connect(), text)
					read.Add(1)
				}()
			}
			settle()
			return read.Load()
		}
		if n := send(strings.Replace(large, "/live", "/v1/watch", 1) + "\r\n"); n != 20 {
			t.Errorf("the daemon has read the large headers of %d watches, want 20", n)
		}
		if n := send(large); n != 16 {
			t.Errorf("the daemon has read %d large, unfinished headers, want 16", n)
		}
		start := time.Now()
		d.want("PUT /v1/info?key=k", strings.Repeat("line\n", 2000), 200, "")
		if time.Since(start) > time.Second {
			t.Errorf("a request with small headers waits for %v", time.Since(start))
		}
	})
}

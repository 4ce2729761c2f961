package conns_test

import (
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/conns"
)

// A backlog is a listener that accepts the connections in the channel.
type backlog chan net.Conn

func (b backlog) Accept() (net.Conn, error) {
	if conn, ok := <-b; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (b backlog) Close() error   { close(b); return nil }
func (b backlog) Addr() net.Addr { return nil }

// TestRefusedClientsStayConnected occupies the only connection with a slow handler, which must not count as a stalled client.
func TestRefusedClientsStayConnected(t *testing.T) {
	var logs strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logs)
	synctest.Test(t, func(t *testing.T) {
		const clients, request = 272, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"
		queue := make(backlog, 1+clients)
		server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })}
		defer server.Close()
		go conns.Serve(server, conns.Limit(queue, conns.Config{Max: 1, Grace: time.Second, Refusal: "full"}))

		var refused atomic.Int32
		for i := range 1 + clients {
			client, conn := net.Pipe()
			queue <- conn
			go func() {
				if i%2 == 0 {
					io.WriteString(client, request)
				}
				if text, _ := io.ReadAll(client); string(text) == "full" {
					refused.Add(1)
				}
			}()
		}
		time.Sleep(3 * time.Second)
		if n := refused.Load(); n != clients {
			t.Errorf("%d clients have been refused, want %d", n, clients)
		}
	})
	if got := logs.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "refuses new ones") {
		t.Errorf("the log is %q, want only one warning about refusals", got)
	}
}

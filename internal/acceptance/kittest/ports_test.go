package kittest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// shop has a server for clients at port 80, one for metrics at port 9090, and one for all other ports.
type shop struct{ h *gossiptest.Host }

func (s shop) Run(ctx context.Context) error {
	for port, name := range map[int]string{80: "clients", 9090: "metrics", 0: "others"} {
		l := s.h.ListenPort(port)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			host, port, err := net.SplitHostPort(r.RemoteAddr)
			fmt.Fprint(w, name, " for ", host, " ", port != "", " ", err, " at ", r.Context().Value(http.LocalAddrContextKey))
		})}
		go server.Serve(l)
		defer server.Close()
	}
	<-ctx.Done()
	return nil
}

// TestPorts checks that a host can have a listener for each port, and that connections have addresses with
// ports.
func TestPorts(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) shop { return shop{h} })
		client := &http.Client{Transport: &http.Transport{DialContext: c.Host(0).DialContext}, Timeout: time.Second}
		defer client.CloseIdleConnections()
		for address, want := range map[string]string{
			"n1":      "clients for n0 true <nil> at n1:80",
			"n1:9090": "metrics for n0 true <nil> at n1:9090",
			"n1:7":    "others for n0 true <nil> at n1:7",
			// by its IP address
			"10.0.0.1:9090": "metrics for n0 true <nil> at n1:9090",
		} {
			r, err := client.Get("http://" + address)
			if err != nil {
				s.Fatal(err)
			}
			got := make([]byte, 100)
			n, _ := r.Body.Read(got)
			r.Body.Close()
			if string(got[:n]) != want {
				s.Errorf("%s answers %q, want %q", address, got[:n], want)
			}
		}
	})
}

// TestPortClosedByDialer checks that a connection reaches its port even if the dialer has already closed it, and
// that a connection to a port with no listener is closed.
func TestPortClosedByDialer(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) listening { return listening{h, h.ListenPort(80)} })
		dial := func(address string) net.Conn {
			conn, err := c.Host(0).DialContext(s.Context(), "tcp", address)
			if err != nil {
				s.Fatal(err)
			}
			return conn
		}
		if n, err := dial("n1:81").Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			s.Errorf("port 81 answers %d bytes, %v", n, err)
		}
		conn := dial("n1:80")
		fmt.Fprint(conn, "hello")
		conn.Close()
		got, err := c.App(1).Accept()
		if err != nil {
			s.Fatal(err)
		}
		defer got.Close()
		if text, err := io.ReadAll(got); string(text) != "hello" || err != nil {
			s.Errorf("port 80 gets %q, %v, want hello", text, err)
		}
	})
}

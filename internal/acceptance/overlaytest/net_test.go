//go:build seeded

package overlaytest

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// A webServer answers each request, in HTTP/1 or unencrypted HTTP/2, with the address of the client.
type webServer struct{}

func (webServer) Run(ctx context.Context) error {
	srv := &http.Server{Protocols: new(http.Protocols), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.RemoteAddr)
	})}
	srv.Protocols.SetHTTP1(true)
	srv.Protocols.SetUnencryptedHTTP2(true)
	context.AfterFunc(ctx, func() { srv.Close() })
	err := srv.ListenAndServe()
	if ctx.Err() == nil {
		return err
	}
	return nil
}

func webServers(s *gossiptest.Sim) *gossiptest.Cluster[webServer] {
	return gossiptest.NewCluster(s, 3, func(*gossiptest.Host) webServer { return webServer{} })
}

// clientAddress sends a request from host i to n0, and returns the address that n0 saw.
func clientAddress(c *gossiptest.Cluster[webServer], i int, client *http.Client) (string, error) {
	v, err := c.Ask(i, func(webServer) (any, error) {
		r, err := client.Get("http://n0/")
		if err != nil {
			return nil, err
		}
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		return string(body), err
	})
	addr, _ := v.(string)
	return addr, err
}

// TestNamedPort needs several runs, because package net keeps state from the first lookup.
func TestNamedPort(t *testing.T) {
	gossiptest.RunSeeds(t, 3, func(s *gossiptest.Sim) {
		got, err := webServers(s).Ask(1, func(webServer) (any, error) {
			conn, err := net.Dial("tcp", "n0:http") // an http.Server listens on ":http" by default
			if err != nil {
				return nil, err
			}
			defer conn.Close()
			return conn.RemoteAddr().String(), nil
		})
		if want := "10.0.0.0:80"; got != want {
			s.Errorf("connected to %v, %v, want %s", got, err, want)
		}
	})
}

// TestBreakAfterDial breaks a connection that the server has not accepted yet.
func TestBreakAfterDial(t *testing.T) {
	onMachines(t, 10, func(s *gossiptest.Sim) {
		c := webServers(s)
		ln := c.Host(0).ListenPort(81)
		defer ln.Close()
		client, err := c.Host(1).DialContext(s.Context(), "tcp", "n0:81")
		if err != nil {
			s.Fatal(err)
		}
		defer client.Close()
		if got := s.Break(0, 1); got != 1 {
			s.Errorf("Break(0, 1) = %d, want 1", got)
		}
		server, err := ln.Accept()
		if err != nil {
			s.Fatal(err)
		}
		defer server.Close()
		for _, conn := range []net.Conn{client, server} {
			conn.SetReadDeadline(time.Now().Add(time.Second))
			if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				s.Errorf("Read at %v = %v, want ECONNRESET", conn.LocalAddr(), err)
			}
		}
	})
}

func TestDefaultClient(t *testing.T) {
	gossiptest.RunSeeds(t, 3, func(s *gossiptest.Sim) {
		s.Strict()
		c := webServers(s)
		get := func(i int, ip string) string {
			addr, err := clientAddress(c, i, http.DefaultClient)
			if !strings.HasPrefix(addr, ip+":") {
				s.Fatalf("the request of n%d came from %q, %v, want %s", i, addr, err, ip)
			}
			return addr
		}
		first, second := get(1, "10.0.0.1"), get(2, "10.0.0.2")
		c.Ask(2, func(webServer) (any, error) { http.DefaultClient.CloseIdleConnections(); return nil, nil })
		if get(1, "10.0.0.1") != first {
			s.Error("n1 did not reuse its connection")
		}
		if get(2, "10.0.0.2") == second {
			s.Error("n2 reused its connection after CloseIdleConnections")
		}
		c.Partition(2)
		if addr, err := clientAddress(c, 2, &http.Client{Timeout: time.Minute}); err == nil {
			s.Errorf("n2 reached n0 through a partition, from %s", addr)
		}
	})
}

// TestSharedConnection checks that there is a warning if and only if another host uses a connection of n1.
func TestSharedConnection(t *testing.T) {
	socket := func(network string) func(*gossiptest.Sim, int) {
		return func(s *gossiptest.Sim, user int) {
			c := webServers(s)
			var conn net.Conn
			if _, err := c.Ask(1, func(webServer) (_ any, err error) { conn, err = net.Dial(network, "n0:80"); return nil, err }); err != nil {
				s.Fatal(err)
			}
			defer conn.Close()
			c.Ask(user, func(webServer) (any, error) { return io.WriteString(conn, "GET") })
		}
	}
	pool := func(http2 bool) func(*gossiptest.Sim, int) {
		return func(s *gossiptest.Sim, user int) {
			c := webServers(s)
			tr := &http.Transport{Protocols: new(http.Protocols)}
			tr.Protocols.SetHTTP1(!http2)
			tr.Protocols.SetUnencryptedHTTP2(http2)
			defer tr.CloseIdleConnections()
			for _, i := range []int{1, user} {
				if _, err := clientAddress(c, i, &http.Client{Transport: tr}); err != nil {
					s.Fatal(err)
				}
			}
		}
	}
	for name, use := range map[string]func(*gossiptest.Sim, int){"tcp": socket("tcp"), "udp": socket("udp"), "http1": pool(false), "http2": pool(true)} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) { s.Strict(); use(s, 1) })
			report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) { s.Strict(); use(s, 2) })
			if want := "n2 used a socket that n1 opened"; !strings.Contains(report, want) {
				t.Errorf("the report is %q, want it to contain %q", report, want)
			}
		})
	}
}

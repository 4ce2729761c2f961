//go:build unix

package main

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
)

// withBrokenPod returns a cluster whose seeds list a pod that never runs.
func withBrokenPod(t *testing.T) *cluster {
	l, err := net.Listen("tcp", "127.0.0.1:0") // reserves the port, and never responds
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	c := newCluster(t)
	c.list([]*pod{{addr: l.Addr().String()}})
	return c
}

func TestOperatorEndsTheWait(t *testing.T) {
	t.Parallel()
	c := withBrokenPod(t)
	p := c.launch()
	c.await("the reason for waiting", func() error {
		if _, err := c.request("GET", p.admin+"/ready"); err == nil || !strings.Contains(err.Error(), "POST /ready?bootstrap") {
			return errors.Join(errors.New("the probe does not name the way out"), err)
		}
		return nil
	})
	if _, err := c.request("POST", p.admin+"/ready?bootstrap"); err != nil {
		t.Fatal(err)
	}
	c.admit(p)
}

// A load balancer may send requests to a waiting node. They must not get a wrong answer, the addresses of the seeds, or
// a way to bootstrap the node.
func TestPublicPortOfWaitingNode(t *testing.T) {
	t.Parallel()
	c := withBrokenPod(t)
	p := c.launch()
	for _, route := range []string{"GET /jobs", "POST /jobs/a", "GET /flags/beta", "GET /ready", "POST /ready?bootstrap"} {
		method, path, _ := strings.Cut(route, " ")
		const want = "503 Service Unavailable: not ready\n"
		if body, err := c.request(method, p.url+path); fmt.Sprint(err) != want {
			t.Errorf("%s = %q, %v, want the error %q", route, body, err, want)
		}
	}
}

func TestBootstrapFlagNeedsNoOperator(t *testing.T) {
	t.Parallel()
	c := withBrokenPod(t)
	c.admit(c.launch("-bootstrap"))
}

// An upload that never ends must not use up the time in which the node hands over its writes.
func TestStalledUpload(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the HTTP server's 15 s")
	}
	t.Parallel()
	c := newCluster(t)
	c.start()
	c.start()
	p := c.listed[0]
	conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "POST /jobs/slow HTTP/1.1\r\nHost: jobs\r\nContent-Length: 1000\r\n\r\nstart")
	c.await("the job", func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.heard["slow"] == 0 {
			return errors.New("the request has not arrived")
		}
		return nil
	})
	c.stop(p) // checks the exit status
}

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

func TestRevisionCommands(t *testing.T) {
	address := startNode(t, gossip.Config{})
	for _, c := range []struct{ write, writeErr, value, readErr string }{
		{write: "put k v", value: "v"},
		{write: "put k w --replicas=1", writeErr: "not confirmed", value: "w"},
		{write: "delete k", readErr: "no such key"},
		{write: "delete k", writeErr: "no such key", readErr: "no such key"},
	} {
		revision, err := gossipd(t, address, "", append(strings.Fields(c.write), "--print-revision")...)
		if (err == nil) != (c.writeErr == "") || !strings.Contains(errorText(err), c.writeErr) {
			t.Errorf("gossipd %s: %v, want the error %q", c.write, err, c.writeErr)
		}
		got, err := gossipd(t, address, "", "get", "k", "--revision", strings.TrimSuffix(revision, "\n"))
		if got != c.value || (err == nil) != (c.readErr == "") || !strings.Contains(errorText(err), c.readErr) {
			t.Errorf("after %s, get prints %q, %v, want %q and the error %q", c.write, got, err, c.value, c.readErr)
		}
	}
	for args, want := range map[string]string{
		"get k --revision=":                  "invalid revision",
		"get k --timeout=1s":                 "requires --revision",
		"delete --prefix=k --print-revision": "single key",
	} {
		if _, err := gossipd(t, address, "", strings.Fields(args)...); !strings.Contains(errorText(err), want) {
			t.Errorf("gossipd %s: %v, want the error %q", args, err, want)
		}
	}
}

// infoClient returns a function that sends a request for /v1/info to p, over a connection that stays open. The status is 0
// if the daemon is down.
func infoClient(p *process) func(method, query, body string) (status int, _ api.Info) {
	socket := strings.TrimPrefix(p.api, "--api=unix:")
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
	}}
	p.t.Cleanup(client.CloseIdleConnections)
	return func(method, query, body string) (status int, i api.Info) {
		req, _ := http.NewRequest(method, "http://localhost/v1/info?"+query, strings.NewReader(body)) // the URL is valid
		resp, err := client.Do(req)
		if err != nil {
			return 0, i
		}
		defer resp.Body.Close()
		if json.NewDecoder(resp.Body).Decode(&i) != nil {
			return 0, i
		}
		return resp.StatusCode, i
	}
}

// TestReadYourWrites reads each write or deletion on another daemon: 2,000 times in a steady cluster, and at least as often
// while each daemon restarts without its data. A read may fail during a restart, but must never be stale.
func TestReadYourWrites(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	a, b, c := startCluster(t)
	daemons := []func(method, query, body string) (int, api.Info){infoClient(a), infoClient(b), infoClient(c)}
	var answered, failed, stale atomic.Int64
	step := func(n int) {
		key, method, value, want := fmt.Sprint("key=k", n%7), http.MethodPut, fmt.Sprint(n), http.StatusOK
		if n%5 == 4 {
			method, value, want = http.MethodDelete, "", http.StatusNotFound
		}
		status, written := daemons[n%3](method, key, value)
		if status == 0 || status == http.StatusServiceUnavailable {
			return
		}
		if written.Revision == "" {
			t.Errorf("%s %s has status %d and no revision", method, key, status)
			return
		}
		reader := daemons[(n+1+n/3%2)%3]
		switch status, read := reader(http.MethodGet, key+"&revision="+written.Revision, ""); {
		case status == 0 || status == http.StatusServiceUnavailable:
			failed.Add(1)
		case status != want || read.Text != value || read.Revision != written.Revision:
			if stale.Add(1) <= 5 {
				t.Errorf("after %s %s of %q, the read has status %d, %+v", method, key, value, status, read)
			}
			fallthrough
		default:
			answered.Add(1)
		}
	}

	const reads = 2000
	for n := range reads {
		step(n)
	}
	if got := answered.Swap(0); got != reads || stale.Load() > 0 {
		t.Fatalf("in a steady cluster, %d reads were answered and %d were stale, want %d and 0", got, stale.Load(), reads)
	}

	restarting, done := context.WithCancel(t.Context())
	var reading sync.WaitGroup
	defer reading.Wait()
	defer done()
	reading.Go(func() {
		for n := reads; restarting.Err() == nil; n++ {
			step(n)
		}
	})
	// A read waits for a daemon that is starting, so the next restart must wait for the reader, or few reads would be answered.
	const restarts = 30
	for i := range restarts {
		p := []*process{a, b, c}[i%3]
		p.stop(syscall.SIGTERM)
		p.start()
		p.want("ready", "check", "--wait=1m")
		for end := time.Now().Add(time.Minute); answered.Load() < int64((i+1)*reads/restarts); time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("only %d reads were answered in %d restarts", answered.Load(), i+1)
			}
		}
	}
	t.Logf("during the restarts, %d reads were answered, %d were stale, and %d failed", answered.Load(), stale.Load(), failed.Load())
}

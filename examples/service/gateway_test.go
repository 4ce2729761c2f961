//go:build unix

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestGatewayWaitsForTheBlockList(t *testing.T) {
	t.Parallel()
	c := withBrokenPod(t)
	p := c.launch()
	c.await("a refusal", func() error {
		if _, err := c.request("GET", p.url+"/online/u1"); !strings.Contains(fmt.Sprint(err), "not ready") {
			return fmt.Errorf("got %v, want not ready", err)
		}
		return nil
	})
}

// TestGateway changes everything through one process, and checks the effect on another.
func TestGateway(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for range 2 {
		c.admit(c.launch("-size=10")) // The flag is deprecated, and has no effect.
	}
	a, b := c.listed[0], c.listed[1]
	// expect repeats a request until its response or error contains want.
	expect := func(p *pod, method, path, want string) {
		t.Helper()
		c.await(method+" "+path, func() error {
			if body, err := c.request(method, p.url+path); !strings.Contains(fmt.Sprint(body, err), want) {
				return fmt.Errorf("got %q, %v, want %q", body, err, want)
			}
			return nil
		})
	}

	expect(a, "PUT", "/flags/beta/on", "confirmed by 2")
	if got, err := c.request("GET", b.url+"/flags/beta"); got != "on" {
		t.Errorf("flag after its confirmation = %q, %v, want on", got, err)
	}
	expect(b, "GET", "/flags/beta?fresh", "on<nil>")
	expect(a, "DELETE", "/instances/n1", "invalid syntax")
	expect(a, "DELETE", "/instances/1", "not on the roll")

	expect(a, "PUT", "/limits/u1/1", "<nil>")
	expect(a, "PUT", "/blocked/u1", "<nil>")
	expect(a, "GET", "/poll/u1", "blocked")
	expect(a, "DELETE", "/blocked/u1", "<nil>")

	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	poll, _ := http.NewRequestWithContext(ctx, "GET", a.url+"/poll/u1", nil)
	go c.client.Do(poll) // ends with ctx
	expect(b, "GET", "/online/u1", a.addr)
	disconnect()
	expect(b, "GET", "/online/u1", "offline")
	expect(a, "GET", "/poll/u1", "too many requests")

	stay, err := c.client.Get(a.url + "/rooms/lobby/u1")
	if err != nil {
		t.Fatal(err)
	}
	defer stay.Body.Close()
	expect(b, "GET", "/rooms/lobby", `"u1"`)
	c.stop(a)
	if _, err := io.ReadAll(stay.Body); err != nil {
		t.Errorf("the shutdown broke a request that stayed in a room, instead of ending it: %v", err)
	}
}

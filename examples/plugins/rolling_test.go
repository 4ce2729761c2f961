//go:build unix

package main

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"testing"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// founder is the name of the only node that calls Bootstrap.
const founder = "v1-0"

// serveMember is the main function of a process whose node knows no other node's name, and persists nothing.
func serveMember(ctx context.Context, url, name string) error {
	b, err := parseBackend(url, cluster)
	if err != nil {
		return err
	}
	keys, err := transport.NewKeyring([]byte(demoKey))
	if err != nil {
		return err
	}
	links, err := msgtransport.Listen(ctx, transport.MakeAddr("broker", name), b.broker, &streamtransport.Options{TLS: keys.TLS()})
	if err != nil {
		return err
	}
	cfg := grapevine.Config{Cluster: cluster, Name: name, Transport: links, Seeds: []string{"broker:*"}, WaitReady: true, Logger: slog.Default()}
	if name == founder {
		cfg.Setup = func(n *grapevine.Node) error { return n.Bootstrap() }
	}
	node, err := grapevine.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer node.Close()
	return serveRequests(ctx, node)
}

// startMember starts a process that runs serveMember until the test ends.
func startMember(t *testing.T, url, name string) *process {
	t.Helper()
	return launchProcess(t, "RUN_MEMBER", url, name)
}

// A rollout replaces the processes of a cluster, whose entries exist only in their memory.
type rollout struct {
	*testing.T
	url     string
	running []*process        // oldest first
	written map[string]string // all entries so far
}

// add starts processes concurrently, and checks that each has all entries at the moment when it is ready.
func (r *rollout) add(names ...string) {
	r.Helper()
	var added []*process
	for _, name := range names {
		added = append(added, startMember(r.T, r.url, name))
	}
	for _, p := range added {
		if got := p.await(r.T, patience).Entries; !maps.Equal(got, r.written) {
			r.Fatalf("%v is ready with the entries %v, want %v", p, got, r.written)
		}
	}
	r.running = append(r.running, added...)
}

// retire lets the n oldest processes each write an entry and shut down, concurrently.
func (r *rollout) retire(n int) {
	r.Helper()
	for _, p := range r.running[:n] {
		check(r, p.requests.Encode(r.newEntry(opLeave)))
	}
	for _, p := range r.running[:n] {
		if err := p.await(r.T, patience).err(); err != nil {
			// On a busy machine, the confirmation can take longer than Shutdown waits. The entry must arrive nevertheless.
			r.Logf("%v has shut down with the error %v", p, err)
		}
		p.kill()
	}
	r.running = r.running[n:]

	// Shutdown waits for only one member, and the next process may join another.
	for _, p := range r.running {
		eventually(r, func() error {
			if got := p.read(r.T); !maps.Equal(got, r.written) {
				return fmt.Errorf("%v has the entries %v, want %v", p, got, r.written)
			}
			return nil
		})
	}
}

// newEntry returns a request that writes a new key, and records the entry.
func (r *rollout) newEntry(o op) request {
	req := request{Op: o, Key: fmt.Sprint(keyPrefix, len(r.written)), Value: string(o)}
	r.written[req.Key] = req.Value
	return req
}

// TestRollingUpdate replaces all processes twice with processes that have new names.
func TestRollingUpdate(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, k kind) {
		t.Parallel()
		r := &rollout{T: t, url: startServer(t, k).url(), written: make(map[string]string)}
		r.add(founder)
		check(t, r.running[0].call(t, r.newEntry(opPut)).err())
		r.add("v1-1")
		r.add("v1-2")

		for _, name := range []string{"v2-0", "v2-1", "v2-2"} {
			r.add(name)
			r.retire(1)
		}
		r.add("v3-0", "v3-1", "v3-2")
		r.retire(3)
		r.add("last")
	})
}

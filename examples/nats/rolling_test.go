package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
	"github.com/nats-io/nats-server/v2/server"
)

// This file runs nodes with the seed "*" in processes of their own, which a test controls through standard input and output.

const (
	founder   = "v1-0" // the name of the only node that calls Bootstrap
	keyPrefix = "kept:"
)

// An op is an operation that a process performs on its node.
type op string

const (
	opRead  op = "read"
	opPut   op = "put"
	opLeave op = "leave" // is opPut, immediately followed by Shutdown
)

type request struct {
	Op         op
	Key, Value string
}

type response struct {
	Error   string
	Entries map[string]string
}

// memberConfig returns the configuration of a node that knows no other node's name, and persists nothing.
func memberConfig(ctx context.Context, url, name string) (cfg grapevine.Config, err error) {
	adapter, err := OpenBroker(url, cluster)
	if err != nil {
		return cfg, err
	}
	keys, err := transport.NewKeyring([]byte("a key for the tests only"))
	if err != nil {
		return cfg, err
	}
	links, err := msgtransport.Listen(ctx, transport.MakeAddr("nats", name), adapter, &streamtransport.Options{TLS: keys.TLS()})
	if err != nil {
		return cfg, err
	}
	cfg = grapevine.Config{Cluster: cluster, Name: name, Transport: links, Seeds: []string{"nats:*"}, WaitReady: true, Logger: slog.Default()}
	if name == founder {
		cfg.Setup = func(n *grapevine.Node) error { return n.Bootstrap() }
	}
	return cfg, nil
}

// serveMember is the main function of a process. It sends the entries with which the node has started, and then answers
// requests until its input is closed.
func serveMember(ctx context.Context, url, name string) error {
	cfg, err := memberConfig(ctx, url, name)
	if err != nil {
		return err
	}
	n, err := grapevine.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer n.Close()

	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for req := (request{Op: opRead}); ; {
		if err := out.Encode(respond(ctx, n, req)); err != nil {
			return err
		}
		if err := in.Decode(&req); err != nil {
			return err
		}
	}
}

func respond(ctx context.Context, n *grapevine.Node, req request) (res response) {
	var err error
	switch req.Op {
	case opRead:
		res.Entries = make(map[string]string)
		for key, info := range n.Infos(keyPrefix) {
			res.Entries[key] = string(info.Value)
		}
	case opPut:
		err = n.Put(ctx, req.Key, []byte(req.Value), nil)
	case opLeave:
		err = errors.Join(n.Put(ctx, req.Key, []byte(req.Value), nil), n.Shutdown(ctx))
	}
	if err != nil {
		res.Error = err.Error()
	}
	return res
}

// A process is the test's end of serveMember.
type process struct {
	name      string
	cmd       *exec.Cmd
	requests  *json.Encoder
	responses chan response // closed when the process has exited
}

// startProcess starts a process that runs until the test ends. The caller must call await before any request.
func startProcess(t *testing.T, url, name string) *process {
	t.Helper()
	cmd := exec.Command(os.Args[0], url, name)
	cmd.Env = append(os.Environ(), "RUN_MEMBER=1")
	var log bytes.Buffer
	cmd.Stderr = &log
	stdin, err := cmd.StdinPipe()
	check(t, err)
	stdout, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())

	p := &process{name: name, cmd: cmd, requests: json.NewEncoder(stdin), responses: make(chan response, 1)}
	go func() {
		defer close(p.responses)
		defer cmd.Wait()
		for in := json.NewDecoder(stdout); ; {
			var res response
			if in.Decode(&res) != nil {
				return
			}
			p.responses <- res
		}
	}()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("%v has logged:\n%s", p, &log)
		}
	})
	return p
}

func (p *process) String() string { return "process " + p.name }

// await returns the next response.
func (p *process) await(t *testing.T) response {
	t.Helper()
	select {
	case res, ok := <-p.responses:
		if !ok {
			t.Fatalf("%v has exited: %v", p, p.cmd.ProcessState)
		}
		return res
	case <-time.After(patience):
		t.Fatalf("%v has not responded within %v", p, patience)
		panic("unreachable")
	}
}

func (p *process) call(t *testing.T, req request) response {
	t.Helper()
	check(t, p.requests.Encode(req))
	return p.await(t)
}

// kill kills the process, and waits for it to exit. It does nothing if the process has exited.
func (p *process) kill() {
	p.cmd.Process.Kill()
	for range p.responses {
	}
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
		added = append(added, startProcess(r.T, r.url, name))
	}
	for _, p := range added {
		if got := p.await(r.T).Entries; !maps.Equal(got, r.written) {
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
		if err := p.await(r.T).Error; err != "" {
			// On a busy machine, the confirmation can take longer than Shutdown waits. The entry must arrive nevertheless.
			r.Logf("%v has shut down with the error %v", p, err)
		}
		p.kill()
	}
	r.running = r.running[n:]

	// Shutdown waits for only one member, and the next process may join another.
	for _, p := range r.running {
		eventually(r, func() error {
			if got := p.call(r.T, request{Op: opRead}).Entries; !maps.Equal(got, r.written) {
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
	r := &rollout{T: t, url: startBrokerWith(t, &server.Options{}).url(), written: make(map[string]string)}
	r.add(founder)
	if err := r.running[0].call(t, r.newEntry(opPut)).Error; err != "" {
		t.Fatal(err)
	}
	r.add("v1-1")
	r.add("v1-2")

	for _, name := range []string{"v2-0", "v2-1", "v2-2"} {
		r.add(name)
		r.retire(1)
	}
	r.add("v3-0", "v3-1", "v3-2")
	r.retire(3)
	r.add("last")
}

// TestSharedInboxPermissions checks that the README's permissions suffice for the seed "*", and that a node explains a denial.
func TestSharedInboxPermissions(t *testing.T) {
	t.Parallel()
	all := &server.SubjectPermission{Allow: []string{"grapevine.demo.>"}}
	denied := &server.SubjectPermission{Allow: all.Allow, Deny: []string{"grapevine.demo.inbox._any_"}}
	b := startBrokerWith(t, &server.Options{Users: []*server.User{
		{Username: "allowed", Password: "p", Permissions: &server.Permissions{Publish: all, Subscribe: all}},
		{Username: "publish", Password: "p", Permissions: &server.Permissions{Publish: denied, Subscribe: all}},
		{Username: "subscription", Password: "p", Permissions: &server.Permissions{Publish: all, Subscribe: denied}},
	}})
	as := func(name string) string { return fmt.Sprintf("nats://%s:p@%s", name, b.server.Addr()) }

	for _, operation := range []string{"publish", "subscription"} {
		cfg, err := memberConfig(patient(t), as(operation), operation)
		check(t, err)
		cfg.Logger = slog.New(slog.DiscardHandler)
		waiting, failed := make(chan *grapevine.Node, 1), make(chan error, 1)
		cfg.Setup = func(n *grapevine.Node) error { waiting <- n; return nil }
		ctx, cancel := context.WithCancel(patient(t))
		defer cancel()
		go func() {
			_, err := grapevine.Start(ctx, cfg)
			failed <- err
		}()
		want := "permissions violation for " + operation + ` to "grapevine.demo.inbox._any_"`
		select {
		case n := <-waiting:
			eventually(t, func() error { return mentions(n.CheckReady(), want) })
		case err := <-failed:
			t.Fatalf("Start = %v, want it to wait", err)
		}
		cancel()
		check(t, mentions(<-failed, want))
	}

	r := &rollout{T: t, url: as("allowed")}
	r.add(founder)
	r.add("second") // is ready only if it finds the founder
}

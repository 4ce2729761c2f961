//go:build unix

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/jackc/pgx/v5/pgxpool"
)

// This file runs a node in a process of its own, which a test controls through standard input and output.

// keyPrefix is the prefix of the keys that the node persists.
const keyPrefix = "kept:"

// An op is an operation that a process performs on its node.
type op string

const (
	opWrite    op = "write"
	opRead     op = "read"
	opShutdown op = "shutdown"
	opPut      op = "put"   // writes without waiting for a store
	opLeave    op = "leave" // is opPut, immediately followed by opShutdown
)

type request struct {
	Op    op
	Key   string
	Value string // empty for a deletion
}

type response struct {
	Error   string
	Entries map[string]string
}

func (r response) err() error {
	if r.Error == "" {
		return nil
	}
	return errors.New(r.Error)
}

// serveNode is the main function of a process whose node has a store on PostgreSQL, and no peers.
func serveNode(ctx context.Context, url, storeName string) error {
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		return err
	}
	defer pool.Close()
	store, err := OpenPostgresStore(ctx, pool, storeName)
	if err != nil {
		return err
	}
	node, err := grapevine.Start(ctx, grapevine.Config{Cluster: cluster, Name: "lone", Listen: "127.0.0.1:0",
		Store: store, Persist: []string{keyPrefix}, Logger: slog.Default()})
	if err != nil {
		return err
	}
	defer node.Close()
	return serveRequests(ctx, node)
}

// serveRequests sends the entries with which the node has started, and then answers requests until its input is closed.
func serveRequests(ctx context.Context, node *grapevine.Node) error {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	res := respond(ctx, node, request{Op: opRead})
	for {
		if err := out.Encode(res); err != nil {
			return err
		}
		var req request
		if err := in.Decode(&req); err != nil {
			return err
		}
		res = respond(ctx, node, req)
	}
}

func respond(ctx context.Context, node *grapevine.Node, req request) (res response) {
	var err error
	switch req.Op {
	case opWrite:
		err = writeStored(ctx, node, req)
	case opRead:
		res.Entries = make(map[string]string)
		for key, info := range node.Infos(keyPrefix) {
			res.Entries[key] = string(info.Value)
		}
	case opShutdown:
		err = node.Shutdown(ctx)
	case opPut:
		err = node.Put(ctx, req.Key, []byte(req.Value), nil)
	case opLeave:
		err = errors.Join(node.Put(ctx, req.Key, []byte(req.Value), nil), node.Shutdown(ctx))
	}
	if err != nil {
		res.Error = err.Error()
	}
	return res
}

// writeStored waits until a write is stored. It gives up before the test gives up on the process.
func writeStored(ctx context.Context, node *grapevine.Node, req request) error {
	ctx, cancel := context.WithTimeout(ctx, patience/2)
	defer cancel()
	opts := &gossip.WriteOptions{Stored: true}
	if req.Value == "" {
		return node.Delete(ctx, req.Key, opts)
	}
	return node.Put(ctx, req.Key, []byte(req.Value), opts)
}

// A process is the test's end of serveRequests.
type process struct {
	cmd       *exec.Cmd
	requests  *json.Encoder
	responses chan response // closed when the process has exited
	launched  time.Time
}

// startProcess starts a process that runs until the test ends. The caller must call awaitStart before any request.
func startProcess(t *testing.T, url, store string) *process {
	t.Helper()
	return launchProcess(t, "RUN_NODE", url, store)
}

// launchProcess starts a process with the environment variable by which TestMain selects its main function.
func launchProcess(t *testing.T, variable, url, name string) *process {
	t.Helper()
	cmd := exec.Command(os.Args[0], url, name)
	cmd.Env = append(os.Environ(), variable+"=1")
	var log bytes.Buffer
	cmd.Stderr = &log
	stdin, err := cmd.StdinPipe()
	check(t, err)
	stdout, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())

	p := &process{cmd: cmd, requests: json.NewEncoder(stdin), responses: make(chan response, 1), launched: time.Now()}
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

func (p *process) String() string {
	return fmt.Sprintf("process %d (%s)", p.cmd.Process.Pid, p.cmd.Args[2])
}

// isStarting reports whether awaitStart would block. It returns false after patience, in case the start has failed.
func (p *process) isStarting() bool {
	return len(p.responses) == 0 && time.Since(p.launched) < patience
}

// awaitStart waits until the node has started.
func (p *process) awaitStart(t *testing.T) {
	t.Helper()
	p.await(t, patience)
}

func (p *process) await(t *testing.T, timeout time.Duration) response {
	t.Helper()
	select {
	case res, ok := <-p.responses:
		if !ok {
			t.Fatalf("%v has exited: %v", p, p.cmd.ProcessState)
		}
		return res
	case <-time.After(timeout):
		t.Fatalf("%v has not responded within %v", p, timeout)
		panic("unreachable")
	}
}

func (p *process) call(t *testing.T, req request) response {
	t.Helper()
	check(t, p.requests.Encode(req))
	return p.await(t, patience)
}

// read returns the entries that the node has under keyPrefix.
func (p *process) read(t *testing.T) map[string]string {
	t.Helper()
	return p.call(t, request{Op: opRead}).Entries
}

// shutdown returns the result of the node's Shutdown, and ends the process.
func (p *process) shutdown(t *testing.T) error {
	t.Helper()
	defer p.kill()
	return p.call(t, request{Op: opShutdown}).err()
}

// kill kills the process, and waits for it to exit. It does nothing if the process has exited.
func (p *process) kill() {
	p.cmd.Process.Kill()
	for range p.responses {
	}
}

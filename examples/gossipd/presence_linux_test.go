package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/rooms"
)

// A gateway keeps users in the room "lobby" through one daemon, and enters them again whenever its session has ended.
type gateway struct {
	name    string
	users   int
	client  *http.Client
	session atomic.Pointer[net.UnixConn] // the connection of the latest session
	stop    func()
}

func startGateway(p *process, users int) *gateway {
	g := &gateway{name: p.name, users: users, client: p.httpClient()}
	opener := &http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		conn, err := net.Dial("unix", strings.TrimPrefix(p.api, "--api=unix:"))
		if err == nil {
			g.session.Store(conn.(*net.UnixConn))
		}
		return conn, err
	}}}

	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			if id, stream, err := openSession(ctx, opener); err == nil {
				start := time.Now()
				err := g.enterAll(ctx, id)
				p.t.Logf("%s: entering %d users took %v, error %v", g.name, users, time.Since(start).Round(time.Millisecond), err)
				if err == nil {
					io.Copy(io.Discard, stream)
				}
				stream.Close()
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
	g.stop = func() {
		cancel()
		running.Wait()
	}
	p.t.Cleanup(g.stop)
	return g
}

func (g *gateway) enterAll(ctx context.Context, session string) error {
	const batch = 5000
	for first := 0; first < g.users; first += batch {
		text, err := sendBatch(ctx, g.client, session, batchOf(g.name, first, min(first+batch, g.users), `{"status":"online"}`))
		if err != nil || strings.Contains(text, "refused") {
			return fmt.Errorf("%.200s, %v", text, err)
		}
	}
	return nil
}

// batchOf returns a batch that enters the users with the numbers from first up to end into the room "lobby".
func batchOf(prefix string, first, end int, value string) []byte {
	users := make(map[string]string)
	for i := first; i < end; i++ {
		users[prefix+"-"+strconv.Itoa(i)] = value
	}
	body, _ := json.Marshal(map[string]any{"enter": map[string]any{"lobby": users}})
	return body
}

// openRequest sends a request. Unless the status is 200, it returns the response as an error.
func openRequest(ctx context.Context, client *http.Client, method, path string, body []byte) (io.ReadCloser, error) {
	req, _ := http.NewRequestWithContext(ctx, method, "http://localhost"+path, bytes.NewReader(body))
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return nil, fmt.Errorf("%s: %s", resp.Status, text)
	}
	return resp.Body, nil
}

func openSession(ctx context.Context, client *http.Client) (id string, stream io.ReadCloser, err error) {
	stream, err = openRequest(ctx, client, http.MethodPost, "/v1/session", nil)
	if err != nil {
		return "", nil, err
	}
	var s api.Session
	if err := json.NewDecoder(stream).Decode(&s); err != nil {
		stream.Close()
		return "", nil, err
	}
	return s.Session, stream, nil
}

// sendBatch returns the beginning of the response to a batch.
func sendBatch(ctx context.Context, client *http.Client, session string, batch []byte) (string, error) {
	body, err := openRequest(ctx, client, http.MethodPut, "/v1/presence?session="+session, batch)
	if err != nil {
		return "", err
	}
	defer body.Close()
	text, err := io.ReadAll(io.LimitReader(body, 4096))
	io.Copy(io.Discard, body)
	return string(text), err
}

// A tally counts the lines that "gossipd room --watch --reconnect" prints.
type tally struct{ joined, updated, left atomic.Int64 }

func startTally(p *process) *tally {
	cmd := command(p.t, "room", "lobby", "--watch", "--reconnect", "--json", p.api)
	out, err := cmd.StdoutPipe()
	if err != nil {
		p.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		p.t.Fatal(err)
	}

	n := new(tally)
	counters := map[string]*atomic.Int64{api.Joined: &n.joined, api.Updated: &n.updated, api.Left: &n.left}
	var reading sync.WaitGroup
	reading.Go(func() {
		var change api.Presence
		for lines := json.NewDecoder(out); lines.Decode(&change) == nil; {
			counters[change.Event].Add(1)
		}
		cmd.Wait()
	})
	p.t.Cleanup(reading.Wait)
	return n
}

// awaitTallies waits until every tally satisfies isDone.
func awaitTallies(t *testing.T, what string, tallies []*tally, isDone func(*tally) bool) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for i, n := range tallies {
		for ; !isDone(n); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("follower %d has %d joins and %d leaves, want %s", i, n.joined.Load(), n.left.Load(), what)
			}
		}
	}
}

// TestGatewaysThroughRestarts restarts three daemons in turn, each as soon as the previous one is safe. Every daemon has a
// gateway and a follower. It then kills the gateway with 10,000 users.
func TestGatewaysThroughRestarts(t *testing.T) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("takes minutes: run make processes ONLY=gateways")
	}
	for _, signal := range []os.Signal{syscall.SIGTERM, os.Kill} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			testGateways(t, signal)
		})
	}
}

func testGateways(t *testing.T, signal os.Signal) {
	const large, small, total, downtime = 10_000, 500, 11_000, 5 * time.Second
	addrs := freeAddrs(t)
	var nodes []*process
	for i, addr := range addrs {
		name := fmt.Sprint("n", i)
		p := newProcess(t, name, "--cluster=gateways-"+signal.String(), "--name="+name, "--listen="+addr,
			"--seeds="+strings.Join(addrs, ","), "--memory=256MiB")
		p.start()
		nodes = append(nodes, p)
	}
	var tallies []*tally
	for _, p := range nodes {
		p.want("", "check", "--safe", "--wait=1m")
		tallies = append(tallies, startTally(p))
	}
	victim := startGateway(nodes[0], large)
	startGateway(nodes[1], small)
	startGateway(nodes[2], small)
	awaitTallies(t, "all users", tallies, func(n *tally) bool { return n.joined.Load() >= total })

	for _, p := range nodes {
		p.stop(signal)
		time.Sleep(downtime)
		p.start()
		p.want("", "check", "--safe", "--wait=1m")
	}

	// The gateway's connection passes to a process of its own, which can be killed.
	time.Sleep(rooms.DefaultRestartDelay + downtime) // until every delay has ended
	conn, err := victim.session.Load().File()
	if err != nil {
		t.Fatal(err)
	}
	holder := exec.CommandContext(t.Context(), "sleep", "600")
	holder.ExtraFiles = []*os.File{conn}
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	conn.Close()
	victim.stop()
	time.Sleep(downtime)
	for i, p := range nodes {
		p.want(fmt.Sprintf(`{"settled":true,"rooms":[{"room":"lobby","users":%d}]}`, total), "room", "--json")
		if n := tallies[i]; n.joined.Load() != total || n.updated.Load() != 0 || n.left.Load() != 0 {
			t.Fatalf("the follower of %s has %d joins, %d updates and %d leaves, want %d, 0 and 0",
				p.name, n.joined.Load(), n.updated.Load(), n.left.Load(), total)
		}
	}

	killed := time.Now()
	holder.Process.Kill()
	holder.Wait()
	awaitTallies(t, "the leaves of the killed gateway", tallies, func(n *tally) bool { return n.left.Load() == large })
	took := time.Since(killed)
	t.Logf("no false leave; the killed gateway's users had left on all nodes after %v", took.Round(time.Millisecond))
	if took > 10*time.Second { // the documented bound
		t.Errorf("the killed gateway's users left after %v, want at most 10s", took)
	}
}

// TestGatewayVanishes makes a gateway's socket drop everything that it receives, as if its machine had lost power.
func TestGatewayVanishes(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	a := newProcess(t, "a", "--cluster=vanishing", "--name=a", "--listen="+hosts[0]+":0")
	address := hosts[0] + ":" + freePort(t)
	a.api = "--api=" + address
	a.args[len(a.args)-1] = a.api
	a.start()
	changes := a.follow("room", "--watch")

	conns := make(chan net.Conn, 2)
	client := &http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		conn, err := net.Dial("tcp", address)
		conns <- conn
		return conn, err
	}}}
	id, stream, err := openSession(t.Context(), client)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if _, err := sendBatch(t.Context(), client, id, batchOf("u", 0, 1, "")); err != nil {
		t.Fatal(err)
	}
	changes("joined lobby u-0")

	dropIncoming(t, <-conns)
	changes("left lobby u-0")
}

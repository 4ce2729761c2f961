//go:build unix

package main

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// wantProbe checks the response to a health probe, which must never contain the address of a node.
func (p *process) wantProbe(path string, status int, want string) {
	p.t.Helper()
	resp, body := p.fetch("GET "+path, "")
	if resp.StatusCode != status || !strings.Contains(body, want) || strings.Contains(body, "127.0.0.") {
		p.t.Errorf("on %s, GET %s = %d, %q, want %d, %q and no address",
			p.name, path, resp.StatusCode, body, status, want)
	}
}

// underSystemd gives the process a notification socket. The function that it returns reports whether a notification
// arrives within the given time.
func (p *process) underSystemd() (notifies func(time.Duration) bool) {
	p.t.Helper()
	path := filepath.Join(testenv.SocketDir(p.t), "notify")
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Net: "unixgram", Name: path})
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { systemd.Close() })
	p.env = []string{"NOTIFY_SOCKET=" + path}
	return func(within time.Duration) bool {
		systemd.SetReadDeadline(time.Now().Add(within))
		message := make([]byte, 100)
		n, _ := systemd.Read(message)
		return string(message[:n]) == "READY=1"
	}
}

// TestRollingUpdate restarts a node with limits that are too low for the cluster's data, which must stall the update.
// It then restarts all nodes with a higher limit, which must complete without losing a key.
func TestRollingUpdate(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	addrs := freeAddrs(t)
	var nodes []*process
	for i, name := range []string{"a", "b"} {
		nodes = append(nodes, newProcess(t, name, "--cluster=test", "--name="+name, "--listen="+addrs[i],
			"--seeds="+addrs[0]+","+addrs[1]))
	}
	formCluster(t, nodes, "gossipd", "check", "--safe")
	value := strings.Repeat("x", 50_000)
	keys := strings.Fields("k1 k2 k3 k4 k5 k6 k7 k8")
	for _, key := range keys {
		nodes[0].want("", "put", key, value)
	}
	restart := func(p *process, flags ...string) {
		t.Helper()
		if code := p.stop(syscall.SIGTERM); code != 0 {
			t.Errorf("exit status %d after SIGTERM, want 0", code)
		}
		args := p.args
		p.args = slices.Concat(args, flags)
		p.start()
		p.args = args
	}

	b := nodes[1]
	notifies := b.underSystemd()
	restart(b, "--max-value=1KiB")
	b.wantFailure("raise --max-value", "check")
	b.want(`"ready":false`, "status", "--json")
	b.wantProbe("/ready", http.StatusServiceUnavailable, "raise --max-value")
	b.wantFailure("raise --max-value", "check", "--safe")
	b.wantProbe("/safe", http.StatusServiceUnavailable, "raise --max-value")
	if notifies(100 * time.Millisecond) {
		t.Error("a node that is missing values notifies systemd")
	}

	restart(b, "--max-bytes=100KiB")
	b.wantFailure("raise --max-bytes", "check")
	b.wantFailure("raise --max-bytes", "check", "--safe")
	b.wantProbe("/ready", http.StatusServiceUnavailable, "raise --max-bytes")
	b.wantProbe("/safe", http.StatusServiceUnavailable, "raise --max-bytes")

	for _, p := range slices.Backward(nodes) {
		restart(p, "--max-value=2MiB")
		p.want("ready", "check", "--safe", "--wait=1m")
		p.wantProbe("/safe", http.StatusOK, "ok")
		for _, key := range keys {
			p.want(value, "get", key)
		}
	}
}

// TestBootstrap creates a cluster of which one seed never starts.
func TestBootstrap(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	addrs := freeAddrs(t)
	var nodes []*process
	for i, name := range []string{"a", "b"} {
		nodes = append(nodes, newProcess(t, name, "--cluster=test", "--name="+name, "--listen="+addrs[i],
			"--seeds="+strings.Join(addrs, ","), "--notify-safe"))
	}
	a, b := nodes[0], nodes[1]
	notifies := b.underSystemd()
	a.start()
	a.wantFailure(`run "gossipd bootstrap"`, "check", "--safe")
	a.wantProbe("/safe", http.StatusServiceUnavailable, "gossipd check")
	b.start()
	for _, p := range nodes {
		p.wantFailure("not the address of a member ("+addrs[2], "check", "--safe")
		p.wantProbe("/safe", http.StatusServiceUnavailable, "gossipd check")
		p.want(`run "gossipd bootstrap"`, "status")
	}
	if notifies(100 * time.Millisecond) {
		t.Error("a node notifies systemd before the cluster is created")
	}
	a.want("", "bootstrap")
	for _, p := range nodes {
		p.want("ready", "check", "--safe", "--wait=1m")
	}
	if !notifies(time.Minute) {
		t.Error("a node does not notify systemd after the cluster is created")
	}

	// The command has no effect on the next run.
	b.stop(syscall.SIGTERM)
	a.stop(syscall.SIGTERM)
	if log := a.logs.text.String() + b.logs.text.String(); strings.Contains(log, "last writes") {
		t.Error("a node warns about its writes after a clean shutdown")
	}
	a.start()
	a.wantFailure(`run "gossipd bootstrap"`, "check", "--safe")

	// The flag needs no operator.
	a.stop(syscall.SIGTERM)
	a.args = append(a.args, "--bootstrap")
	a.start()
	a.want("ready", "check", "--safe", "--wait=1m")
}

// TestUnconfirmedShutdown stops a node that has never reached its seed. It must fail even if it persists its writes, because
// the cluster does not have them.
func TestUnconfirmedShutdown(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		how      string
		hasStore bool
	}{{"leave", false}, {"SIGTERM", false}, {"leave", true}, {"SIGTERM", true}} {
		args := []string{"--cluster=test", "--name=a", "--listen=" + hosts[0] + ":0", "--seeds=" + hosts[1] + ":" + freePort(t)}
		if c.hasStore {
			args = append(args, "--store="+t.TempDir())
		}
		p := newProcess(t, "a", args...)
		p.start()
		p.want("", "put", "color", "red")
		if c.how == "SIGTERM" {
			p.cmd.Process.Signal(syscall.SIGTERM)
		} else if out, code := p.run("leave"); code != 1 {
			t.Errorf("%+v: the command exits with status %d, %q", c, code, out)
		}
		p.cmd.Wait()
		isReported := strings.Contains(p.logs.text.String(), "gossipd: no member has confirmed this node's last writes")
		if code := p.cmd.ProcessState.ExitCode(); code != 1 || !isReported {
			t.Errorf("%+v: the daemon exits with status %d, and reports a loss: %t", c, code, isReported)
		}
	}
}

// TestLeaveWithSlowDisk checks that "gossipd leave" succeeds if the node has left, but takes long to stop.
func TestLeaveWithSlowDisk(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	var disk storage.Memory
	var isSlow atomic.Bool
	done := make(chan struct{})
	store := &gossipfake.Store{Base: &disk, PutFunc: func(ctx context.Context, key string, value []byte) error {
		if isSlow.Load() {
			<-done
		}
		return disk.Put(ctx, key, value)
	}}
	address := startNode(t, gossip.Config{Store: store, KeepInfos: []string{"config:"}})
	isSlow.Store(true)
	time.AfterFunc(2*time.Second, func() { close(done) }) // longer than the API waits for other requests
	for _, args := range []string{"put config:color red", "leave"} {
		if _, err := gossipd(t, address, "", strings.Fields(args)...); err != nil {
			t.Errorf("gossipd %s: %v", args, err)
		}
	}
}

// TestMembersShowsDraining lists a draining member that is embedded in a Go program.
func TestMembersShowsDraining(t *testing.T) {
	t.Parallel()
	address := hosts[0] + ":" + freePort(t)
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+address)
	p.start()
	tr, err := streamtransport.Listen(hosts[1]+":0", nil)
	if err != nil {
		t.Fatal(err)
	}
	g, err := gossip.New(gossip.Config{ClusterID: "test", Name: "b", Transport: tr, Seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Start(t.Context())()
	if _, err := g.Join(t.Context(), transport.MakeAddr("tcp", address)); err != nil {
		t.Fatal(err)
	}
	watch := p.follow("members", "--watch")
	watch("joined b ")
	if out, _ := p.run("members"); strings.Contains(out, "DRAINING") {
		t.Errorf("without a draining member, gossipd members prints\n%s", out)
	}
	if err := g.SetDraining(true); err != nil {
		t.Fatal(err)
	}
	watch("updated b at " + tr.Addr().String() + " (draining)")
	out, _ := p.run("members")
	var got []string
	for line := range strings.Lines(out) {
		cells := strings.Fields(line)
		got = append(got, cells[0], cells[2], cells[len(cells)-1])
	}
	if want := strings.Fields("NODE STATE DRAINING  a alive -  b alive yes"); !slices.Equal(got, want) {
		t.Errorf("gossipd members prints\n%swant the cells %q", out, want)
	}
	out, _ = p.run("members", "--json")
	var all []api.Member
	if err := json.Unmarshal([]byte(out), &all); err != nil || len(all) != 2 || all[0].Draining || !all[1].Draining {
		t.Errorf("gossipd members --json prints %s, want only b to be draining", out)
	}
}

package hosts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A cluster runs one node process on each of its hosts, and a DNS server that resolves one name to the addresses of
// all hosts. Methods that do not return an error call t.Fatal on failure.
type cluster struct {
	t     *testing.T
	ctx   context.Context // canceled when the test ends or is interrupted
	net   *network
	dir   string // directory for the control sockets and logs of the processes
	nodes []*process
	dns   *process
	wrote []string // keys written so far, which every node must eventually have
}

// A process is a node or the DNS server, running in the network namespace of its host.
type process struct {
	host, addr string
	cmd        *exec.Cmd // nil while the process is not running
	starts     int
	client     *http.Client
}

const port = "7946"

// newCluster creates the hosts and starts the DNS server with the given extra arguments. It does not start any
// node. If the test fails, the logs are kept.
func newCluster(t *testing.T, nodes int, arguments ...string) *cluster {
	dir, err := os.MkdirTemp("", "hosts")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("logs kept in", dir)
		} else {
			os.RemoveAll(dir)
		}
	})
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	t.Cleanup(stop)
	c := &cluster{t: t, ctx: ctx, net: newNetwork(t), dir: dir, dns: &process{host: "names", addr: "10.99.0.254"}}
	c.net.add(c.dns.host, c.dns.addr)
	for i := range nodes {
		p := &process{host: fmt.Sprint("host", i+1), addr: fmt.Sprint("10.99.0.", i+1)}
		c.nodes = append(c.nodes, p)
		c.net.add(p.host, p.addr)
	}
	c.start(c.dns, append([]string{"names", "-listen", c.dns.addr + ":53"}, arguments...)...)
	c.updateDNS()
	return c
}

// must returns response, or fails the test if err is not nil.
func (c *cluster) must(response string, err error) string {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
	return response
}

// start runs the test binary with args on p's host, and waits until its control socket accepts connections.
func (c *cluster) start(p *process, args ...string) {
	p.starts++
	path := filepath.Join(c.dir, p.host)
	control := fmt.Sprint(path, ".", p.starts)
	log, err := os.OpenFile(path+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close()
	p.cmd = c.net.command(p.host, c.must(os.Executable()), append(args, "-control", control)...)
	p.cmd.Stdout, p.cmd.Stderr = log, log
	if err := p.cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { c.stop(p, syscall.SIGKILL) })
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", control)
	}
	p.client = &http.Client{Transport: &http.Transport{DialContext: dial}}
	c.eventually(timeout, func() error {
		conn, err := dial(c.ctx, "", "")
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// startNode starts node i, which must not be running.
func (c *cluster) startNode(i int) {
	p := c.nodes[i]
	c.start(p, "node", "-id", fmt.Sprint(i+1), "-listen", p.addr+":"+port, "-seed", seedName+":"+port, "-dns", c.dns.addr+":53")
}

// stop sends sig to p and waits for it to exit. It does nothing if p is not running.
func (c *cluster) stop(p *process, sig syscall.Signal) {
	if p.cmd == nil {
		return
	}
	err := errors.Join(p.cmd.Process.Signal(sig), p.cmd.Wait())
	p.cmd = nil
	if err != nil && sig != syscall.SIGKILL {
		c.t.Fatalf("%s: %v", p.host, err)
	}
}

// updateDNS points seedName at the current addresses of the hosts.
func (c *cluster) updateDNS() {
	form := url.Values{}
	for _, p := range c.nodes {
		form.Add("ip", p.addr)
	}
	c.must(c.dns.call(c.ctx, "set", form))
}

// call sends an HTTP request to p's control socket and returns the response body.
func (p *process) call(ctx context.Context, path string, form url.Values) (string, error) {
	body := strings.NewReader(form.Encode())
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+p.host+"/"+path, body)
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r, err := p.client.Do(request)
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	response, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", p.host, path, response)
	}
	return string(response), err
}

// write writes a new key on node i and records it in c.wrote.
func (c *cluster) write(i int) {
	key := fmt.Sprintf("write:%06d", len(c.wrote))
	c.must(c.nodes[i].call(c.ctx, "write", url.Values{"key": {key}, "value": {fmt.Sprint("by node ", i+1)}}))
	c.wrote = append(c.wrote, key)
}

// checkWrites returns an error if any node is missing a key in c.wrote.
func (c *cluster) checkWrites() error {
	for i, p := range c.nodes {
		text, err := p.call(c.ctx, "keys", url.Values{"prefix": {"write:"}})
		if err != nil {
			return err
		}
		have := strings.Fields(text) // the node returns its keys in sorted order
		has := func(key string) bool { _, ok := slices.BinarySearch(have, key); return ok }
		if missing := slices.DeleteFunc(slices.Clone(c.wrote), has); len(missing) > 0 {
			return fmt.Errorf("node %d is missing %d of %d writes, starting with %s", i+1, len(missing), len(c.wrote), missing[0])
		}
	}
	return nil
}

// checkSame returns an error unless all nodes have the same n entries under prefix.
func (c *cluster) checkSame(prefix string, n int) error {
	first := ""
	for i, p := range c.nodes {
		sum, err := p.call(c.ctx, "sum", url.Values{"prefix": {prefix}})
		if err != nil {
			return err
		}
		if i == 0 {
			first = sum
		}
		if sum != first || !strings.HasPrefix(sum, fmt.Sprint(n, " ")) {
			return fmt.Errorf("node %d has count and checksum %q for %s*, node 1 has %q; want %d identical entries", i+1, sum, prefix, first, n)
		}
	}
	return nil
}

func (c *cluster) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-c.ctx.Done():
		c.t.Fatal("interrupted")
	}
}

// eventually polls f until it returns nil. If f still fails after limit, its last error fails the test.
func (c *cluster) eventually(limit time.Duration, f func() error) {
	c.t.Helper()
	for end := time.Now().Add(limit); ; c.sleep(20 * time.Millisecond) {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			c.t.Fatal(err)
		}
	}
}

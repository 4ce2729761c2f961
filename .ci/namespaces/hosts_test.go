// Package hosts tests a realistic deployment: seven processes, each on its own host with its own IP address, that
// find each other through one DNS name. The hosts are network namespaces, so the tests require root, Linux,
// iproute2 and nftables. Run them with .ci/hosts.
package hosts

import (
	"fmt"
	"log"
	"math/rand/v2"
	"net/url"
	"os"
	"syscall"
	"testing"
	"time"
)

// TestMain runs the tests. The tests also re-execute this binary as a node or a DNS server, selected by the first
// argument.
func TestMain(m *testing.M) {
	programs := map[string]func([]string) error{"node": runNode, "member": runMember, "names": runDNS}
	if len(os.Args) > 1 && programs[os.Args[1]] != nil {
		if err := programs[os.Args[1]](os.Args[2:]); err != nil {
			log.Fatal("hosts: ", err)
		}
		return
	}
	os.Exit(m.Run())
}

const (
	nodes       = 7
	healTimeout = 3 * time.Second // time allowed for all writes to reach all nodes after a fault ends
	infos       = 100_000         // number of entries that must survive the rolling restarts
	restarts    = 5               // number of rolling restarts of the whole cluster
)

// TestHosts takes one cluster through crashes, an unplugged cable, a partition and rolling restarts, and checks
// that no write is lost.
func TestHosts(t *testing.T) {
	c := newCluster(t, nodes)
	for _, step := range []struct {
		what string
		do   func(*cluster)
	}{
		{"seven nodes start concurrently", startAll},
		{"two nodes are killed and restart with new addresses", kill},
		{"one node is unplugged for 10 s", unplug},
		{"the network is partitioned for 30 s", partition},
		{fmt.Sprintf("rolling restart with %d entries, %d times", infos, restarts), rollingRestart},
	} {
		began := time.Now()
		step.do(c)
		t.Logf("%s: ok, %.1f s", step.what, time.Since(began).Seconds())
	}
}

func startAll(c *cluster) {
	for i := range c.nodes {
		c.startNode(i)
	}
	c.eventually(timeout, func() error { return c.checkSame("node:", nodes) })
}

// writeFor writes on randomly chosen running nodes for the duration d.
func (c *cluster) writeFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); c.sleep(50 * time.Millisecond) {
		if i := rand.IntN(nodes); c.nodes[i].cmd != nil {
			c.write(i)
		}
	}
}

// waitConverged waits until every write has reached every node.
func (c *cluster) waitConverged() {
	began := time.Now()
	c.eventually(healTimeout, c.checkWrites)
	c.t.Logf("%d writes reached all nodes after %.1f s", len(c.wrote), time.Since(began).Seconds())
}

func kill(c *cluster) {
	killed := []int{0, 4}
	for _, i := range killed {
		c.stop(c.nodes[i], syscall.SIGKILL)
	}
	c.writeFor(5 * time.Second)
	for _, i := range killed {
		c.nodes[i].addr = fmt.Sprint("10.99.0.", 100+i)
		c.net.move(c.nodes[i].host, c.nodes[i].addr)
	}
	c.updateDNS()
	for _, i := range killed {
		c.startNode(i)
	}
	c.waitConverged()
}

func unplug(c *cluster) {
	host := c.nodes[2].host
	c.net.plug(host, false)
	c.writeFor(10 * time.Second)
	c.net.plug(host, true)
	c.waitConverged()
}

func partition(c *cluster) {
	var few []string
	for _, p := range c.nodes[4:] {
		few = append(few, p.addr)
	}
	for _, p := range c.nodes[:4] {
		c.net.block(p.host, few...)
	}
	c.writeFor(30 * time.Second)
	for _, p := range c.nodes[:4] {
		c.net.block(p.host)
	}
	c.waitConverged()
}

func rollingRestart(c *cluster) {
	all := func() error { return c.checkSame("fill:", infos) }
	c.must(c.nodes[0].call(c.ctx, "fill", url.Values{"infos": {fmt.Sprint(infos)}}))
	c.eventually(timeout, all)
	for range restarts {
		for i, p := range c.nodes {
			c.stop(p, syscall.SIGTERM)
			c.startNode(i)
			c.must(p.call(c.ctx, "waitready", nil))
		}
		c.eventually(timeout, all)
	}
}

package hosts

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/members"
)

const (
	idleNodes      = 10
	quietRate      = 3                       // a quiet node sends fewer packets per second than this, on average
	confirmation   = 5 * time.Second         // time from the suspicion of a member to its failure
	detectionSlack = 1500 * time.Millisecond // allowance for a busy machine
)

// TestIdleFailures checks that a cluster whose heartbeats have slowed down still detects failures in time, and
// suspects no healthy member. The cluster must become quiet again between the two failures.
func TestIdleFailures(t *testing.T) {
	c := newCluster(t, idleNodes)
	for _, p := range c.nodes {
		c.start(p, "member", "-name", p.host, "-listen", p.addr+":"+port, "-seed", c.nodes[0].addr)
	}
	survivors := c.nodes
	failedAt := make(map[string]time.Time) // indexed by host
	for _, fault := range []struct {
		name      string
		suspicion time.Duration // time until every survivor suspects the victim
		inject    func(victim *process)
	}{
		{"kill -9", time.Second, func(victim *process) { c.stop(victim, syscall.SIGKILL) }},
		{"dropped packets", 4500 * time.Millisecond, func(victim *process) { c.net.isolate(victim.host) }},
	} {
		c.checkQuiet(survivors)
		victim := survivors[len(survivors)-1]
		survivors = survivors[:len(survivors)-1]
		c.checkSuspicions(victim, failedAt) // once it is isolated, the victim rightly suspects the others
		began := time.Now()
		failedAt[victim.host] = began
		fault.inject(victim)
		limit := time.Since(began) + fault.suspicion + detectionSlack
		c.sleep(limit + confirmation)
		suspected := c.checkReported(survivors, report{victim.host, members.Suspected, began}, limit)
		failed := c.checkReported(survivors, report{victim.host, members.Failed, began}, limit+confirmation)
		t.Logf("%s: last suspected after %.2f s, and last failed after %.2f s", fault.name, suspected.Seconds(), failed.Seconds())
	}
	for _, p := range survivors {
		c.checkSuspicions(p, failedAt)
	}
}

// checkQuiet leaves the nodes idle, and checks that they then send few packets.
func (c *cluster) checkQuiet(nodes []*process) {
	const window = 24 * time.Second // covers one heartbeat on the slowest links
	total := func() (n int) {
		for _, p := range nodes {
			n += c.packetsSent(p)
		}
		return n
	}
	c.sleep(30 * time.Second)
	before := total()
	c.sleep(window)
	rate := float64(total()-before) / window.Seconds() / float64(len(nodes))
	c.t.Logf("%d idle nodes send %.1f packets per second each", len(nodes), rate)
	if rate <= 0 || rate >= quietRate {
		c.t.Errorf("the cluster is not quiet: want between 0 and %d packets per second", quietRate)
	}
}

// packetsSent returns the number of IPv4 packets that p's host has sent, according to the kernel.
func (c *cluster) packetsSent(p *process) int {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/snmp", p.cmd.Process.Pid))
	lines := strings.Split(c.must(string(text), err), "\n") // the names of the IP counters, and then their values
	n, err := strconv.Atoi(strings.Fields(lines[1])[slices.Index(strings.Fields(lines[0]), "OutRequests")])
	if err != nil {
		c.t.Fatal(err)
	}
	return n
}

// A report is a membership event that a node has observed. All hosts share the machine's clock.
type report struct {
	Host string
	Kind members.EventKind
	At   time.Time
}

func (c *cluster) reports(p *process) (all []report) {
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	if err := json.Unmarshal([]byte(c.must(p.call(ctx, "reports", nil))), &all); err != nil {
		c.t.Fatal(err)
	}
	return all
}

// checkReported checks that each node has made the report want at most limit after want.At. It returns the longest delay.
func (c *cluster) checkReported(nodes []*process, want report, limit time.Duration) (longest time.Duration) {
	for _, p := range nodes {
		all := c.reports(p)
		i := slices.IndexFunc(all, func(r report) bool { return r.Host == want.Host && r.Kind == want.Kind })
		if i < 0 {
			c.t.Errorf("%s did not report %s as %v", p.host, want.Host, want.Kind)
			continue
		}
		delay := all[i].At.Sub(want.At)
		if delay > limit {
			c.t.Errorf("%s reported %s as %v after %v, want at most %v", p.host, want.Host, want.Kind, delay, limit)
		}
		longest = max(longest, delay)
	}
	return longest
}

// checkSuspicions checks that p has suspected only hosts that had failed, and has seen none of them recover.
func (c *cluster) checkSuspicions(p *process, failedAt map[string]time.Time) {
	for _, r := range c.reports(p) {
		at, failed := failedAt[r.Host]
		healthy := !failed || r.At.Before(at)
		if healthy && (r.Kind == members.Suspected || r.Kind == members.Failed) || !healthy && r.Kind == members.Recovered {
			c.t.Errorf("%s wrongly reported %s as %v at %v", p.host, r.Host, r.Kind, r.At)
		}
	}
}

// runMember is the main function of a node process with the default settings of grapevine.Start. It serves its
// reports over a Unix socket, which adds no packets.
func runMember(args []string) error {
	flags := flag.NewFlagSet("member", flag.ExitOnError)
	name := flags.String("name", "", "node name")
	listen := flags.String("listen", "", "listen address")
	seed := flags.String("seed", "", "address of the seed")
	control := flags.String("control", "", "path of the unix socket")
	if err := flags.Parse(args); err != nil {
		return err
	}
	node, err := grapevine.Start(context.Background(), grapevine.Config{
		Cluster: "hosts", Name: *name, Listen: *listen, Seeds: []string{*seed}, AllowPlaintext: true,
		Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	if err != nil {
		return err
	}
	l, err := net.Listen("unix", *control)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	var reports []report
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		all := slices.Clone(reports)
		mu.Unlock()
		_ = json.NewEncoder(w).Encode(all) // the test rejects an incomplete response
	}))
	for e := range node.WatchMembers(context.Background()) {
		mu.Lock()
		reports = append(reports, report{e.Member.Name, e.Kind, time.Now()})
		mu.Unlock()
	}
	return node.Close()
}

package hosts

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
)

const silentAddr = "10.99.0.253" // of a host that drops all packets

// TestSilent starts six nodes for each kind of seed. The first of their two name servers is silent, and so is
// the first of the two addresses of each name. The nodes have to be one network within 15 s.
func TestSilent(t *testing.T) {
	c := newCluster(t, 6, "-silent", silentAddr)
	c.net.add("silent", silentAddr)
	c.net.block("silent", "10.99.0.0/24")
	for _, p := range c.nodes {
		c.net.nameServers(p.host, silentAddr, c.names.addr)
	}
	list := filepath.Join(c.dir, "peers")
	if err := os.WriteFile(list, []byte("two.test:"+port+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, streams := range []bool{true, false} {
		for _, seed := range []string{"names of members", "two.test:" + port, "dns=two.test:" + port, "tcp=two.test:" + port, "lb=two.test:" + port,
			"srv=_gossip._tcp.test", "http-lb=lb.test/peers", "file=" + list} {
			for i, p := range c.nodes {
				args := []string{"node", "-id", fmt.Sprint(i + 1), "-listen", p.addr + ":" + port, fmt.Sprint("-streams=", streams)}
				if seed == "names of members" {
					args = append(args, "-seed", c.nodes[0].addr+":"+port, "-advertise", fmt.Sprintf("n%d.test:%s", i+1, port))
				} else {
					args = append(args, "-seed", seed)
				}
				c.start(p, args...)
			}
			began := time.Now()
			c.within(15*time.Second, func() error {
				if err := c.same("node:", len(c.nodes)); err != nil {
					return fmt.Errorf("%s, streams %v: %w", seed, streams, err)
				}
				return nil
			})
			if seed == "names of members" { // without the first node, they need links by these names
				c.end(c.nodes[0], syscall.SIGKILL)
				rest := *c
				rest.nodes = c.nodes[1:]
				rest.write(0)
				rest.within(15*time.Second, rest.complete)
			}
			t.Logf("%s, streams %v: one network after %.1f s", seed, streams, time.Since(began).Seconds())
			for _, p := range c.nodes {
				c.end(p, syscall.SIGKILL)
			}
		}
	}
}

// serveSilent has the DNS server s answer for names whose first address is silent: two.test leads to the first
// node, n1.test to n6.test to one node each, and lb.test to an HTTP server that names two.test.
func serveSilent(s *dnstest.Server, silent string) error {
	ip := netip.MustParseAddr(silent).As4()
	s.Change(func(_ string, reply *dnsmessage.Message) bool {
		rank := func(r dnsmessage.Resource) int {
			if a, ok := r.Body.(*dnsmessage.AResource); ok && a.A == ip {
				return 0
			}
			return 1
		}
		slices.SortStableFunc(reply.Answers, func(a, b dnsmessage.Resource) int { return cmp.Compare(rank(a), rank(b)) })
		return true
	})
	host, _, err := net.SplitHostPort(s.Addr())
	if err != nil {
		return err
	}
	s.Set("lb.test", silent, host)
	s.Set("two.test", silent, "10.99.0.1")
	for i := range 6 {
		s.Set(fmt.Sprintf("n%d.test", i+1), silent, fmt.Sprint("10.99.0.", i+1))
	}
	s.SetSRV("_gossip._tcp.test", "two.test:"+port)
	l, err := net.Listen("tcp", host+":80")
	if err != nil {
		return err
	}
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "two.test:"+port+"\n")
	}))
	return nil
}

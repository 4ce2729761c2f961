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

const silentAddr = "10.99.0.253" // address of a host that drops all packets

// TestSilent checks that six nodes form a cluster within 15 s, for each kind of seed, although the first of their
// two DNS servers and the first of the two addresses of each name drop all packets.
func TestSilent(t *testing.T) {
	c := newCluster(t, 6, "-silent", silentAddr)
	c.net.add("silent", silentAddr)
	c.net.block("silent", "10.99.0.0/24")
	for _, p := range c.nodes {
		c.net.setDNSServers(p.host, silentAddr, c.dns.addr)
	}
	list := filepath.Join(c.dir, "peers")
	if err := os.WriteFile(list, []byte("two.test:"+port+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, streams := range []bool{true, false} {
		for _, seed := range []string{"advertised host names", "two.test:" + port, "dns=two.test:" + port, "tcp=two.test:" + port, "lb=two.test:" + port,
			"srv=_gossip._tcp.test", "http-lb=lb.test/peers", "file=" + list} {
			for i, p := range c.nodes {
				args := []string{"node", "-id", fmt.Sprint(i + 1), "-listen", p.addr + ":" + port, fmt.Sprint("-streams=", streams)}
				if seed == "advertised host names" {
					args = append(args, "-seed", c.nodes[0].addr+":"+port, "-advertise", fmt.Sprintf("n%d.test:%s", i+1, port))
				} else {
					args = append(args, "-seed", seed)
				}
				c.start(p, args...)
			}
			began := time.Now()
			c.eventually(15*time.Second, func() error {
				if err := c.checkSame("node:", len(c.nodes)); err != nil {
					return fmt.Errorf("%s, streams %v: %w", seed, streams, err)
				}
				return nil
			})
			// Kill the seed, so that the other nodes must dial each other by their advertised host names.
			if seed == "advertised host names" {
				c.stop(c.nodes[0], syscall.SIGKILL)
				rest := *c
				rest.nodes = c.nodes[1:]
				rest.write(0)
				rest.eventually(15*time.Second, rest.checkWrites)
			}
			t.Logf("%s, streams %v: cluster formed after %.1f s", seed, streams, time.Since(began).Seconds())
			for _, p := range c.nodes {
				c.stop(p, syscall.SIGKILL)
			}
		}
	}
}

// serveSilent adds names to the DNS server s whose first address is the unresponsive address silent. The second
// address of two.test is the first node, those of n1.test to n6.test are the six nodes, and that of lb.test is an
// HTTP server that returns two.test as a seed.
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

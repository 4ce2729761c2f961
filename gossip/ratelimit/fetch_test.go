package ratelimit_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

const day = 24 * time.Hour

// use makes n requests on one node, slowly enough that none is refused early, and waits until the reports have expired.
func (c *cluster) use(tenant string, n, node int) {
	for range n {
		c.burst(tenant, 1, node)
		c.s.RunFor(100 * time.Millisecond)
	}
	c.s.RunFor(15 * time.Second)
}

// left returns how many of its limit of 10 a day the tenant may still use on a node, without charging it.
func (c *cluster) left(tenant string, node int) (n int) {
	for n < 10 && c.App(node).limiter.Delay(tenant, n+1) == 0 {
		n++
	}
	return n
}

func (c *cluster) restart(node int) {
	if err := c.Stop(node); err != nil {
		c.s.Fatal(err)
	}
	c.Start(node)
}

func (c *cluster) fetches() (n int) {
	for i := range c.Len() {
		for _, m := range calls.For(c.App(i).Gossip).MethodStats() {
			n += int(m.Handled.Succeeded)
		}
	}
	return n
}

// Rounding must not give the tenant a request with each deploy.
func TestDeploysKeepWhatAnIdleTenantHasUsed(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 3, 10, day, nil)
		c.use("a", 7, 0)
		for i := range 4 * c.Len() {
			c.restart(i % c.Len())
			s.RunFor(2 * time.Second)
		}
		for i := range c.Len() {
			c.wantCount("requests left", c.left("a", i), 3, 3)
		}
	})
}

func TestFetchSurvivesFaults(t *testing.T) {
	shortrun.Skip(t, "simulates a large workload")
	for name, restart := range map[string]func(c *cluster){
		"the oldest member has just crashed": func(c *cluster) {
			c.Partition(0) // so that calls get no answer
			c.Crash(0)
			c.restart(3)
		},
		"the oldest member has no limiter": func(c *cluster) {
			c.App(0).limiter.Close()
			c.s.RunFor(2 * time.Minute)
			c.restart(3)
		},
		"most members are new": func(c *cluster) {
			for _, i := range []int{0, 2, 3, 4, 5} {
				c.restart(i)
			}
		},
		"the node starts alone": func(c *cluster) {
			c.Partition(3)
			c.restart(3)
			c.s.RunFor(30 * time.Second)
			c.Heal()
		},
		"the node first meets only new members": func(c *cluster) {
			c.Partition(2, 3)
			c.restart(2)
			c.restart(3)
			c.s.RunFor(30 * time.Second)
			c.Heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, 6, 10, day, nil)
				for i := range c.Len() { // so that the first node is the oldest
					c.restart(i)
					s.RunFor(time.Second)
				}
				c.use("a", 7, 1)
				restart(c)
				s.RunFor(30 * time.Second)
				c.wantCount("requests left", c.left("a", 3), 3, 3)
			})
		})
	}
}

// The requests come before the buckets. They are reported before, while or after the other member takes its snapshot.
func TestRequestsBeforeTheFetchCountOnce(t *testing.T) {
	step := time.Duration(sized(2, 1, 1)) * time.Millisecond
	for after := time.Duration(0); after < 10*time.Millisecond; after += step {
		simulate(t, func(s *gossiptest.Sim) {
			c := newCluster(s, 2, 10, day, nil)
			c.use("a", 4, 0)
			c.App(1).limiter.Close()
			s.RunFor(2 * time.Minute)
			c.App(1).limiter = newLimiter(s, c.App(1).Gossip, "api", 10, day)
			s.RunFor(after)
			c.burst("a", 2, 1)
			s.RunFor(time.Millisecond)
			c.burst("a", 1, 1)
			s.RunFor(100 * time.Millisecond)
			c.wantCount(fmt.Sprint("requests left of those after ", after), c.left("a", 1), 3, 3)
		})
	}
}

// The nodes of a new cluster must not all call each other, and a restart must cost one transfer.
func TestFewFetches(t *testing.T) {
	eachSize(t, func(s *gossiptest.Sim, n int) {
		c := newCluster(s, n, 10, day, nil)
		c.wantCount("transfers of a new cluster", c.fetches(), n-1, 3*n)
		c.Crash(n - 1)
		c.Start(n - 1)
		before := c.fetches()
		s.RunFor(time.Minute)
		c.wantCount("transfers after a restart", c.fetches()-before, 1, 1)
	})
}

// The members have reported before the new limiter starts, and their reports have either expired or not.
func TestNewLimiterCopiesOnce(t *testing.T) {
	for _, pause := range []time.Duration{0, 15 * time.Second} {
		simulate(t, func(s *gossiptest.Sim) {
			c := newCluster(s, 4, 1000, time.Hour, nil)
			c.offer(1, &load{tenant: "a", rate: 50})
			for i := range c.Len() {
				s.RunFor(pause)
				c.restart(i)
				s.RunFor(time.Second)
				c.offer(1, &load{tenant: "a", rate: 50})
			}
			c.offer(3, &load{tenant: "a", rate: 50})
			for i := range c.Len() {
				c.wantCount(fmt.Sprint("calls of node ", i), int(calls.For(c.App(i).Gossip).Stats().Calls), 1, 1)
			}
		})
	}
}

func TestFailedCopyIsReported(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		opts := &gossiptest.NodeOptions{Network: net}
		fail := func(context.Context, calls.Caller, []byte) ([]byte, error) { return nil, errors.New("out of order") }
		nodetest.Must(t, calls.For(gossiptest.NewNode(t, opts).Gossip).Handle("ratelimit.buckets", fail, nil))
		g := gossiptest.NewNode(t, opts).Gossip
		open(t, g, "api", 1, time.Second)
		time.Sleep(15 * time.Second)
		if got := hook.Of(g).Problems(); len(got) != 1 || !strings.Contains(got[0].Cause.Error(), "out of order") {
			t.Errorf("the problems are %v, want the failed copy", got)
		}
	})
}

// One report has room for fewer than 50,000 tenants. The others follow within the budget, and then the limiter is silent.
func TestManyTenantsSurviveADeploy(t *testing.T) {
	shortrun.Skip(t, "simulates many nodes or tenants")
	simulate(t, func(s *gossiptest.Sim) {
		const tenants = 60_000
		c := newCluster(s, 2, 10, day, nil)
		sent := func(d time.Duration) int {
			before := c.bytesSent()
			s.RunFor(d)
			return c.bytesSent() - before
		}
		for i := range tenants {
			c.App(0).limiter.AllowN(fmt.Sprint(i), 7)
		}
		c.wantCount("bytes in ten seconds", sent(10*time.Second), 11*tenants, 12*tenants) // each tenant once
		s.RunFor(time.Minute)
		c.wantCount("bytes in ten idle seconds", sent(10*time.Second), 0, 2000)
		for i := range c.Len() {
			c.restart(i)
			c.wantCount("bytes of a restart", sent(2*time.Second), 9*tenants, 12*tenants)
		}
		for i := range tenants {
			if left := c.left(fmt.Sprint(i), 1); left != 3 {
				s.Fatalf("tenant %d has %d requests left, want 3", i, left)
			}
		}
	})
}

func TestReplacedLimiterPassesItsBucketsOn(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 1, 8, day, nil)
		c.use("a", 7, 0)
		c.App(0).limiter.Close()
		c.App(0).limiter = newLimiter(s, c.App(0).Gossip, "api", 10, day)
		c.wantCount("requests left", c.left("a", 0), 3, 3)
	})
}

// The second request comes between two rounds of reports.
func TestLastRequestsAreReported(t *testing.T) {
	for name, end := range map[string]func(a *app) error{
		"Shutdown": func(a *app) error { return a.Shutdown(context.Background()) },
		"Close":    func(a *app) error { a.limiter.Close(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := gossiptest.NewNode(t, nil)
				b := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: a.Network})
				going, staying := open(t, a.Gossip, "api", 10, day), open(t, b.Gossip, "api", 10, day)
				time.Sleep(5 * time.Second)
				going.Allow("a")
				time.Sleep(100 * time.Millisecond)
				going.AllowN("a", 6)
				if err := end(&app{Gossip: a.Gossip, limiter: going}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				if admitted(staying, "a", 10) != 3 {
					t.Errorf("Stats() = %+v on the other node, want 3 admitted", staying.Stats())
				}
			})
		})
	}
}

// The snapshots are written as snapshot.go specifies them. The tenant ID is the start of the SHA-256 hash of "abc".
func TestSnapshotFormat(t *testing.T) {
	const abc = "\xba\x78\x16\xbf\x8f\x01\xcf\xea"

	// Version 3, complete, 10 in 2^56 ns, and report 1. The header continues with one member, node 1, and its report 1. The
	// tenant has used 7,000 thousandths of its own 20 in 2^56 ns, and had used as many 0 ms ago under a quota that refills
	// them in 0.7 times 2^56 ns.
	const period = "\x80\x80\x80\x80\x80\x80\x80\x80\x01"
	const start = "\x03\x01\x0a" + period + "\x01"
	const header, record = start + "\x01\x01\x01", abc + "\xd8\x36"
	const seven = header + record + "\x00" // without flags
	own := header + record + "\x03\x14" + period + "\xd8\x36\x00" + string(binary.AppendUvarint(nil, 50_440_315_826))
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 1, 10, 1<<56, nil)
		c.burst("abc", 7, 0)
		c.setTenantLimit("abc", 20, 1<<56, 0)
		s.RunFor(time.Microsecond) // for the report
		for _, tt := range []struct{ request, want string }{
			{request: "api\x00\x03", want: own},
			{request: "api\x00\x04"},
			{request: "api"},
		} {
			got, err := calls.For(c.App(0).Gossip).Call(s.Context(), 1, "ratelimit.buckets", []byte(tt.request))
			if string(got) != tt.want || err != nil {
				s.Errorf("the response to %q = %x, %v, want %x", tt.request, got, err, tt.want)
			}
		}
	})
	for value, wantMalformed := range map[string]uint64{
		seven: 0, "\x03": 1, "\x02" + seven[1:]: 1, "\x04" + seven[1:]: 1, "\x03\x02" + seven[2:]: 1, "\x03\x01\x00": 1, seven + "x": 1,
		"\xef\xbb\xbf" + seven: 1, seven + "\r\n": 1,
		start + "\x00" + record + "\x00": 0, start: 1, start + "\x02\x01\x07": 1, start + period: 1,
		own: 0, own[:len(own)-1]: 1, header + record: 1, header + record + "\x04": 1,
		header + record + "\x01\x00" + period: 1, header + record + "\x01\x01\x01": 1, header + record + "\x02\x01\x00" + period: 1,
	} {
		synctest.Test(t, func(t *testing.T) {
			a := gossiptest.NewNode(t, nil)
			respond := func(context.Context, calls.Caller, []byte) ([]byte, error) { return []byte(value), nil }
			if err := calls.For(a.Gossip).Handle("ratelimit.buckets", respond, nil); err != nil {
				t.Fatal(err)
			}
			l := open(t, gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: a.Network}).Gossip, "api", 10, day)
			time.Sleep(5 * time.Second)
			if got := l.Stats(); got.Malformed != wantMalformed || got.Tenants != int(1-wantMalformed) {
				t.Errorf("after the snapshot %x, Stats() = %+v, want %d malformed", value, got, wantMalformed)
			}
		})
	}
}

// The member's fifth report shows that the new limiter has missed four. Its first search does not bring them.
func TestReportsFromBeforeTheFirstCopyAreRecovered(t *testing.T) {
	const abc = "\xba\x78\x16\xbf\x8f\x01\xcf\xea"
	const header = "\x03\x01\x0a\x80\x80\x80\x80\x80\x80\x80\x80\x01\x00\x01\x01" // continues with the sequence number of node 1
	for _, tt := range []struct {
		name     string
		failures int
		stale    bool
	}{
		{name: "the copy fails", failures: 8},
		{name: "the source has missed them too", stale: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
				source := nodetest.Start(t, nodetest.Config(net, 1))
				requests := 0
				respond := func(context.Context, calls.Caller, []byte) ([]byte, error) {
					requests++
					switch {
					case requests <= tt.failures:
						return nil, errors.New("out of order")
					case requests == 1 && tt.stale:
						time.Sleep(100 * time.Millisecond) // the report arrives first
						return []byte(header + "\x02"), nil
					}
					return []byte(header + "\x05" + abc + "\xd8\x36\x00"), nil
				}
				nodetest.Must(t, calls.For(source).Handle("ratelimit.buckets", respond, nil))
				nodetest.Must(t, source.AddInfo("ratelimit:api:1", []byte{1, 5}, time.Minute))
				l := open(t, nodetest.Start(t, nodetest.Config(net, 2)), "api", 10, day)
				time.Sleep(30 * time.Second)
				if got := admitted(l, "abc", 10); got != 3 {
					t.Errorf("admitted %d requests, want 3", got)
				}
			})
		})
	}
}

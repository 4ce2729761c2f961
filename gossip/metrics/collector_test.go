package metrics_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/metrics"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
)

// gather returns the value of every series, keyed by name and labels, as in
// `grapevine_links{direction="incoming"}`. For a histogram it returns the sample count, under both the histogram's
// name and its bucket name.
func gather(t testing.TB, c prometheus.Collector) map[string]float64 {
	t.Helper()
	registry := prometheus.NewRegistry()
	if err := registry.Register(c); err != nil {
		t.Fatal(err)
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := make(map[string]float64)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			var labels []string
			for _, l := range m.GetLabel() {
				labels = append(labels, l.GetName()+`="`+l.GetValue()+`"`)
			}
			name := f.GetName()
			if len(labels) > 0 {
				name += "{" + strings.Join(labels, ",") + "}"
			}
			values[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue() // the getter for the other type returns 0
			if h := m.GetHistogram(); h != nil {
				values[name] = float64(h.GetSampleCount())
				values[f.GetName()+"_bucket"+name[len(f.GetName()):]] = values[name]
			}
		}
	}
	return values
}

// expect fails the test unless c exports the wanted values. A wanted value of -1 means that the series must be
// absent.
func expect(t *testing.T, c prometheus.Collector, want map[string]float64) {
	t.Helper()
	values := gather(t, c)
	for name, want := range want {
		got, ok := values[name]
		if !ok {
			got = -1
		}
		if got != want {
			t.Errorf("%s = %v, want %v", name, got, want)
		}
	}
}

func TestCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := gossiptest.NewNetwork(nil, &gossiptest.NetworkOptions{Latency: time.Millisecond})
		a := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net})
		b := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net, Configure: func(c *gossip.Config) { c.Name = "b" }})
		view, err := members.New(b.Gossip, nil)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- view.Run(ctx) }()
		synctest.Sleep(10 * time.Second)

		c := metrics.New(b.Gossip, &metrics.Options{Members: view})
		before := gather(t, c)
		if start := float64(time.Now().Add(-10*time.Second).UnixMilli()) / 1e3; before["grapevine_start_time_seconds"] < start-1 ||
			before["grapevine_start_time_seconds"] > start+1 {
			t.Errorf("grapevine_start_time_seconds = %f, want about %f", before["grapevine_start_time_seconds"], start)
		}
		if err := a.AddInfo("k", []byte("v"), time.Second); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(100 * time.Millisecond)
		if n := len(b.Outgoing()) + len(b.Incoming()); n != 1 {
			t.Errorf("node b has %d links, want 1", n)
		}
		expect(t, c, map[string]float64{
			`grapevine_ready`:       1,
			`grapevine_caught_up`:   1,
			`grapevine_partitioned`: 0,
			`grapevine_node_info{cluster_id="gossiptest",name="b",node_id="2"}`: 1,
			`grapevine_infos`:                       before["grapevine_infos"] + 1,
			`grapevine_infos_taken_total`:           before["grapevine_infos_taken_total"] + 1,
			`grapevine_propagation_seconds`:         before["grapevine_propagation_seconds"] + 1,
			`grapevine_callback_delay_seconds`:      0,
			`grapevine_members{state="alive"}`:      2,
			`grapevine_members{state="failed"}`:     0,
			`grapevine_links{direction="outgoing"}`: float64(len(b.Outgoing())), // either node may have dialed
			`grapevine_links{direction="incoming"}`: float64(len(b.Incoming())),
			`grapevine_sentinel_delay_seconds`:      0, // received directly from the node that wrote it
		})
		expect(t, metrics.New(a.Gossip, nil), map[string]float64{
			`grapevine_links{direction="outgoing"}`: float64(len(b.Incoming())),
			`grapevine_links{direction="incoming"}`: float64(len(b.Outgoing())),
			`grapevine_sentinel_delay_seconds`:      -1, // node a writes the sentinel
			`grapevine_members{state="alive"}`:      -1, // Options.Members is not set
		})
		if trip := before["grapevine_round_trip_seconds"] + gather(t, metrics.New(a.Gossip, nil))["grapevine_round_trip_seconds"]; trip != 0.002 {
			t.Errorf("grapevine_round_trip_seconds = %v on the node that dialed, want 0.002", trip)
		}

		synctest.Sleep(time.Second)
		expect(t, c, map[string]float64{
			`grapevine_infos`:               before["grapevine_infos"],
			`grapevine_infos_expired_total`: before["grapevine_infos_expired_total"] + 1,
		})

		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if err := b.Stop(); err != nil {
			t.Error(err)
		}
		expect(t, c, map[string]float64{
			`grapevine_ready`:             0,
			`grapevine_caught_up`:         0,
			`grapevine_infos_taken_total`: before["grapevine_infos_taken_total"] + 1,
		})
	})
}

// TestFailedMembers crashes one node and bans another. Only the crashed node must count as failed.
func TestFailedMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := gossiptest.NewNode(t, nil)
		b := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: a.Network})
		c := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: a.Network})
		view, err := members.New(a.Gossip, nil)
		if err != nil {
			t.Fatal(err)
		}
		gossiptest.Start(t, view)
		time.Sleep(10 * time.Second)
		if err := a.Bar(b.GetNodeID(), "sold"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if err := b.Stop(); !errors.Is(err, gossip.ErrBarred) {
			t.Errorf("the banned node stopped with %v", err)
		}
		collector := metrics.New(a.Gossip, &metrics.Options{Members: view})
		expect(t, collector, map[string]float64{`grapevine_members{state="failed"}`: 0, `grapevine_members{state="barred"}`: 1,
			"grapevine_member_failed_seconds": 0})
		c.Crash()
		time.Sleep(time.Minute)
		expect(t, collector, map[string]float64{`grapevine_members{state="failed"}`: 1, `grapevine_members{state="barred"}`: 1})
		before := gather(t, collector)["grapevine_member_failed_seconds"]
		time.Sleep(time.Minute)
		after := gather(t, collector)["grapevine_member_failed_seconds"]
		if before < 45 || math.Abs(after-before-60) > 1e-9 { // allow for floating-point rounding
			t.Errorf("member_failed_seconds is %v one minute after a crash and %v after two minutes", before, after)
		}
	})
}

// TestReplacedPods crashes a member and lets another one join. Only a new pod of the same workload replaces it.
func TestReplacedPods(t *testing.T) {
	long := strings.Repeat("a", 54)
	for _, tt := range []struct {
		name, lost, joins string
		replaced          bool
	}{
		{"same template", "shop-7d9c5b6f4-x2k4q", "shop-7d9c5b6f4-b8n5z", true},
		{"new template", "shop-7d9c5b6f4-x2k4q", "shop-5c8f7b9d66-b8n5z", true},
		{"other Deployment", "shop-7d9c5b6f4-x2k4q", "shop-api-7d9c5b6f4-b8n5z", false},
		{"StatefulSet and sidecar", "shop-1", "shop-7d9c5b6f4-b8n5z", false},
		{"StatefulSet scaled up", "gossipd-1", "gossipd-3", false},
		{"numbered hosts", "web-24567", "web-24568", false},
		{"DaemonSet", "agent-x2k4q", "agent-b8n5z", true},
		{"other DaemonSet", "agent-x2k4q", "proxy-b8n5z", false},
		{"hash cut short", long + "-7d9x2k4q", long + "-5c8b8n5z", true},
		{"hash cut before its dash", long[:47] + "-5c8f7b9d66x2k4q", long[:47] + "-7d9c5b6f4-b8n5z", true},
		{"name cut short", long + "-apix2k4q", long + "-apib8n5z", true},
		{"other long name", long + "-apix2k4q", long + "-webb8n5z", false},
		{"IPv4 address", "10.244.1.7:7946", "10.244.2.9:7946", true},
		{"IPv6 address", "[fd00::7]:7946", "[fd00::9]:7946", true},
		{"address and name", "10.244.1.7:7946", "web", false},
		{"host name of a pod", "agent-x2k4q.agents.prod:7946", "agent-b8n5z.agents.prod:7946", true},
		{"host name in a StatefulSet", "db-0.db.prod:7946", "db-1.db.prod:7946", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := gossiptest.NewNode(t, nil)
				start := func(name string) *gossiptest.Node {
					return gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: a.Network,
						Configure: func(c *gossip.Config) { c.Name = name }})
				}
				view, err := members.New(a.Gossip, nil)
				if err != nil {
					t.Fatal(err)
				}
				gossiptest.Start(t, view)
				collector := metrics.New(a.Gossip, &metrics.Options{Members: view})
				check := func(replaced bool) {
					t.Helper()
					time.Sleep(time.Minute)
					want := gather(t, collector)["grapevine_member_failed_seconds"]
					if want == 0 {
						t.Fatal("no member has failed")
					}
					if replaced {
						want = 0
					}
					expect(t, collector, map[string]float64{"grapevine_member_unreplaced_seconds": want})
				}
				start("shop-7d9c5b6f4-qq7tw") // an older pod is not a replacement
				lost := start(tt.lost)
				time.Sleep(3 * time.Minute)
				lost.Crash()
				check(false)
				start(tt.joins)
				check(tt.replaced)
			})
		})
	}
}

// TestEachNewMemberReplacesOne checks that a restart or a single new member does not hide several failures.
func TestEachNewMemberReplacesOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := gossiptest.NewNode(t, nil)
		view, err := members.New(a.Gossip, nil)
		if err != nil {
			t.Fatal(err)
		}
		gossiptest.Start(t, view)
		collector := metrics.New(a.Gossip, &metrics.Options{Members: view})
		start := func(id gossip.NodeID) *gossiptest.Node {
			return gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: a.Network, Configure: func(c *gossip.Config) {
				c.NodeID, c.Name = id, fmt.Sprintf("10.0.0.%d:7946", id)
			}})
		}
		check := func(after string, want bool) {
			t.Helper()
			time.Sleep(10 * time.Second)
			if got := gather(t, collector)["grapevine_member_unreplaced_seconds"]; got > 0 != want {
				t.Errorf("after %s, a member has been unreplaced for %v s, want one: %t", after, got, want)
			}
		}
		nodes := []*gossiptest.Node{start(11), start(12), start(13)}
		check("the start", false)
		time.Sleep(2 * time.Minute)
		for _, n := range nodes {
			n.Crash()
		}
		check("three crashes", true)
		start(11)
		check("a restart", true)
		start(14)
		check("one replacement", true)
		last := start(15)
		check("both replacements", false)
		last.Crash()
		check("the crash of a replacement", true)
		start(16)
		check("its replacement", false)
	})
}

// TestLateCallback checks the delay reported for a callback that blocks for a minute.
func TestLateCallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := gossiptest.NewNode(t, nil)
		release := make(chan struct{})
		if _, err := g.RegisterCallback("^k$", func(string, []byte) { <-release }); err != nil {
			t.Fatal(err)
		}
		if err := g.AddInfo("k", nil, 0); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		time.Sleep(time.Minute)
		expect(t, metrics.New(g.Gossip, nil), map[string]float64{"grapevine_callback_delay_seconds": 60})
		close(release)
		synctest.Wait()
		expect(t, metrics.New(g.Gossip, nil), map[string]float64{"grapevine_callback_delay_seconds": 0,
			"grapevine_callbacks_pending": 0})
	})
}

// TestCertificate replaces a node's certificate with one that is about to expire.
func TestCertificate(t *testing.T) {
	g := gossiptest.NewNode(t, nil)
	ca, dir := testca.New(t), t.TempDir()
	config, err := transport.LoadTLS(ca.Save(t, dir, nil))
	if err != nil {
		t.Fatal(err)
	}
	c := metrics.New(g.Gossip, &metrics.Options{TLS: config})
	expect(t, c, map[string]float64{"grapevine_certificate_needs_care": 0})
	ca.Save(t, dir, &x509.Certificate{NotAfter: time.Now().Add(time.Minute)})
	expect(t, c, map[string]float64{"grapevine_certificate_needs_care": 1})
	expect(t, metrics.New(g.Gossip, nil), map[string]float64{"grapevine_certificate_needs_care": -1})
}

// TestNonUTF8ClusterID checks that a scrape succeeds when the node has adopted a cluster ID that is not valid
// UTF-8, which Prometheus requires of label values.
func TestNonUTF8ClusterID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := nodetest.New(t, gossip.Config{NodeID: 1, Transport: gossiptest.NewNetwork(nil, nil).Listen("")})
		stop := g.Start(t.Context())
		if err := errors.Join(g.AddInfo(gossip.KeyClusterID, []byte("caf\xe9"), 0), g.Sync(t.Context())); err != nil {
			t.Error(err)
		}
		expect(t, metrics.New(g, nil), map[string]float64{`grapevine_node_info{cluster_id="caf�",name="",node_id="1"}`: 1})
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
}

func TestLint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(complete(t))
		problems, err := testutil.GatherAndLint(registry)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range problems {
			t.Errorf("%s: %s", p.Metric, p.Text)
		}
	})
}

// complete returns a Collector that exports every possible metric. Its node has a peer that writes the sentinel. It
// must be called inside a synctest bubble.
func complete(t *testing.T) *metrics.Collector {
	t.Helper()
	net := gossiptest.NewNetwork(nil, nil)
	gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net})
	time.Sleep(time.Minute) // make the second node the one that dials, so that it measures the round trip
	g := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net})
	if _, err := g.WaitFor(t.Context(), gossip.KeySentinel, nil); err != nil {
		t.Fatal(err)
	}
	view, err := members.New(g.Gossip, nil)
	if err != nil {
		t.Fatal(err)
	}
	e := calls.For(g.Gossip)
	nodetest.Must(t, e.Handle("get", func(context.Context, calls.Caller, []byte) ([]byte, error) { return nil, nil }, nil))
	if _, err := e.Call(t.Context(), g.GetNodeID(), "get", nil); err != nil {
		t.Fatal(err)
	}
	limiter, err := ratelimit.New(g.Gossip, "api", 1, time.Second)
	nodetest.Must(t, err)
	t.Cleanup(limiter.Close)
	return metrics.New(g.Gossip, &metrics.Options{Members: view, TLS: new(tls.Config)})
}

// TestCostIsBounded checks that the number of series and allocations per scrape barely grows with the number of
// peers, entries and callbacks.
func TestCostIsBounded(t *testing.T) {
	measure := func(nodes, infos int) (series int, allocs float64) {
		synctest.Test(t, func(t *testing.T) {
			net := gossiptest.NewNetwork(nil, nil)
			for range nodes {
				gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net})
			}
			g := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net})
			for i := range infos {
				key := fmt.Sprint("k:", i)
				if _, err := g.RegisterCallback("^"+key+"$", func(string, []byte) {}); err != nil {
					t.Fatal(err)
				}
				if err := g.AddInfo(key, nil, 0); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Sleep(time.Minute)
			c := metrics.New(g.Gossip, nil)
			series = len(gather(t, c))
			registry := prometheus.NewRegistry()
			registry.MustRegister(c)
			allocs = testing.AllocsPerRun(10, func() { _, _ = registry.Gather() })
		})
		return series, allocs
	}
	few, allocs := measure(1, 1)
	many, most := measure(10, 200)
	t.Logf("%d series, %v to %v allocations", few, allocs, most)
	const some = 2 // series that are absent until a node has measured a round trip and received a sentinel
	if many > few+some || most > allocs+50 || most > 14*float64(many) {
		t.Errorf("%d series and %v allocations, want about %d, and about %v", many, most, few, allocs)
	}
}

// BenchmarkCollect collects the metrics of a node that holds 10,000 entries of 256 bytes each.
func BenchmarkCollect(b *testing.B) {
	g := gossiptest.NewNode(b, nil)
	for i := range 10_000 {
		if err := g.AddInfo(fmt.Sprint("burst:", i), make([]byte, 256), 0); err != nil {
			b.Fatal(err)
		}
	}
	if err := g.Sync(b.Context()); err != nil {
		b.Fatal(err)
	}
	c := metrics.New(g.Gossip, nil)
	b.ReportAllocs()
	for b.Loop() {
		gather(b, c)
	}
}

//go:build unix

package grpctest_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// BenchmarkBurstGRPC writes 10,000 entries of 256 random bytes on one of 16 nodes, as fast as AddInfo accepts them,
// over gRPC on loopback. It waits until the callbacks on all nodes have seen every entry. The reported CPU time
// covers the whole process: all nodes, both ends of every link, and system time.
func BenchmarkBurstGRPC(b *testing.B) { benchmarkBurst(b, listenGRPC) }

// BenchmarkBurstStreams is like BenchmarkBurstGRPC, but uses streamtransport.
func BenchmarkBurstStreams(b *testing.B) {
	benchmarkBurst(b, func() (transport.Transport, error) { return streamtransport.Listen("127.0.0.1:0", nil) })
}

func listenGRPC() (transport.Transport, error) { return grpctransport.Listen("127.0.0.1:0", nil) }

func benchmarkBurst(b *testing.B, listen func() (transport.Transport, error)) {
	const nodes, infos = 16, 10_000
	keys, vals := make([]string, infos), make([][]byte, infos)
	random := rand.NewChaCha8([32]byte{})
	for i := range keys {
		keys[i], vals[i] = fmt.Sprintf("burst:%026d", i), make([]byte, 256)
		_, _ = random.Read(vals[i]) // never fails
	}
	var cpu time.Duration
	var copies, frames, allocs, allocated uint64
	b.StopTimer()
	for range b.N {
		c := startClusterOn(b, nodes, listen)
		done := c.waitForInfos(b, gossip.MakePrefixPattern("burst"), infos)
		c.settle(500 * time.Millisecond)
		runtime.GC()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		sent, used := c.received(), processorTime(b)
		b.StartTimer()
		for i, key := range keys {
			if err := c.nodes[0].AddInfo(key, vals[i], time.Hour); err != nil {
				b.Fatal(err)
			}
		}
		<-done
		b.StopTimer()
		cpu += processorTime(b) - used
		runtime.ReadMemStats(&after)
		got := c.received()
		copies += got.InfosReceived - sent.InfosReceived
		frames += got.FramesReceived - sent.FramesReceived
		allocs += after.Mallocs - before.Mallocs
		allocated += after.TotalAlloc - before.TotalAlloc
		c.stop(b)
	}
	deliveries := float64(b.N) * (nodes - 1) * infos
	b.ReportMetric(float64(cpu.Microseconds())/deliveries, "cpu-us/delivery")
	b.ReportMetric(float64(copies)/deliveries, "copies/delivery")
	b.ReportMetric(float64(allocs)/deliveries, "allocs/delivery")
	b.ReportMetric(float64(allocated)/deliveries, "B/delivery")
	b.ReportMetric(float64(frames)/float64(b.N), "frames/op")
}

// cluster is a set of nodes in one process, linked over the loopback interface.
type cluster struct {
	nodes []*gossip.Gossip
	addrs []transport.Addr // addresses of the first three nodes, which are the seeds
	stops []func() error
	links chan struct{} // signaled when a link opens or closes
	lost  lostLinks

	refused atomic.Int64 // number of calls to Observer.Refused
}

// lostLinks counts the closed links in a log, at both ends. It omits surplus links, which healthy nodes close at random
// times. Only the log has the reason.
type lostLinks struct{ atomic.Int64 }

func (l *lostLinks) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(`msg="link down"`)) && !bytes.Contains(line, []byte("surplus link")) {
		l.Add(1)
	}
	return len(line), nil
}

// startCluster starts n nodes on gRPC that know the addresses of the first three. It returns once each node
// knows all others.
func startCluster(b testing.TB, n int) *cluster {
	b.Helper()
	return startClusterOn(b, n, listenGRPC)
}

// startClusterOn is like startCluster, but calls listen for the transport of each node.
func startClusterOn(b testing.TB, n int, listen func() (transport.Transport, error)) *cluster {
	b.Helper()
	c := &cluster{links: make(chan struct{}, 1)}
	changed := func(gossip.Peer) {
		select {
		case c.links <- struct{}{}:
		default:
		}
	}
	var transports []transport.Transport
	var seeds []transport.Addr
	for i := range n {
		t, err := listen()
		if err != nil {
			b.Fatal(err)
		}
		transports = append(transports, t)
		if i < 3 {
			seeds = append(seeds, t.Addr())
		}
	}
	c.addrs = seeds
	for i, t := range transports {
		g := nodetest.New(b, gossip.Config{
			ClusterID: "bench",
			Transport: t,
			Resolvers: []resolver.Resolver{resolver.Static(seeds...)},
			NodeID:    gossip.NodeID(i + 1),
			Logger:    slog.New(slog.NewTextHandler(&c.lost, nil)),
			Observer:  &gossip.Observer{LinkUp: changed, LinkDown: changed, Refused: func(*gossip.RefusedError) { c.refused.Add(1) }},
		})
		c.nodes = append(c.nodes, g)
	}
	joined := c.waitForInfos(b, gossip.MakePrefixPattern(gossip.KeyNodeIDPrefix), n)
	for _, g := range c.nodes {
		c.stops = append(c.stops, g.Start(context.Background()))
	}
	<-joined
	return c
}

// waitForInfos returns a channel that is closed when every node has got n entries whose keys match
// pattern.
func (c *cluster) waitForInfos(b testing.TB, pattern string, n int) <-chan struct{} {
	b.Helper()
	done := make(chan struct{})
	var missing atomic.Int64
	missing.Store(int64(len(c.nodes) * n))
	for _, g := range c.nodes {
		_, err := g.RegisterCallback(pattern, func(string, []byte) {
			if missing.Add(-1) == 0 {
				close(done)
			}
		})
		if err != nil {
			b.Fatal(err)
		}
	}
	return done
}

// settle waits until no link has opened or closed for the given duration.
func (c *cluster) settle(still time.Duration) {
	timer := time.NewTimer(still)
	defer timer.Stop()
	for {
		select {
		case <-c.links:
			timer.Reset(still)
		case <-timer.C:
			return
		}
	}
}

// received returns the sum of what all nodes have received.
func (c *cluster) received() (sum gossip.Stats) {
	for _, g := range c.nodes {
		s := g.Stats()
		sum.InfosReceived += s.InfosReceived
		sum.FramesReceived += s.FramesReceived
		sum.InfosTaken += s.InfosTaken
	}
	return sum
}

func (c *cluster) stop(b testing.TB) {
	b.Helper()
	for _, stop := range c.stops {
		if err := stop(); err != nil {
			b.Error(err)
		}
	}
}

// processorTime returns the processor time that this process has used.
func processorTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

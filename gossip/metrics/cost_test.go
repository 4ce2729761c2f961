//go:build unix

package metrics_test

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// BenchmarkScrape scrapes 16 nodes in one process with a single HTTP request. The reported CPU time includes both
// the client and the server.
func BenchmarkScrape(b *testing.B) {
	url := serve(b, startNodes(b, 16))
	begin := processorTime(b)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := scrape(url); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64((processorTime(b)-begin).Microseconds())/float64(b.N), "cpu-us/op")
}

// BenchmarkScrapedBurst sends bursts of writes through 16 nodes, alternating between bursts without scrapes and
// bursts with 20 scrapes. It reports the extra CPU time per scrape, including garbage collection. The metric
// extra-% is that overhead as a share of a burst that saturates all CPUs, assuming one scrape per second.
func BenchmarkScrapedBurst(b *testing.B) {
	const scrapes = 20
	nodes := startNodes(b, 16)
	url := serve(b, nodes)
	s := newBursts(b, nodes)
	s.cost(b, scrapes, url)   // warm up
	var cost [2]time.Duration // CPU time without and with scrapes
	for i := 0; b.Loop(); i++ {
		for _, with := range []int{i % 2, 1 - i%2} { // alternate which runs first
			cost[with] += s.cost(b, with*scrapes, url)
		}
	}
	each := (cost[1] - cost[0]).Seconds() / float64(b.N*scrapes)
	b.ReportMetric(1000*cost[0].Seconds()/float64(b.N), "cpu-ms/burst")
	b.ReportMetric(1000*each, "cpu-ms/scrape")
	b.ReportMetric(100*each/float64(runtime.GOMAXPROCS(0)), "extra-%")
}

// bursts generates load on the first node of a cluster. It rewrites the same keys in each burst, so that memory use
// does not grow.
type bursts struct {
	nodes   []*gossip.Gossip
	keys    []string
	value   []byte
	missing atomic.Int64  // callbacks still outstanding in the current burst
	done    chan struct{} // receives a value when missing reaches zero
}

func newBursts(b *testing.B, nodes []*gossip.Gossip) *bursts {
	s := &bursts{nodes: nodes, value: make([]byte, 256), done: make(chan struct{}, 1)}
	for i := range 5_000 {
		s.keys = append(s.keys, fmt.Sprint("burst:", i))
	}
	for _, g := range nodes {
		if _, err := g.RegisterCallback(gossip.MakePrefixPattern("burst"), func(string, []byte) {
			if s.missing.Add(-1) == 0 {
				s.done <- struct{}{}
			}
		}); err != nil {
			b.Fatal(err)
		}
	}
	return s
}

// send writes all keys and waits until every node has them.
func (s *bursts) send(b *testing.B) {
	binary.BigEndian.PutUint64(s.value, binary.BigEndian.Uint64(s.value)+1)
	s.missing.Store(int64(len(s.keys) * len(s.nodes)))
	for _, key := range s.keys {
		if err := s.nodes[0].AddInfo(key, s.value, 0); err != nil {
			b.Error(err)
			return
		}
	}
	<-s.done
}

// cost returns the CPU time of one burst, during which url is scraped the given number of times.
func (s *bursts) cost(b *testing.B, scrapes int, url string) time.Duration {
	begin := processorTime(b)
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		s.send(b)
	}()
	for range scrapes {
		if _, err := scrape(url); err != nil {
			b.Error(err)
		}
	}
	<-sent
	return processorTime(b) - begin
}

// processorTime returns the user and system CPU time that this process has used.
func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

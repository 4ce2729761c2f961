//go:build unix

package grpctest_test

import (
	"context"
	"sync"
	"testing"
	"time"
)

// BenchmarkStopTogether closes 100 gRPC nodes of one process at the same moment: each calls Leave, and then stops. It
// reports how many dials they make in search of a successor, and how many of them return an error. Run it with -cpu=1
// to see an overloaded machine.
func BenchmarkStopTogether(b *testing.B) {
	var dials, failures float64
	b.StopTimer()
	for range b.N {
		c := startCluster(b, 100)
		c.settle(500 * time.Millisecond)
		var mu sync.Mutex
		var stops sync.WaitGroup
		b.StartTimer()
		for i, g := range c.nodes {
			stops.Go(func() {
				before := g.Stats().Dials
				ctx, cancel := context.WithTimeout(b.Context(), 2*time.Second) // as in grapevine.Node.Close
				defer cancel()
				_, _ = g.Leave(ctx) // best effort
				err := c.stops[i]()
				mu.Lock()
				defer mu.Unlock()
				dials += float64(g.Stats().Dials - before)
				if err != nil {
					failures++
					b.Log(err)
				}
			})
		}
		stops.Wait()
		b.StopTimer()
	}
	b.ReportMetric(dials/float64(b.N), "dials/op")
	b.ReportMetric(failures/float64(b.N), "errors/op")
}

//go:build unix

package grpctest

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/examples/meter"
	"github.com/grapevine-go/grapevine/transport"
)

func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// burstCost returns the processor time that eight nodes need to replicate 10,000 entries of 256 bytes.
func burstCost(b *testing.B, kind string, wrap func(transport.Transport) transport.Transport) time.Duration {
	const size, entries = 8, 10_000
	var nodes []*grapevine.Node
	var seeds []string
	for i := range size {
		nodes = append(nodes, mustStartOn(b, kind, nil, wrap, grapevine.Config{Name: fmt.Sprint("n", i), Seeds: seeds}))
		seeds = []string{nodes[0].Addr()}
		defer nodes[i].Close()
	}
	runtime.GC()
	before, value := processorTime(b), make([]byte, 256)
	for i := range entries {
		if err := nodes[0].Put(context.Background(), fmt.Sprint("key:", i), value, nil); err != nil {
			b.Fatal(err)
		}
	}
	for _, n := range nodes {
		for n.Status().Infos < entries+size {
			time.Sleep(time.Millisecond)
		}
	}
	return processorTime(b) - before
}

// BenchmarkMeteredBurst runs a burst with and without a meter in turn, and reports the ratio of their processor times.
func BenchmarkMeteredBurst(b *testing.B) {
	var bytes atomic.Int64
	metered := func(t transport.Transport) transport.Transport {
		return meter.Wrap(t, func(_ transport.Member, sent, received int) { bytes.Add(int64(sent + received)) })
	}
	for _, kind := range []string{"TCP", "gRPC"} {
		b.Run(kind, func(b *testing.B) {
			var without, with time.Duration
			for b.Loop() {
				without += burstCost(b, kind, nil)
				with += burstCost(b, kind, metered)
			}
			b.ReportMetric(float64(with)/float64(without), "metered/plain")
			b.ReportMetric(0, "ns/op") // it would include the setup
		})
	}
}

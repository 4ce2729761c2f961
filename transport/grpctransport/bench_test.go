package grpctransport_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// BenchmarkOneWay sends frames from the dialing side to the accepting side within one process. One operation is one
// frame sent and received.
func BenchmarkOneWay(b *testing.B) {
	certs := testca.New(b)
	for _, node := range []struct {
		name string
		from func() *grpctransport.Transport
		to   func() *grpctransport.Transport
	}{
		{"own", func() *grpctransport.Transport { return listen(b, nil) },
			func() *grpctransport.Transport { return listen(b, nil) }},
		{"shared", func() *grpctransport.Transport { return listen(b, nil) },
			func() *grpctransport.Transport { n, _ := register(b, plaintext, nil); return n }},
		{"tls", func() *grpctransport.Transport { return listen(b, secured(b, certs, "a")) },
			func() *grpctransport.Transport { return listen(b, secured(b, certs, "b")) }},
	} {
		for _, size := range []int{350, 64 << 10} {
			b.Run(fmt.Sprintf("server=%s/bytes=%d", node.name, size), func(b *testing.B) {
				dialed, accepted := connect(b, node.from(), node.to())
				received := make(chan error, 1)
				go func() { received <- receiveUntilEmpty(accepted) }()
				frame := make([]byte, size)
				b.ReportAllocs()
				b.SetBytes(int64(size))
				for b.Loop() {
					if err := dialed.Send(frame); err != nil {
						b.Fatal(err)
					}
				}
				if err := dialed.Send(nil); err != nil {
					b.Fatal(err)
				}
				if err := <-received; err != nil {
					b.Fatal(err)
				}
			})
		}
	}
}

// receiveUntilEmpty receives frames until an empty one arrives.
func receiveUntilEmpty(l transport.Link) error {
	for {
		frame, err := l.Recv()
		if err != nil || len(frame) == 0 {
			return err
		}
	}
}

// BenchmarkIdleLink reports the memory and goroutines that an idle link uses, counting both sides, each with a
// blocked Recv. One operation opens and closes 20 links.
func BenchmarkIdleLink(b *testing.B) {
	const links = 20
	certs := testca.New(b)
	for _, tt := range []struct {
		name string
		opts *grpctransport.Options
	}{{"plaintext", nil}, {"tls", secured(b, certs, "node")}} {
		b.Run(tt.name, func(b *testing.B) {
			n := listen(b, tt.opts)
			for b.Loop() {
				heap, goroutines := usage()
				var ends []transport.Link
				for range links {
					dialed, accepted := connect(b, n, n)
					for _, l := range []transport.Link{dialed, accepted} {
						if err := l.Send([]byte("hello")); err != nil {
							b.Fatal(err)
						}
						ends = append(ends, l)
					}
				}
				var read []chan error
				for _, l := range ends {
					if _, err := l.Recv(); err != nil {
						b.Fatal(err)
					}
					done := make(chan error, 1)
					go func() { _, err := l.Recv(); done <- err }()
					read = append(read, done)
				}
				heap2, goroutines2 := usage()
				b.ReportMetric(float64(heap2-heap)/links, "heapB/link")
				b.ReportMetric(float64(goroutines2-goroutines)/links, "goroutines/link")
				for _, l := range ends {
					l.Close()
				}
				for _, done := range read {
					<-done
				}
			}
			b.ReportMetric(0, "ns/op") // it would include the setup
		})
	}
}

// usage returns how much memory is in use and how many goroutines there are.
func usage() (heap, goroutines int64) {
	runtime.GC()
	runtime.GC() // the first collection does not empty the sync.Pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc), int64(runtime.NumGoroutine())
}

package conformance

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// measure runs f repeatedly as a sub-benchmark. The bytes argument is the number of bytes that one call processes,
// or 0 to report no throughput.
func measure(b *testing.B, name string, bytes int, f func() error) {
	b.Run(name, func(b *testing.B) {
		b.SetBytes(int64(bytes))
		b.ReportAllocs()
		for b.Loop() {
			if err := f(); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkTransport measures links between two otherwise idle transports: one-way throughput for several frame
// sizes, round-trip time, and the cost of opening and closing a link. It does not close the transports.
func BenchmarkTransport(b *testing.B, from, to transport.Transport) {
	pair := func() (dialed, accepted transport.Link, err error) {
		err = concurrently(
			func() (err error) { dialed, err = from.Dial(b.Context(), to.Addr()); return err },
			func() (err error) { accepted, err = to.Accept(); return err })
		return dialed, accepted, err
	}
	for _, size := range []int{64, 4 << 10, minFrameLimit} {
		b.Run(fmt.Sprintf("send/bytes=%d", size), func(b *testing.B) {
			d, a, err := pair()
			if err != nil {
				b.Fatal(err)
			}
			frame := testFrame(0, size)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			b.ResetTimer()
			err = concurrently(
				func() error { return repeat(b.N, func() error { return d.Send(frame) }) },
				func() error { return repeat(b.N, func() error { _, err := a.Recv(); return err }) })
			b.StopTimer()
			if err != nil {
				b.Fatal(err)
			}
			if err := closeAll(d, a); err != nil {
				b.Error(err)
			}
		})
	}
	d, a, err := pair()
	if err != nil {
		b.Fatal(err)
	}
	go echo(a)
	frame := testFrame(0, 64)
	measure(b, "there-and-back", 0, func() error {
		if err := d.Send(frame); err != nil {
			return err
		}
		_, err := d.Recv()
		return err
	})
	if err := closeAll(d, a); err != nil {
		b.Error(err)
	}
	measure(b, "link", 0, func() error {
		d, a, err := pair()
		if err != nil {
			return err
		}
		return closeAll(d, a)
	})
}

// repeat calls f n times, stopping at the first error.
func repeat(n int, f func() error) error {
	for range n {
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}

// BenchmarkStore measures Put and Get with several value sizes, List with 100 keys, and then Put, Get and Delete from
// GOMAXPROCS goroutines in parallel. It leaves some keys in the store.
func BenchmarkStore(b *testing.B, s storage.Store) {
	for _, size := range []int{8, 4 << 10} {
		value := testFrame(0, size)
		put := func() error { return s.Put(b.Context(), "key", value) }
		measure(b, fmt.Sprintf("put/bytes=%d", size), size, put)
		if err := put(); err != nil { // -bench may have filtered out the put benchmark
			b.Fatal(err)
		}
		measure(b, fmt.Sprintf("get/bytes=%d", size), size, func() error { _, err := s.Get(b.Context(), "key"); return err })
	}
	for i := range 100 {
		if err := s.Put(b.Context(), nodeKey(i), nil); err != nil {
			b.Fatal(err)
		}
	}
	measure(b, "list/keys=100", 0, func() error { _, err := s.List(b.Context(), "gossip."); return err })
	b.Run("put-get-delete/parallel", func(b *testing.B) {
		value := testFrame(0, 8)
		b.ReportAllocs()
		b.RunParallel(func(pb *testing.PB) {
			key := "key of " + goroutines.ID()
			for pb.Next() {
				err := s.Put(b.Context(), key, value)
				if err == nil {
					_, err = s.Get(b.Context(), key)
				}
				if err == nil {
					err = s.Delete(b.Context(), key)
				}
				if err != nil {
					b.Error(err)
					return
				}
			}
		})
	})
}

// BenchmarkResolver measures Resolve. It ignores any errors that Resolve returns.
func BenchmarkResolver(b *testing.B, r resolver.Resolver) {
	measure(b, "resolve", 0, func() error { _, _ = r.Resolve(b.Context()); return nil })
}

// BenchmarkClock measures Now, AfterFunc, Stop and Reset. The timer methods are measured both with no other timers
// and with 1,000 pending. The clock does not need to advance, and no timers are left pending.
func BenchmarkClock(b *testing.B, c clock.Clock) {
	measure(b, "now", 0, func() error { c.Now(); return nil })
	for _, others := range []int{0, 1000} {
		var timers []clock.Timer
		for i := range others {
			timers = append(timers, c.AfterFunc(time.Hour+time.Duration(i), func() {}))
		}
		measure(b, fmt.Sprintf("after-func-stop/others=%d", others), 0, func() error {
			c.AfterFunc(time.Hour, func() {}).Stop()
			return nil
		})
		t := c.AfterFunc(time.Hour, func() {})
		measure(b, fmt.Sprintf("reset/others=%d", others), 0, func() error { t.Reset(time.Hour); return nil })
		for _, t := range append(timers, t) {
			t.Stop()
		}
	}
}

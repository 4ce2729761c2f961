package calls_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
)

// BenchmarkCall measures calls over TCP on the loopback interface.
func BenchmarkCall(b *testing.B) {
	method := calls.NewMethod("mirror", gossip.Bytes(), gossip.Bytes(), nil)
	callee := start("callee")
	defer callee.Close()
	caller := start("caller", callee)
	defer caller.Close()
	must(b, method.Handle(callee, mirror))
	for _, size := range []int{100, 60_000} {
		for _, workers := range []int{1, 64} {
			b.Run(fmt.Sprintf("size=%d/workers=%d", size, workers), func(b *testing.B) {
				b.ReportAllocs()
				request := make([]byte, size)
				var started atomic.Int64
				var wg sync.WaitGroup
				for range workers {
					wg.Go(func() {
						for started.Add(1) <= int64(b.N) {
							if _, err := method.Call(b.Context(), caller, callee.GetNodeID(), request); err != nil {
								b.Error(err)
								return
							}
						}
					})
				}
				wg.Wait()
			})
		}
	}
}

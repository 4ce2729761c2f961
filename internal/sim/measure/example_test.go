package measure_test

import (
	"fmt"

	"github.com/grapevine-go/grapevine/internal/sim/measure"
)

// This example crashes one of ten nodes while an update is propagating.
func Example() {
	r, err := measure.Run(measure.Options{Nodes: 10, Seed: 1, Kill: 1, Updates: 1})
	if err != nil {
		fmt.Println(err)
	}
	fmt.Println("survivors disconnected:", r.Disconnected)
	fmt.Println("updates that did not arrive:", r.Undelivered)
	fmt.Println("delivered to all within 15 latencies:", r.StallMax <= 15)
	// Output:
	// survivors disconnected: 0
	// updates that did not arrive: 0
	// delivered to all within 15 latencies: true
}

package gossiptest_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// Host 0 is behind a line of 1 Mbit/s, whose router buffers several seconds of data.
func ExampleConnectionModel() {
	test := func(t *testing.T) {
		gossiptest.Run(t, func(s *gossiptest.Sim) {
			s.Connections(gossiptest.ConnectionModel{Buffer: 512 << 10, Packet: 1400})
			s.Impose(fault.Fault{Kind: fault.HostRate, Nodes: []int{0}, Amount: 125_000})
			// Start the hosts here.
		})
	}
	_ = test // the body of a test function
}

package gossip_test

import (
	"errors"
	"fmt"
	"log"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

func ExampleLimitError() {
	cfg := gossip.Config{NodeID: 1, Transport: memnet.New(nil, nil).Listen("a")}
	cfg.Limits.Bytes = 50 << 20 // for a process with 256 MiB
	cfg.Limits.WriterBytes = 1000
	g, err := gossip.New(cfg)
	if err != nil {
		log.Fatal(err)
	}

	report := make([]byte, 2000)
	err = g.AddInfo("report:7", report, 0)
	if limit, ok := errors.AsType[*gossip.LimitError](err); ok {
		fmt.Printf("%s of node %d is %d, and the write needs %d\n", limit.Limit, limit.NodeID, limit.Max, limit.Need)
	}
	// Output: Limits.WriterBytes of node 1 is 1000, and the write needs 2208
}

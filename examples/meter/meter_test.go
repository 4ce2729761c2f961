package meter_test

import (
	"context"
	"fmt"
	"log"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/examples/meter"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

func ExampleWrap() {
	ctx := context.Background()
	tcp, err := streamtransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		log.Fatal(err)
	}
	var toWeb2 atomic.Int64
	metered := meter.Wrap(tcp, func(m transport.Member, sent, _ int) {
		if m.Name == "web-2" {
			toWeb2.Add(int64(sent))
		}
	})
	first, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Name: "web-1", Transport: metered})
	if err != nil {
		log.Fatal(err)
	}
	if err := first.Put(ctx, "report", make([]byte, 5000), nil); err != nil {
		log.Fatal(err)
	}
	second, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Name: "web-2", Listen: "127.0.0.1:0", Seeds: []string{first.Addr()}})
	if err != nil {
		log.Fatal(err)
	}
	second.Close()
	first.Close()
	fmt.Println(toWeb2.Load() > 5000)
	// Output: true
}

func TestContract(t *testing.T) {
	wrap := func(t transport.Transport) transport.Transport {
		return meter.Wrap(t, func(transport.Member, int, int) {})
	}
	conformance.TestTransport(t, conformance.TransportHarness{
		Soak: -1, // the long cases would add nothing to other tests
		New: func(t *testing.T, n int) (ts []transport.Transport) {
			for range n {
				tcp, err := streamtransport.Listen("127.0.0.1:0", nil)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { tcp.Close() })
				ts = append(ts, wrap(tcp))
			}
			return ts
		},
		Wrap:     wrap,
		MaxFrame: streamtransport.DefaultMaxFrame,
		Links:    50,
	})
}

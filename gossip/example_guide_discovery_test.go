package gossip_test

import (
	"context"
	"fmt"
	"log"
	"net"

	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A resolver.Func discovers nodes through any API that can list them.
func Example_resolverFunc() {
	listHosts := func(context.Context) ([]string, error) { return []string{"10.0.0.1", "10.0.0.2"}, nil }
	seeds := resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
		ips, err := listHosts(ctx)
		if err != nil {
			return nil, err // The node logs the error and retries.
		}
		var addrs []transport.Addr
		for _, ip := range ips {
			addrs = append(addrs, transport.MakeAddr("tcp", net.JoinHostPort(ip, "7946")))
		}
		return addrs, nil
	})

	addrs, err := seeds.Resolve(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(addrs)
	// Output: [10.0.0.1:7946 10.0.0.2:7946]
}

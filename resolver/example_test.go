package resolver_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

func ExampleParse() {
	for _, spec := range []string{"10.0.0.1:7946", "unix=/run/node.sock", "carrier-pigeon=coop 7"} {
		r, err := resolver.Parse(spec)
		if err != nil {
			fmt.Println(err)
			continue
		}
		addrs, err := r.Resolve(context.Background())
		fmt.Println(addrs, addrs[0].Network(), err)
	}
	// Output:
	// [10.0.0.1:7946] tcp <nil>
	// [/run/node.sock] unix <nil>
	// parse resolver "carrier-pigeon=coop 7": unknown kind "carrier-pigeon": want dns, file, http-lb, lb, srv, tcp or unix
}

// This example parses seeds from a command line, with a default port.
func ExampleParseAll() {
	args := []string{"10.0.0.1", "10.0.0.2:7947"}

	seeds, err := resolver.ParseAll(args, &resolver.Options{Port: 7946})
	if err != nil {
		log.Fatal(err)
	}

	for _, seed := range seeds {
		fmt.Println(seed.Resolve(context.Background()))
	}
	_, err = resolver.ParseAll([]string{"10.0.0.1", "10.0.0.2:7947", ""}, nil)
	fmt.Println(err)
	// Output:
	// [10.0.0.1:7946] <nil>
	// [10.0.0.2:7947] <nil>
	// parse resolver "10.0.0.1": missing port in address
	// parse resolver "": empty address
}

// This example defines a custom resolver that reads the peers from an environment variable on every call.
func ExampleFunc() {
	fromEnv := resolver.Func(func(context.Context) ([]transport.Addr, error) {
		var addrs []transport.Addr
		for host := range strings.FieldsSeq(os.Getenv("EXAMPLE_PEERS")) {
			addrs = append(addrs, transport.MakeAddr("tcp", host+":7946"))
		}
		return addrs, nil
	})

	fmt.Println(fromEnv.Resolve(context.Background()))
	os.Setenv("EXAMPLE_PEERS", "db1 db2")
	defer os.Unsetenv("EXAMPLE_PEERS")
	fmt.Println(fromEnv.Resolve(context.Background()))
	// Output:
	// [] <nil>
	// [db1:7946 db2:7946] <nil>
}

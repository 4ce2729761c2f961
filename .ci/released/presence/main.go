// Presence runs one node of a service that shows who is online, for the compatibility tests.
//
//	presence <number> <address> <store directory> <seed address>...
//
// The line "announce <key> <value>" on standard input announces a key, and "withdraw <key>" ends that announcement. The
// program prints every change of a key under "online:" as "is <key> <value>" or "gone <key>". It shuts down when standard
// input is closed.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"strings"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: presence number address directory [seed address ...]")
	}
	ctx := context.Background()
	node, err := grapevine.Start(ctx, grapevine.Config{
		Cluster: "released", Name: "p" + os.Args[1], Listen: os.Args[2], Dir: os.Args[3], Seeds: os.Args[4:],
		Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	check(err)
	// Without Every, the scheduler would decide whether a brief absence is reported.
	changes, err := node.Watch(ctx, "online:", &gossip.WatchOptions{Prefix: true, Every: true, Buffer: 1 << 16})
	check(err)
	fmt.Println("at", node.Addr())
	go func() {
		for e := range changes {
			switch {
			case e.Dropped > 0:
				log.Fatalf("the watch has dropped %d events", e.Dropped)
			case e.Kind == gossip.Deleted || e.Kind == gossip.Expired:
				fmt.Println("gone", e.Key)
			default:
				fmt.Println("is", e.Key, string(e.Info.Value))
			}
		}
	}()

	withdrawals := map[string]func(){}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		switch f := strings.Fields(in.Text()); {
		case len(f) == 3 && f[0] == "announce":
			withdrawals[f[1]], err = node.Announce(ctx, f[1], []byte(f[2]))
			check(err)
		case len(f) == 2 && f[0] == "withdraw":
			withdrawals[f[1]]()
		default:
			log.Fatalf("unknown command %q", in.Text())
		}
	}
	check(node.Shutdown(ctx))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Server runs one node with the settings of the README's first snippet, for the compatibility tests. It has no store.
//
//	server <unused number> <address> <unused directory> <seed address>...
//
// It prints "is <key> <value>" for each entry that it has when Start returns, then "at <address>", and then a line for each
// change. It executes each line "write <key> <value>" of standard input, and closes the node at the end of the input.
//
// The environment variables CLUSTER_KEY and ALLOW_PLAINTEXT set Config.Keys and Config.AllowPlaintext.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/grapevine-go/grapevine"
)

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: server number address directory [seed address ...]")
	}
	ctx := context.Background()
	cfg := grapevine.Config{Cluster: "released", Listen: os.Args[2], Seeds: os.Args[4:], AllowPlaintext: os.Getenv("ALLOW_PLAINTEXT") != ""}
	if key := os.Getenv("CLUSTER_KEY"); key != "" {
		cfg.Keys = [][]byte{[]byte(key)}
	}
	node, err := grapevine.Start(ctx, cfg)
	check(err)
	for key, info := range node.Infos("app:") {
		fmt.Println("is", key, string(info.Value))
	}
	fmt.Println("at", node.Addr())
	events, err := node.Watch(ctx, "^app:", nil)
	check(err)
	go func() {
		for e := range events {
			fmt.Println("is", e.Key, string(e.Info.Value))
		}
	}()
	for {
		var key, value string
		if _, err := fmt.Scanf("write %s %s\n", &key, &value); err != nil {
			break
		}
		check(node.Put(ctx, key, []byte(value), nil))
	}
	check(node.Close())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

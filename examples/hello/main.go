// Command hello is the program in the README. It joins the nodes named by its arguments, writes one entry, prints
// the entries of all nodes, and runs until it is killed. LISTEN sets its address, which defaults to ":7946".
// CLUSTER_KEY sets the key that all nodes share.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/grapevine-go/grapevine"
)

func main() {
	ctx := context.Background()
	cfg := grapevine.Config{Cluster: "demo", Listen: os.Getenv("LISTEN"), Seeds: os.Args[1:]}
	if key := os.Getenv("CLUSTER_KEY"); key != "" { // required, except on loopback
		cfg.Keys = [][]byte{[]byte(key)}
	}
	node, err := grapevine.Start(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	if err := node.Put(ctx, "greeting:"+node.Addr(), []byte("hello"), nil); err != nil {
		log.Fatal(err)
	}
	for key, info := range node.Infos("greeting:") { // Reads are local.
		fmt.Printf("%s is %s\n", key, info.Value)
	}
	<-node.Done() // A real server would do its work here.
}

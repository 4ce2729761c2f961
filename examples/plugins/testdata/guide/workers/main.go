// Command workers announces itself, and prints the workers that come and go.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
	"github.com/redis/go-redis/v9"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	opts, err := redis.ParseURL(os.Getenv("REDIS_URL"))
	if err != nil {
		log.Fatal("REDIS_URL is invalid") // the error may quote the password
	}
	keys, err := transport.NewKeyring([]byte(os.Getenv("CLUSTER_KEY")))
	check(err)

	name := "worker-" + rand.Text()
	links, err := msgtransport.Listen(ctx, transport.MakeAddr("redis", name), Redis(opts, "workers"),
		&streamtransport.Options{TLS: keys.TLS()})
	check(err)
	node, err := grapevine.Start(ctx, grapevine.Config{
		Cluster:   "workers",
		Name:      name,
		Transport: links,
		Seeds:     []string{"redis:*"},
		Setup:     (*grapevine.Node).Bootstrap, // do not wait for silent nodes
	})
	check(err)

	_, err = node.Announce(ctx, "online:"+name, nil)
	check(err)
	events, err := node.Watch(ctx, "online:", nil)
	check(err)
	for e := range events { // ends with ctx
		fmt.Println(e.Kind, e.Key)
	}

	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := node.Shutdown(ctx); !errors.Is(err, gossip.ErrTooFewPeers) { // the others need nothing from this node
		check(err)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

package gossip_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// runNode assembles a node from its four plugins, and runs it until serve returns.
func runNode(ctx context.Context, name, listen, dir string, key []byte, seeds []string, serve func(*gossip.Gossip) error) (err error) {
	resolvers, err := resolver.ParseAll(seeds, nil)
	if err != nil {
		return err
	}
	store, err := filestore.Open(dir)
	if err != nil {
		return err
	}
	defer store.Close() // after the node has stopped
	keys, err := transport.NewKeyring(key)
	if err != nil {
		return err
	}
	tr, err := streamtransport.Listen(listen, &streamtransport.Options{TLS: keys.TLS()})
	if err != nil {
		return err
	}
	g, err := gossip.New(gossip.Config{
		ClusterID: "demo",
		Name:      name,           // unique, and the same after a restart
		Transport: tr,             // required; the node closes it when it stops
		Resolvers: resolvers,      // without any, the node waits to be dialed
		Clock:     clock.System(), // the default
		Store:     store,          // without one, nothing is persisted
	})
	if err != nil {
		return errors.Join(err, tr.Close())
	}
	background := context.WithoutCancel(ctx) // canceling Start's context would stop the node without leaving
	stop := g.Start(background)
	defer func() { err = errors.Join(err, stop()) }()
	if err := g.WaitReady(ctx); err != nil { // waits for the cluster's entries
		return err
	}
	err = serve(g)
	leaving, cancel := context.WithTimeout(background, 10*time.Second)
	defer cancel()
	return errors.Join(err, g.Shutdown(leaving))
}

// This example assembles a node from a transport, resolvers, a clock and a store. It runs the node twice, and finds the
// entry of the first run in the second.
func ExampleNew() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	write := func(g *gossip.Gossip) error { return g.Put(ctx, "flag:dark", []byte("on"), nil) }
	read := func(g *gossip.Gossip) error {
		value, err := g.GetInfo("flag:dark")
		fmt.Printf("flag:dark is %s\n", value)
		return err
	}
	for _, serve := range []func(*gossip.Gossip) error{write, read} {
		if err := runNode(ctx, "web-1", "127.0.0.1:0", dir, []byte(rand.Text()), nil, serve); err != nil {
			log.Fatal(err)
		}
	}
	// Output: flag:dark is on
}

// Command settings serves settings that exist nowhere else.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log"
	"net"
	"net/http"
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
	name, dir := os.Getenv("NODE_NAME"), os.Getenv("DATA_DIR")
	if name == "" || dir == "" {
		log.Fatal("set NODE_NAME and DATA_DIR") // a directory belongs to one name
	}
	clients, err := net.Listen("tcp", cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:8080"))
	check(err)
	private, err := net.Listen("tcp", cmp.Or(os.Getenv("ADMIN"), "127.0.0.1:9090"))
	check(err)

	inbox := "settings-" + rand.Text()
	links, err := msgtransport.Listen(ctx, transport.MakeAddr("redis", inbox), Redis(opts, "settings"),
		&streamtransport.Options{TLS: keys.TLS()})
	check(err)
	var server http.Server
	node, err := grapevine.Start(ctx, grapevine.Config{ // returns once the node has the cluster's data
		Cluster:   "settings",
		Name:      name,
		Dir:       dir,
		Transport: links,
		Seeds:     []string{"redis:*"},
		WaitReady: true,
		Setup: func(node *grapevine.Node) error {
			http.Handle("/ready", grapevine.ReadyHandler(node))
			http.Handle("/settings/{name}", settings(node))
			go server.Serve(clients)
			go http.Serve(private, grapevine.OperatorHandler(node)) // says why Start is waiting, and can end the wait
			return nil
		},
	})
	check(err)

	go func() { <-node.Done(); stop() }() // if the node fails, Shutdown returns the reason
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	time.AfterFunc(15*time.Second, func() { server.Close() }) // a stalled request leaves the node 5 s
	check(errors.Join(server.Shutdown(ctx), node.Shutdown(ctx)))
}

// settings returns a setting, after setting it to the parameter "value" if the method is PUT.
func settings(node *grapevine.Node) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		key, err := "setting:"+r.PathValue("name"), node.CheckReady()
		if err == nil && r.Method == http.MethodPut {
			ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
			defer cancel()
			durable := &gossip.WriteOptions{Stored: true, Replicas: 1} // waits for this node's disk, and for another node
			err = node.Put(ctx, key, []byte(r.FormValue("value")), durable)
		}
		var value []byte
		if err == nil {
			value, err = node.GetInfo(key)
		}
		switch {
		case errors.Is(err, gossip.ErrNotFound):
			http.NotFound(w, r)
		case err != nil:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		default:
			w.Write(value)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

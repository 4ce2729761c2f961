// Command deployment serves settings from the pods of a Kubernetes Deployment, which have random names and no disks. One
// PostgreSQL database carries their messages, lets them find each other, and keeps the settings while no pod runs.
//
//	export DATABASE_URL=postgres://user:password@127.0.0.1:5432/database
//	export CLUSTER_KEY=$(openssl rand -hex 32) # create it once, and give the same key to all pods
//	go run . &
//	curl -fs --retry 30 --retry-delay 1 --retry-all-errors -X PUT -d green http://127.0.0.1:8080/settings/color
//	curl http://127.0.0.1:8080/settings/color
//
// The routes have no authentication. They are served at LISTEN, which is 127.0.0.1:8080 by default. kubernetes.yaml runs
// the program, and docs/shared-store.md explains how to operate it.
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
	"github.com/jackc/pgx/v5/pgxpool"
)

// cluster names the cluster, its channels and its rows. Each cluster in a database needs its own name.
const cluster = "settings"

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

// run serves clients until the process is asked to stop. It serves nothing, not even the probe, until the node is ready.
func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	node, err := start(ctx)
	if err != nil {
		return err
	}
	clients, err := net.Listen("tcp", cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:8080"))
	if err != nil {
		return errors.Join(err, node.Close())
	}
	server := &http.Server{Handler: routes(node), ReadTimeout: 10 * time.Second}
	go server.Serve(clients)

	select {
	case <-ctx.Done():
	case <-node.Done(): // the node has failed, and Shutdown returns the reason
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	time.AfterFunc(15*time.Second, func() { server.Close() }) // a stalled request leaves the node 5 s
	return errors.Join(server.Shutdown(ctx), node.Shutdown(ctx))
}

// start returns a node that has the cluster's entries. It fails if the database is down, and Kubernetes then tries again.
func start(ctx context.Context) (*grapevine.Node, error) {
	keys, err := transport.NewKeyring(bytes.Fields([]byte(os.Getenv("CLUSTER_KEY")))...) // several during a rotation
	if err != nil {
		return nil, fmt.Errorf("read CLUSTER_KEY: %w", err)
	}
	url := os.Getenv("DATABASE_URL")
	database, err := pgxpool.ParseConfig(url)
	if err != nil || url == "" { // the error may quote the password
		return nil, errors.New("set DATABASE_URL to postgres://USER:PASSWORD@HOST/DATABASE, with special characters percent-encoded")
	}
	pool, err := pgxpool.NewWithConfig(context.Background(), database) // lasts as long as the process
	if err != nil {
		return nil, err
	}

	store, err := OpenPostgresStore(ctx, pool, cluster) // all pods use the same name
	if err != nil {
		return nil, err
	}
	inbox := transport.MakeAddr("postgres", rand.Text())
	links, err := msgtransport.Listen(ctx, inbox, Postgres(database.ConnConfig, cluster), &streamtransport.Options{TLS: keys.TLS()})
	if err != nil {
		return nil, err
	}
	return grapevine.Start(ctx, grapevine.Config{
		Cluster:     cluster,
		Name:        os.Getenv("POD_NAME"), // optional; a container that restarts then leaves no second copy in the table
		Transport:   links,
		Seeds:       []string{"postgres:*"}, // any other pod
		Store:       store,
		SharedStore: true,
		WaitReady:   true,
	})
}

// routes returns the probe and the application. Reads are local, so they work while the database is down.
func routes(node *grapevine.Node) http.Handler {
	const prefix = "setting:"
	mux := http.NewServeMux()
	mux.Handle("GET /ready", grapevine.ReadyHandler(node))
	mux.HandleFunc("GET /settings", func(w http.ResponseWriter, _ *http.Request) { // one line of JSON for each setting
		for key, info := range node.Infos(prefix) {
			json.NewEncoder(w).Encode(map[string]string{key[len(prefix):]: string(info.Value)})
		}
	})
	mux.HandleFunc("GET /settings/{name}", func(w http.ResponseWriter, r *http.Request) {
		value, err := node.GetInfo(prefix + r.PathValue("name"))
		if err != nil {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/octet-stream") // so that no browser runs a value as HTML
		w.Write(value)
	})
	write := func(w http.ResponseWriter, r *http.Request) {
		value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
		defer cancel()
		key, stored := prefix+r.PathValue("name"), &gossip.WriteOptions{Stored: true} // waits for the database's commit
		if r.Method == http.MethodDelete {
			err = node.Delete(ctx, key, stored)
		} else {
			err = node.Put(ctx, key, value, stored)
		}
		switch {
		case errors.Is(err, gossip.ErrBadKey):
			http.Error(w, err.Error(), http.StatusBadRequest)
		case err != nil: // the write may still take effect, so the client should repeat it
			log.Print(err)
			http.Error(w, "the write is not confirmed", http.StatusServiceUnavailable)
		}
	}
	mux.HandleFunc("PUT /settings/{name}", write)
	mux.HandleFunc("DELETE /settings/{name}", write)
	return mux
}

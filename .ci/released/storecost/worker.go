//go:build ignore

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/jackc/pgx/v5/pgxpool"
)

// This file has the process that runs a node. It must compile with both releases.

const valueSize = 200

// A request makes a worker perform an operation on Count entries.
type request struct {
	Op    string
	Count int
}

// A cost is the time of a request, the CPU time of the process during it, and the calls of the store since the previous one.
type cost struct {
	Time, CPU                  time.Duration
	Gets, Puts, Deletes, Lists int64
}

// A meteredStore counts the calls of a store.
type meteredStore struct {
	storage.Store
	gets, puts, deletes, lists atomic.Int64
}

func (s *meteredStore) Get(ctx context.Context, key string) ([]byte, error) {
	s.gets.Add(1)
	return s.Store.Get(ctx, key)
}

func (s *meteredStore) Put(ctx context.Context, key string, value []byte) error {
	s.puts.Add(1)
	return s.Store.Put(ctx, key, value)
}

func (s *meteredStore) Delete(ctx context.Context, key string) error {
	s.deletes.Add(1)
	return s.Store.Delete(ctx, key)
}

func (s *meteredStore) List(ctx context.Context, prefix string) ([]string, error) {
	s.lists.Add(1)
	return s.Store.List(ctx, prefix)
}

// A worker is a node that has a peer only between the operations "join" and "leave".
type worker struct {
	store   *meteredStore
	node    *grapevine.Node
	peer    *grapevine.Node
	random  *rand.ChaCha8
	entries int
	joins   int
}

// work answers the requests on standard input. The place is the URL of a database or a directory, and the name that of a new store in it.
func work(ctx context.Context, place, name string) error {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	in.More() // waits for this build's turn, so that the two do not create their tables concurrently
	store, err := openStore(ctx, place, name)
	if err != nil {
		return err
	}
	w := &worker{store: &meteredStore{Store: store}, random: rand.NewChaCha8([32]byte{})}
	for in.More() {
		var r request
		if err := in.Decode(&r); err != nil {
			return err
		}
		began, cpu := time.Now(), cpuTime()
		if err := w.perform(ctx, r); err != nil {
			return fmt.Errorf("%s: %w", r.Op, err)
		}
		s := w.store
		if err := out.Encode(cost{time.Since(began), cpuTime() - cpu, s.gets.Swap(0), s.puts.Swap(0), s.deletes.Swap(0), s.lists.Swap(0)}); err != nil {
			return err
		}
	}
	return nil
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func openStore(ctx context.Context, place, name string) (storage.Store, error) {
	if !strings.HasPrefix(place, "postgres://") {
		return filestore.Open(place + "/" + name)
	}
	pool, err := pgxpool.New(ctx, place)
	if err != nil {
		return nil, err
	}
	return OpenPostgresStore(ctx, pool, name)
}

func (w *worker) perform(ctx context.Context, r request) error {
	switch r.Op {
	case "start":
		return w.start(ctx)
	case "stop":
		return w.stop(&w.node)
	case "write":
		for range r.Count {
			key, value := w.nextEntry()
			if err := w.node.Put(ctx, key, value, &gossip.WriteOptions{Stored: true}); err != nil {
				return err
			}
		}
		return nil
	case "burst":
		for range r.Count {
			key, value := w.nextEntry()
			if err := w.node.Put(ctx, key, value, nil); err != nil {
				return err
			}
		}
		return w.node.WaitStored(ctx)
	case "delete":
		for range r.Count {
			if err := w.node.Delete(ctx, fmt.Sprint("kept:", w.entries), nil); err != nil {
				return err
			}
			w.entries--
		}
		return w.node.WaitStored(ctx)
	case "join":
		return w.join(ctx)
	case "leave":
		return w.stop(&w.peer)
	case "rewind": // makes the next writes replace existing entries
		w.entries -= r.Count
		return nil
	}
	return fmt.Errorf("unknown operation %q", r.Op)
}

func (w *worker) nextEntry() (key string, value []byte) {
	w.entries++
	value = make([]byte, valueSize)
	_, _ = w.random.Read(value) // never fails
	return fmt.Sprint("kept:", w.entries), value
}

func config(name string) grapevine.Config {
	return grapevine.Config{
		Cluster: "cost", Name: name, Listen: "127.0.0.1:0",
		Logger:    slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
		Configure: func(c *gossip.Config) { c.Limits.Infos, c.Limits.Bytes = 2_000_000, 2<<30 },
	}
}

func (w *worker) start(ctx context.Context) (err error) {
	cfg := config("lone")
	cfg.Store, cfg.Persist = w.store, []string{"kept:"}
	if w.node, err = grapevine.Start(ctx, cfg); err != nil {
		return err
	}
	return w.node.WaitRestored(ctx)
}

func (w *worker) join(ctx context.Context) (err error) {
	w.joins++
	cfg := config(fmt.Sprint("peer-", w.joins))
	cfg.Seeds = []string{w.node.Addr()}
	w.peer, err = grapevine.Start(ctx, cfg)
	return err
}

// stop stops *node and sets it to nil, after checking that it has all entries.
func (w *worker) stop(node **grapevine.Node) error {
	have := 0
	for range (*node).Infos("kept:") {
		have++
	}
	if have != w.entries {
		return fmt.Errorf("the node has %d entries, want %d", have, w.entries)
	}
	err := (*node).Close()
	*node = nil
	runtime.GC() // the next start must not pay for this node's garbage
	return err
}

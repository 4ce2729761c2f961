// Node is a program written against the first released commit. .ci/released/run compiles it with the module of each released commit, and
// with that of today. It runs one node, takes writes from its standard input and prints what the node hears.
//
//	node <id> <address> <folder of the store> <address of another node>...
//
// If $TOMBSTONE_TTL is set, it is the Timers.TombstoneTTL of the node.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "node:", err)
		os.Exit(1)
	}
}

// run runs the node until its standard input ends.
func run(args []string) error {
	if len(args) < 3 {
		return errors.New("usage: node id address folder [address of another node ...]")
	}
	id, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil {
		return err
	}
	var seeds []resolver.Resolver
	for _, address := range args[3:] {
		seed, err := resolver.Parse("tcp=" + address)
		if err != nil {
			return err
		}
		seeds = append(seeds, seed)
	}
	t, err := grpctransport.Listen(args[1], nil)
	if err != nil {
		return err
	}
	cfg := gossip.Config{
		ClusterID: "released", NodeID: gossip.NodeID(id), Transport: t, Resolvers: seeds, Store: folder(args[2]),
		Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)).With("id", id),
	}
	set := func(field string, value any) { // the first released commit lacks these fields
		if f := reflect.ValueOf(&cfg).Elem().FieldByName(field); f.IsValid() {
			f.Set(reflect.ValueOf(value))
		}
	}
	set("Name", "node "+args[0])
	set("KeepInfos", []string{"app:"})
	if text := os.Getenv("TOMBSTONE_TTL"); text != "" {
		//lint:ignore SA1019 The first released commits have no other name for TombstoneTTL.
		if cfg.Timers.MaxTTL, err = time.ParseDuration(text); err != nil {
			return errors.Join(err, t.Close())
		}
	}
	g, err := gossip.New(cfg)
	if err != nil {
		return errors.Join(err, t.Close())
	}
	events, err := g.Watch(context.Background(), "app:", &gossip.WatchOptions{Prefix: true})
	if err != nil {
		return errors.Join(err, t.Close())
	}
	stop := g.Start(context.Background())
	fmt.Println("at", t.Addr())
	told := make(chan struct{})
	go func() {
		defer close(told)
		for e := range events {
			if e.Kind == gossip.Deleted || e.Kind == gossip.Expired {
				fmt.Println("gone", e.Key)
			} else {
				fmt.Println("is", e.Key, string(e.Info.Value))
			}
		}
	}()
	err = write(g)
	err = errors.Join(err, stop())
	<-told
	return err
}

// versioned is the API that the first released commit lacks.
type versioned interface {
	AddInfoAt(key string, val []byte, at time.Time, ttl time.Duration) error
}

// write executes the commands on the standard input, one per line:
//
//	write key value    with a TTL of an hour
//	set key value      without a TTL
//	import key value   without a TTL, as a version from 2020
//	delete key
//	stats              prints "stats <infos received> <bytes received>"
func write(g *gossip.Gossip) error {
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		var err error
		switch f := strings.Fields(in.Text()); {
		case len(f) == 3 && f[0] == "write":
			err = g.AddInfo(f[1], []byte(f[2]), time.Hour)
		case len(f) == 3 && f[0] == "set":
			err = g.AddInfo(f[1], []byte(f[2]), 0)
		case len(f) == 3 && f[0] == "import":
			err = any(g).(versioned).AddInfoAt(f[1], []byte(f[2]), time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC), 0)
		case len(f) == 1 && f[0] == "stats":
			s := g.Stats()
			fmt.Println("stats", s.InfosReceived, s.BytesReceived)
		case len(f) == 2 && f[0] == "delete":
			err = g.DeleteInfo(f[1])
		default:
			err = fmt.Errorf("no command: %q", in.Text())
		}
		if err != nil {
			return err
		}
	}
	return in.Err()
}

// folder is a store on disk: a file for each key.
type folder string

var _ storage.Store = folder("")

// Get reads the file of key.
func (f folder) Get(_ context.Context, key string) ([]byte, error) {
	b, err := os.ReadFile(filepath.Join(string(f), key))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("get %q: %w", key, storage.ErrNotFound)
	}
	return b, err
}

// Put replaces the file of key as a whole.
func (f folder) Put(_ context.Context, key string, value []byte) error {
	name := filepath.Join(string(f), key)
	if err := os.WriteFile(name+".new", value, 0o600); err != nil {
		return err
	}
	return os.Rename(name+".new", name)
}

// Delete removes the file of key.
func (f folder) Delete(_ context.Context, key string) error {
	if err := os.Remove(filepath.Join(string(f), key)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

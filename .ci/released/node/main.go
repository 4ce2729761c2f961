// Node runs one gossip node for the compatibility tests. It executes commands from standard input and prints every
// change that the node observes. It uses only the API of release 1, so that .ci/released/run can compile it against
// every release and against the current tree.
//
//	node <id> <address> <store directory> <seed address>...
//
// If $TOMBSTONE_TTL is set, it overrides Timers.TombstoneTTL. If $DIAL_ONLY is set, so is Config.DialOnly. If $ZONES is
// set, Config.Zone depends on whether the ID is odd. $TOMBSTONES sets Limits.Tombstones, which the oldest releases do not
// have. If $SEEDS_ONLY is set, the node dials only its seeds.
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

// run runs the node until standard input is closed.
func run(args []string) error {
	if len(args) < 3 {
		return errors.New("usage: node id address directory [seed address ...]")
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
		ClusterID: "released", NodeID: gossip.NodeID(id), Transport: t, Resolvers: seeds, Store: dirStore(args[2]),
		Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)).With("id", id),
	}
	// Set some fields by reflection, because this file must also compile against the oldest release, whose
	// Config does not have these fields.
	set := func(field string, value any) {
		if f := reflect.ValueOf(&cfg).Elem().FieldByName(field); f.IsValid() {
			f.Set(reflect.ValueOf(value))
		}
	}
	set("Name", "node "+args[0])
	set("KeepInfos", []string{"app:"})
	set("DialOnly", os.Getenv("DIAL_ONLY") != "")
	if os.Getenv("ZONES") != "" {
		set("Zone", fmt.Sprint("zone-", id%2))
	}
	if text := os.Getenv("TOMBSTONE_TTL"); text != "" {
		//lint:ignore SA1019 Earlier releases have only this name for TombstoneTTL.
		if cfg.Timers.MaxTTL, err = time.ParseDuration(text); err != nil {
			return errors.Join(err, t.Close())
		}
	}
	if text := os.Getenv("TOMBSTONES"); text != "" {
		limit, err := strconv.ParseInt(text, 10, 0)
		if err != nil {
			return errors.Join(err, t.Close())
		}
		reflect.ValueOf(&cfg.Limits).Elem().FieldByName("Tombstones").SetInt(limit)
	}
	var dials *gate
	if os.Getenv("SEEDS_ONLY") != "" {
		dials = &gate{Transport: t, seeds: args[3:]}
		cfg.Transport = dials
	}
	g, err := gossip.New(cfg)
	if err != nil {
		return errors.Join(err, t.Close())
	}
	events, err := g.Watch(context.Background(), "", &gossip.WatchOptions{Prefix: true})
	if err != nil {
		return errors.Join(err, t.Close())
	}
	stop := g.Start(context.Background())
	fmt.Println("at", t.Addr())
	printed := make(chan struct{})
	go func() {
		defer close(printed)
		for e := range events {
			switch parts := strings.Split(e.Key, ":"); {
			case parts[0] == "suspect":
				fmt.Println("suspect", parts[1])
			case parts[0] == "node" && e.Kind == gossip.Deleted:
				fmt.Println("removed", parts[1])
			case parts[0] != "app":
			case e.Kind == gossip.Deleted || e.Kind == gossip.Expired:
				fmt.Println("gone", e.Key)
			default:
				fmt.Println("is", e.Key, string(e.Info.Value))
			}
		}
	}()
	err = write(g, dials)
	err = errors.Join(err, stop())
	<-printed
	return err
}

// versioned is the API for writing with an explicit timestamp. It is called through this interface because this
// file must also compile against the oldest release, which does not have the method.
type versioned interface {
	AddInfoAt(key string, val []byte, at time.Time, ttl time.Duration) error
}

// purger is the API for deleting with an explicit timestamp, which the oldest release does not have.
type purger interface {
	DeleteInfoAt(key string, at time.Time) error
}

// revisions is the API for waiting for a write, which releases 1 to 6 do not have.
type revisions interface {
	Revision(ctx context.Context, key string) (string, error)
	WaitRevision(ctx context.Context, key, revision string) error
}

// announcer is the API for presence, which releases 1 to 6 do not have.
type announcer interface {
	Announce(ctx context.Context, key string, val []byte) (withdraw func(), err error)
}

// printRevision prints the revision of key, or "absent" if the node has neither an entry nor a tombstone.
func printRevision(g *gossip.Gossip, key string) error {
	revision, err := any(g).(revisions).Revision(context.Background(), key)
	switch {
	case errors.Is(err, gossip.ErrNotFound):
		fmt.Println("answer absent")
	case err != nil:
		return err
	default:
		fmt.Println("answer", revision)
	}
	return nil
}

// await waits for a revision of key, and prints what the node reads immediately afterward.
func await(g *gossip.Gossip, key, revision string, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := any(g).(revisions).WaitRevision(ctx, key, revision); err != nil {
		fmt.Println("answer", strings.ReplaceAll(errors.Unwrap(err).Error(), " ", "-"))
	} else if value, err := g.GetInfo(key); err != nil {
		fmt.Println("answer absent")
	} else {
		fmt.Println("answer", string(value))
	}
}

// repair calls Put with WriteOptions.Repair, and prints the result. It uses reflection because that option is missing from most releases.
func repair(g *gossip.Gossip, key, value string) {
	put := reflect.ValueOf(g).MethodByName("Put")
	opts := reflect.New(put.Type().In(3).Elem())
	opts.Elem().FieldByName("Version").Set(reflect.ValueOf(time.Now()))
	opts.Elem().FieldByName("Repair").SetBool(true)
	result := put.Call([]reflect.Value{reflect.ValueOf(context.Background()), reflect.ValueOf(key), reflect.ValueOf([]byte(value)), opts})
	if err, failed := result[0].Interface().(error); failed {
		fmt.Println("answer", strings.ReplaceAll(err.Error(), " ", "-"))
	} else {
		fmt.Println("answer ok")
	}
}

// write executes the commands on the standard input, one per line:
//
//	write key value    with a TTL of an hour
//	set key value      without a TTL
//	import key value   without a TTL, as a version from 2020
//	spoil key value    with a version in the future
//	repair key value   with WriteOptions.Repair; prints "answer ok" or "answer <error>"
//	delete key
//	purge key          deletes it as a version from 2020
//	announce key value
//	withdraw key       ends the last announcement of the key
//	stats              prints "stats <infos received> <bytes received>"
//	violations         prints "answer <links that the node has refused as corrupt or misbehaving>"
//	revision key       prints "answer <revision>" or "answer absent"
//	await key rev ms   prints "answer <value>", "answer absent" or "answer <error>"
//	cut                closes the links that the node has dialed, fails its dials, and prints "answer ok"
//	heal               ends a cut
//
// The last two need dials, which is nil without $SEEDS_ONLY.
func write(g *gossip.Gossip, dials *gate) error {
	in := bufio.NewScanner(os.Stdin)
	in.Buffer(nil, 2<<20) // a line holds a whole value, which may have 1 MiB
	withdrawals := map[string]func(){}
	for in.Scan() {
		var err error
		switch f := strings.Fields(in.Text()); {
		case len(f) == 3 && f[0] == "write":
			err = g.AddInfo(f[1], []byte(f[2]), time.Hour)
		case len(f) == 3 && f[0] == "set":
			err = g.AddInfo(f[1], []byte(f[2]), 0)
		case len(f) == 3 && f[0] == "import":
			err = any(g).(versioned).AddInfoAt(f[1], []byte(f[2]), time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC), 0)
		case len(f) == 3 && f[0] == "spoil":
			err = any(g).(versioned).AddInfoAt(f[1], []byte(f[2]), time.Now().AddDate(50, 0, 0), 0)
		case len(f) == 3 && f[0] == "repair":
			repair(g, f[1], f[2])
		case len(f) == 3 && f[0] == "announce":
			withdrawals[f[1]], err = any(g).(announcer).Announce(context.Background(), f[1], []byte(f[2]))
		case len(f) == 2 && f[0] == "withdraw":
			withdrawals[f[1]]()
		case len(f) == 1 && f[0] == "stats":
			s := g.Stats()
			fmt.Println("stats", s.InfosReceived, s.BytesReceived)
		case len(f) == 1 && f[0] == "violations":
			refused := g.Stats().Refused
			fmt.Println("answer", refused.Corrupt+refused.Misbehaved)
		case len(f) == 2 && f[0] == "revision":
			err = printRevision(g, f[1])
		case len(f) == 4 && f[0] == "await":
			var timeout time.Duration
			if timeout, err = time.ParseDuration(f[3] + "ms"); err == nil {
				await(g, f[1], f[2], timeout)
			}
		case len(f) == 2 && f[0] == "delete":
			//lint:ignore SA1019 Earlier releases have only this method.
			err = g.DeleteInfo(f[1])
		case len(f) == 2 && f[0] == "purge":
			err = any(g).(purger).DeleteInfoAt(f[1], time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC))
		case len(f) == 1 && f[0] == "cut" && dials != nil:
			dials.cut()
			fmt.Println("answer ok")
		case len(f) == 1 && f[0] == "heal" && dials != nil:
			dials.heal()
		default:
			err = fmt.Errorf("unknown command: %q", in.Text())
		}
		if err != nil {
			return err
		}
	}
	return in.Err()
}

// dirStore is a storage.Store that keeps each key in its own file in a directory.
type dirStore string

var _ storage.Store = dirStore("")

// Get returns the contents of the file for key.
func (f dirStore) Get(_ context.Context, key string) ([]byte, error) {
	b, err := os.ReadFile(filepath.Join(string(f), key))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("get %q: %w", key, storage.ErrNotFound)
	}
	return b, err
}

// Put atomically replaces the file for key.
func (f dirStore) Put(_ context.Context, key string, value []byte) error {
	name := filepath.Join(string(f), key)
	if err := os.WriteFile(name+".new", value, 0o600); err != nil {
		return err
	}
	return os.Rename(name+".new", name)
}

// Delete removes the file for key, if it exists.
func (f dirStore) Delete(_ context.Context, key string) error {
	if err := os.Remove(filepath.Join(string(f), key)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

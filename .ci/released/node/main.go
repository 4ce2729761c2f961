// Node runs one gossip node for the compatibility tests. It executes commands from standard input and prints every
// change that the node observes. .ci/released/run compiles it against the release and against the current tree.
//
//	node <id> <address> <store directory> <seed address>...
//
// If $TOMBSTONE_TTL is set, it overrides Timers.TombstoneTTL. If $DIAL_ONLY is set, so is Config.DialOnly. If $ZONES is
// set, Config.Zone depends on whether the ID is odd. $TOMBSTONES sets Limits.Tombstones.
// If $SEEDS_ONLY is set, the node dials only its seeds. $KEEP replaces Config.KeepInfos, with an empty list if its value is empty.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage/filestore"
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
	store, err := filestore.Open(args[2])
	if err != nil {
		return err
	}
	defer store.Close()
	t, err := grpctransport.Listen(args[1], nil)
	if err != nil {
		return err
	}
	cfg := gossip.Config{
		ClusterID: "released", NodeID: gossip.NodeID(id), Transport: t, Resolvers: seeds, Store: store,
		Name: "node " + args[0], KeepInfos: []string{"app:"}, DialOnly: os.Getenv("DIAL_ONLY") != "",
		Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)).With("id", id),
	}
	if text, ok := os.LookupEnv("KEEP"); ok {
		cfg.KeepInfos = strings.Fields(text)
	}
	if os.Getenv("ZONES") != "" {
		cfg.Zone = fmt.Sprint("zone-", id%2)
	}
	if text := os.Getenv("TOMBSTONE_TTL"); text != "" {
		if cfg.Timers.TombstoneTTL, err = time.ParseDuration(text); err != nil {
			return errors.Join(err, t.Close())
		}
	}
	if text := os.Getenv("TOMBSTONES"); text != "" {
		if cfg.Limits.Tombstones, err = strconv.Atoi(text); err != nil {
			return errors.Join(err, t.Close())
		}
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
	// Other nodes are killed, or end without saying so, as the release does. The last one cannot tell that from a partition, and
	// the scenarios check for themselves that nothing is lost.
	if stopErr := stop(); !errors.Is(stopErr, gossip.ErrTooFewPeers) {
		err = errors.Join(err, stopErr)
	}
	<-printed
	return err
}

// printRevision prints the revision of key, or "absent" if the node has neither an entry nor a tombstone.
func printRevision(g *gossip.Gossip, key string) error {
	revision, err := g.Revision(context.Background(), key)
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
	if err := g.WaitRevision(ctx, key, revision); err != nil {
		fmt.Println("answer", strings.ReplaceAll(errors.Unwrap(err).Error(), " ", "-"))
	} else if value, err := g.GetInfo(key); err != nil {
		fmt.Println("answer absent")
	} else {
		fmt.Println("answer", string(value))
	}
}

// repair calls Put with WriteOptions.Repair, and prints the result.
func repair(g *gossip.Gossip, key, value string) {
	if err := g.Put(context.Background(), key, []byte(value), &gossip.WriteOptions{Version: time.Now(), Repair: true}); err != nil {
		fmt.Println("answer", strings.ReplaceAll(err.Error(), " ", "-"))
	} else {
		fmt.Println("answer ok")
	}
}

// write executes the commands on the standard input, one per line:
//
//	write key value    with a TTL of an hour
//	set key value      without a TTL
//	import key value   without a TTL, as a version from 2020 that overrides an aged tombstone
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
	ctx := context.Background()
	past := &gossip.WriteOptions{Version: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC), NoWait: true}
	withdrawals := map[string]func(){}
	for in.Scan() {
		var err error
		switch f := strings.Fields(in.Text()); {
		case len(f) == 3 && f[0] == "write":
			err = g.AddInfo(f[1], []byte(f[2]), time.Hour)
		case len(f) == 3 && f[0] == "set":
			err = g.AddInfo(f[1], []byte(f[2]), 0)
		case len(f) == 3 && f[0] == "import":
			err = g.Put(ctx, f[1], []byte(f[2]), &gossip.WriteOptions{Version: past.Version, Repair: true})
		case len(f) == 3 && f[0] == "spoil":
			err = g.Put(ctx, f[1], []byte(f[2]), &gossip.WriteOptions{Version: time.Now().Add(20 * time.Hour), NoWait: true})
		case len(f) == 3 && f[0] == "repair":
			repair(g, f[1], f[2])
		case len(f) == 3 && f[0] == "announce":
			withdrawals[f[1]], err = g.Announce(ctx, f[1], []byte(f[2]))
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
			err = g.Delete(ctx, f[1], &gossip.WriteOptions{NoWait: true})
		case len(f) == 2 && f[0] == "purge":
			err = g.Delete(ctx, f[1], past)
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

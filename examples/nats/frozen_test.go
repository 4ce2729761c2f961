package main

import (
	"context"
	"encoding/json"
	"flag"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/storage"
)

var freezeFile = flag.String("freeze", "", "keep the hash that TestFreeze writes in this `file`")

const frozenHash = "grapevine:shop:node-1"

// A hashField is a field of a Redis hash. Neither its name nor its value need be text.
type hashField struct{ Name, Value []byte }

// TestFrozenHashes opens the hash that each release has written. The files in testdata/frozen must never change.
func TestFrozenHashes(t *testing.T) {
	needRedis(t)
	files, err := filepath.Glob("testdata/frozen/*.json")
	check(t, err)
	if len(files) == 0 {
		t.Fatal("no frozen hashes")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			check(t, err)
			var fields []hashField
			check(t, json.Unmarshal(text, &fields))
			client := startRedis(t, t.TempDir()).connect(t)
			for _, f := range fields {
				check(t, client.HSet(t.Context(), frozenHash, f.Name, f.Value).Err())
			}
			checkFrozen(t, NewStore(client, frozenHash))
		})
	}
}

// TestFreeze writes a hash with the current code. To freeze that of a new release, run it on the release's commit:
//
//	go test -run=TestFreeze -freeze=testdata/frozen/release-15.json
func TestFreeze(t *testing.T) {
	needRedis(t)
	client := startRedis(t, t.TempDir()).connect(t)
	store := NewStore(client, frozenHash)
	writeFrozen(t, store)
	if *freezeFile != "" {
		hash, err := client.HGetAll(t.Context(), frozenHash).Result()
		check(t, err)
		var fields []hashField
		for name, value := range hash {
			fields = append(fields, hashField{Name: []byte(name), Value: []byte(value)})
		}
		text, err := json.MarshalIndent(fields, "", "\t")
		check(t, err)
		check(t, os.WriteFile(*freezeFile, append(text, '\n'), 0o666))
	}
	checkFrozen(t, store)
}

// writeFrozen runs the program whose store is frozen.
func writeFrozen(t *testing.T, s storage.Store) {
	check(t, s.Put(t.Context(), ownKey, []byte(ownValue)))
	withNode(t, s, func(ctx context.Context, g *gossip.Gossip) {
		stored := &gossip.WriteOptions{Stored: true}
		check(t, g.Put(ctx, "app:kept", []byte("old"), stored))
		check(t, g.Put(ctx, "app:deleted", []byte("old"), stored))
		check(t, g.Put(ctx, "app:kept", []byte("new"), stored))
		check(t, g.Delete(ctx, "app:deleted", stored))
	})
}

// checkFrozen checks that s has what writeFrozen has stored, before and after a further write.
func checkFrozen(t *testing.T, s storage.Store) {
	want := map[string]string{"app:kept": "new"}
	for _, key := range []string{"app:first", "app:second"} {
		withNode(t, s, func(ctx context.Context, g *gossip.Gossip) {
			got := map[string]string{}
			for key, info := range g.Infos("app:") {
				got[key] = string(info.Value)
			}
			if !maps.Equal(got, want) {
				t.Errorf("the entries are %q, want %q", got, want)
			}
			if _, err := g.Revision(ctx, "app:deleted"); err != nil {
				t.Errorf("the tombstone is lost: %v", err)
			}
			want[key] = "later"
			check(t, g.Put(ctx, key, []byte("later"), &gossip.WriteOptions{Stored: true}))
		})
	}
	if got, err := s.Get(t.Context(), ownKey); string(got) != ownValue {
		t.Errorf("Get(%q) = %q, %v, want %q", ownKey, got, err, ownValue)
	}
}

// The application keeps this value in the store itself.
const ownKey, ownValue = "own/\x00\xff", "\x00\xff\r\n'\\"

// withNode runs a lone node on s while it calls f.
func withNode(t *testing.T, s storage.Store, f func(context.Context, *gossip.Gossip)) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	g, err := gossip.New(gossip.Config{
		ClusterID: "frozen", NodeID: 1, Store: s, KeepInfos: []string{"app:"},
		Transport: memnet.New(clock.System(), nil).Listen("frozen"),
	})
	check(t, err)
	stop := g.Start(ctx)
	defer func() { check(t, stop()) }()
	check(t, g.WaitReady(ctx))
	f(ctx, g)
}

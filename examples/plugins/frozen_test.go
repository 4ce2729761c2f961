//go:build unix

package main

import (
	"context"
	"flag"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/storage"
)

var freezeFile = flag.String("freeze", "", "keep the dump that TestFreeze writes in this `file`")

// TestFrozenTables opens the tables that each release has written. The files in testdata/frozen must never change.
func TestFrozenTables(t *testing.T) {
	files, err := filepath.Glob("testdata/frozen/*.sql")
	check(t, err)
	if len(files) == 0 {
		t.Fatal("no frozen tables")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			dump, err := os.ReadFile(file)
			check(t, err)
			addr := startServer(t, kindPostgres).addr
			execSQL(t, openPool(t, addr), string(dump)) // the dump changes the settings of its session, so it gets a pool of its own
			checkFrozen(t, openStore(t, addr, "shop/node-1"))
		})
	}
}

// TestFreeze writes the tables with the current code. To freeze those of a new release, run it on the release's commit:
//
//	go test -run=TestFreeze -freeze=testdata/frozen/release-15.sql
func TestFreeze(t *testing.T) {
	s := startServer(t, kindPostgres)
	store := openStore(t, s.addr, "shop/node-1")
	writeFrozen(t, store)
	check(t, openStore(t, s.addr, "shop/node-10").Put(t.Context(), "gossip.infos", []byte("belongs to another store")))
	if *freezeFile != "" {
		dump, err := exec.Command("pg_dump", "--column-inserts", "--no-owner", s.url()).Output()
		check(t, err)
		notSQL := regexp.MustCompile(`(?m)^(--.*|\\.*)?\n`) // comments, commands of psql, and empty lines
		check(t, os.WriteFile(*freezeFile, notSQL.ReplaceAll(dump, nil), 0o666))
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

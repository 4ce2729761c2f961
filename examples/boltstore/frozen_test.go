package boltstore

import (
	"cmp"
	"context"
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

var freezeFile = flag.String("freeze", "", "keep the database that TestFreeze writes in this new `file`")

// TestFrozenDatabases opens the databases that releases have written. Releases 3 to 12 have none, because their layout
// was that of releases 2 and 13. The files in testdata/frozen must never change.
func TestFrozenDatabases(t *testing.T) {
	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("testdata/frozen")))
	files, err := os.ReadDir(dir)
	check(t, err)
	for _, file := range files {
		t.Run(file.Name(), func(t *testing.T) {
			s, err := Open(filepath.Join(dir, file.Name()))
			check(t, err)
			defer s.Close()
			checkFrozen(t, s)
		})
	}
}

// TestFreeze writes a database with the current code. To freeze that of a new release, run it on the release's commit:
//
//	go test -run=TestFreeze -freeze=testdata/frozen/release-15.db
func TestFreeze(t *testing.T) {
	s, err := Open(cmp.Or(*freezeFile, filepath.Join(t.TempDir(), "current.db")))
	check(t, err)
	defer s.Close()
	writeFrozen(t, s)
	if *freezeFile == "" { // the check writes too
		checkFrozen(t, s)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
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

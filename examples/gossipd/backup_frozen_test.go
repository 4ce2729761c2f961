package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// A frozenEntry is an element of a file state.json in testdata/backups.
type frozenEntry struct {
	Key        string    `json:"key"`
	Value      []byte    `json:"value"`
	Written    time.Time `json:"written"`
	TTLSeconds int64     `json:"ttl_seconds"` // 0 if the entry never expires
}

func (e frozenEntry) ttl() time.Duration { return time.Duration(e.TTLSeconds) * time.Second }

func (e frozenEntry) hasExpired() bool { return e.ttl() > 0 && time.Since(e.Written) >= e.ttl() }

func describeEntry(value []byte, written time.Time, ttl time.Duration) string {
	return fmt.Sprintf("%q, written at %s, TTL %v", value, written.UTC().Format(time.RFC3339Nano), ttl)
}

// TestFrozenBackups imports the backup that each release has written into an empty node, which must then hold exactly
// the entries of that daemon that have not expired, with their timestamps and TTLs.
func TestFrozenBackups(t *testing.T) {
	dirs, err := filepath.Glob("testdata/backups/release*")
	if err != nil || len(dirs) == 0 {
		t.Fatalf("found no frozen backups: %v", err)
	}
	for _, dir := range dirs {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			text, err := os.ReadFile(filepath.Join(dir, "state.json"))
			if err != nil {
				t.Fatal(err)
			}
			var state []frozenEntry
			if err := json.Unmarshal(text, &state); err != nil {
				t.Fatal(err)
			}
			want := make(map[string]string)
			for _, e := range slices.DeleteFunc(state, frozenEntry.hasExpired) {
				want[e.Key] = describeEntry(e.Value, e.Written, e.ttl())
			}

			node, api := serveNode(t, gossip.Config{})
			if out, err := gossipd(t, api, "", "import", filepath.Join(dir, "backup.jsonl")); err != nil {
				t.Fatalf("gossipd import = %q, %v, want no error", out, err)
			}
			got := make(map[string]string)
			for key, info := range node.Infos("") {
				if key != gossip.MakeNodeIDKey(node.GetNodeID()) && key != gossip.KeyClusterID && key != gossip.KeySentinel {
					got[key] = describeEntry(info.Value, info.Stamp, info.TTL)
				}
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("after the import, the node holds\n%v, want\n%v", got, want)
			}
		})
	}
}

// TestFrozenMetadata starts a daemon on the metadata that each release has written to its store.
func TestFrozenMetadata(t *testing.T) {
	t.Parallel()
	paths, err := filepath.Glob("testdata/backups/release*/key-gossipd.meta")
	if err != nil || len(paths) == 0 {
		t.Fatalf("found no frozen metadata: %v", err)
	}
	for _, path := range paths {
		t.Run(filepath.Base(filepath.Dir(path)), func(t *testing.T) {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			store := t.TempDir()
			write(t, store, filepath.Base(path), string(text))
			p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0", "--store="+store, "--meta=configured")
			p.start()
			p.want("ready", "check", "--wait=30s")
			p.want("set by hand", "meta")
		})
	}
}

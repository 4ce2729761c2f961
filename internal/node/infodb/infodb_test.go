package infodb_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/storage"
)

const primaryKey, copyKey = "gossip.infos", "gossip.infos.copy"

var (
	owner = infodb.Owner{Node: 7, Name: "web-1", Cluster: "prod"}
	now   = core.Now{Mono: 1, Wall: 2 * core.FirstTime}
)

// load opens store as owner, and returns its values by key.
func load(t *testing.T, store storage.Store) (*infodb.DB, map[string]string) {
	t.Helper()
	db := infodb.New(store, owner, core.Timers{})
	if err := db.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	contents := db.Read(t.Context(), now)
	if len(contents.Damaged) > 0 {
		t.Fatal(contents.Damaged)
	}
	values := map[string]string{}
	for _, rec := range contents.Records {
		values[rec.Key()] = rec.Value()
	}
	return db, values
}

func write(t *testing.T, db *infodb.DB, key, value string, rewrite bool) {
	t.Helper()
	rec := core.NewRecord(wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: now.Wall}}.With(key, value))
	if err := db.Write(t.Context(), now, owner.Cluster, 0, []*core.Record{rec}, rewrite); err != nil {
		t.Fatal(err)
	}
}

func TestReadReturnsLastWriteOfEachKey(t *testing.T) {
	var store storage.Memory
	db, want := load(t, &store)
	for i := range 200 { // enough chunks for the tail to be merged several times
		key, value := fmt.Sprint("k", i%7), fmt.Sprint(i)
		write(t, db, key, value, false)
		want[key] = value
	}
	db, got := load(t, &store)
	if !maps.Equal(got, want) {
		t.Errorf("Read = %v, want %v", got, want)
	}
	write(t, db, "only", "v", true)
	if _, got := load(t, &store); !maps.Equal(got, map[string]string{"only": "v"}) {
		t.Errorf("Read after a rewrite = %v, want only the rewritten entry", got)
	}
}

// TestIndexFormat pins the JSON of the index, which is a stored format.
func TestIndexFormat(t *testing.T) {
	var store storage.Memory
	db, _ := load(t, &store)
	write(t, db, "k", "v", false)
	const want = `{"version":1,"node":7,"name":"web-1","cluster":"prod","first":1,"next":10}`
	if got, err := store.Get(t.Context(), "gossip.infos"); string(got) != want {
		t.Errorf("index = %s, %v, want %s", got, err, want)
	}
}

func TestOpenRefusesOtherOwner(t *testing.T) {
	var store storage.Memory
	db, _ := load(t, &store)
	write(t, db, "k", "v", false)
	err := infodb.New(&store, infodb.Owner{Node: 8}, core.Timers{}).Open(t.Context())
	if want := `it belongs to node 7 "web-1", but this is node 8.`; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("Open = %v, want it to say: %s", err, want)
	}
	for _, other := range []infodb.Owner{{Node: 8}, {Node: 7, Cluster: "staging"}} {
		if err := infodb.New(&store, other, core.Timers{}).Open(t.Context()); !errors.Is(err, infodb.ErrOtherStore) {
			t.Errorf("Open as %+v = %v, want ErrOtherStore", other, err)
		}
	}
}

package persisttest

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
)

// TestEntriesArePersistedOnce measures a node's writes to its Store. A burst must persist each entry once, and a
// later change must cost about one Put.
func TestEntriesArePersistedOnce(t *testing.T) {
	shortrun.Skip(t, "needs many writes")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var memory storage.Memory
		puts, size := 0, 0
		store := &gossipfake.Store{Base: &memory, PutFunc: func(ctx context.Context, key string, value []byte) error {
			puts++
			size += len(value)
			return memory.Put(ctx, key, value)
		}}
		g := start(t, nodetest.PersistentConfig(net, 1, store))
		nodetest.WaitCaughtUp(t, g)
		pass(time.Minute)
		puts, size = 0, 0
		const infos, length = 10_000, 256
		for i := range infos {
			mustAdd(t, g, fmt.Sprint("kept:", i), string(make([]byte, length)))
		}
		pass(time.Minute)
		if most := infos * (length + 100); size > most || puts > 6 {
			t.Errorf("a burst took %d calls of Put with %d bytes, want at most 6 with %d", puts, size, most)
		}
		puts = 0
		const seconds = 100
		for i := range seconds {
			mustAdd(t, g, "kept:0", fmt.Sprint(i))
			pass(2 * time.Second)
		}
		if puts > seconds*3/2 {
			t.Errorf("%d changes took %d calls of Put", seconds, puts)
		}
	})
}

// TestFrequentlyUpdatedEntryIsPersisted updates an entry faster than the Store responds. A crash must lose at most
// two seconds of updates.
func TestFrequentlyUpdatedEntryIsPersisted(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disk storage.Memory
		store := &gossipfake.Store{Base: &disk, PutFunc: func(ctx context.Context, key string, value []byte) error {
			time.Sleep(30 * time.Millisecond)
			return disk.Put(ctx, key, value)
		}}
		g, stop := startStop(t, nodetest.PersistentConfig(net, 1, store))
		nodetest.WaitCaughtUp(t, g)
		const changes, pause = 1000, 20 * time.Millisecond
		for i := range changes {
			mustAdd(t, g, "kept:k", strconv.Itoa(i))
			pass(pause)
		}
		crashed := copyOf(t, &disk)
		mustStop(t, stop)
		value, err := start(t, nodetest.PersistentConfig(net, 1, crashed)).GetInfo("kept:k")
		n, _ := strconv.Atoi(string(value))
		if lost := (changes - n) * int(pause); err != nil || lost > int(2*time.Second) {
			t.Errorf("after a crash, the entry is %q, %v: %v are lost", value, err, time.Duration(lost))
		}
	})
}

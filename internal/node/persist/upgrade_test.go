package persist_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// oldEntry returns a tombstone if value is empty. Entries with a higher version are later.
func oldEntry(key, value string, version int64, ttl time.Duration) wire.Body {
	body := wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: time.Now().Add(-time.Hour).UnixNano() + version}, TTL: int64(ttl)}
	if value == "" {
		body.State = wire.Tombstone
	}
	return body.With(key, value)
}

// oldStore returns a store of the first format, with a chunk for each element of chunks. seq is that of the first chunk.
func oldStore(seq uint64, chunks ...[]wire.Body) map[string][]byte {
	index := []byte(`{"version":1,"node":7,"cluster":"test","first":1,"next":22}`)
	values := map[string][]byte{"gossip.infos": index, "gossip.infos.copy": index}
	for i, bodies := range chunks {
		chunk := fmt.Appendf(nil, "grapevine infos 1 %d\n", time.Now().UnixNano())
		chunk = wire.AppendPing(chunk, wire.Ping{ID: seq, HopsBehind: uint64(uint32(wire.Hash(seq, 0, 0)))})
		for _, body := range bodies {
			chunk = wire.AppendInfo(chunk, &body, 1, 0, 1)
		}
		values[fmt.Sprint("gossip.infos.", i+1)] = chunk
		seq++
	}
	return values
}

// largeOldStore has count chunks of 100 entries with a TTL. Their values have the given size.
func largeOldStore(count, size int) map[string][]byte {
	chunks := make([][]wire.Body, count)
	for i := range 100 * count {
		chunks[i%count] = append(chunks[i%count], oldEntry(fmt.Sprint("k", i), strings.Repeat("v", size), 1, 100*time.Hour))
	}
	return oldStore(1, chunks...)
}

// A limitedDisk refuses a Put that would make its values larger than quota.
type limitedDisk struct {
	*disk
	quota int
}

func (d *disk) size() (size int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, value := range d.values {
		size += len(value)
	}
	return size
}

func (d *limitedDisk) Put(ctx context.Context, key string, value []byte) error {
	if d.size()+len(value) > d.quota {
		return errors.New("no space left")
	}
	return d.disk.Put(ctx, key, value)
}

// confirm makes a change, and fails the test unless that is stored within the limit.
func (h *host) confirm(t *testing.T, change string, limit time.Duration) {
	t.Helper()
	h.released = nil
	h.change(change)
	h.Entries.Await(1)
	for h.pass(0); len(h.released) == 0; h.pass(time.Second) {
		if limit -= time.Second; limit < 0 {
			t.Fatalf("the change is not stored: %v", h.Entries.Err())
		}
	}
}

// A step of the clock changes what has to be stored for each entry with a TTL. The store has no room for a second copy of those.
func TestClockStepRightAfterUpgrade(t *testing.T) {
	withHost(t, func(h *host) {
		h.values = largeOldStore(12, 10_300)
		h.cfg.Store = &limitedDisk{&h.disk, h.size() * 100 / 70}
		h.start()
		h.setClock(5 * time.Second)
		h.pass(time.Second)
		h.confirm(t, "knew=1", time.Second)
		h.pass(5 * time.Minute)
		h.confirm(t, "knew=2", time.Second)
		if h.clone().values["gossip.infos.1"] != nil {
			t.Error("the entries have not been stored again")
		}
		h.stop()
	})
}

// The store has no checksums of its own.
func TestOldChunkIsDamagedWhileRunning(t *testing.T) {
	for _, size := range []int{10, 5000} {
		withHost(t, func(h *host) {
			h.values = largeOldStore(3, size)
			h.start()
			h.values["gossip.infos.2"] = h.values["gossip.infos.2"][:50]
			h.pass(6 * time.Second) // the first inspection finds it
			h.confirm(t, "knew=1", 10*time.Second)
			if _, recs := h.open(h.clone()); len(recs) != 301 {
				t.Errorf("with values of %d bytes, a start finds %d entries, want 301", size, len(recs))
			}
			h.stop()
		})
	}
}

// An earlier release has merged its tail into chunk 1, and appended a deletion as chunk 2. The replica has missed both.
func TestDeletionIsRepeatedAfterFailoverToOldChunks(t *testing.T) {
	withHost(t, func(h *host) {
		a, b := oldEntry("k1", "v", 1, 0), oldEntry("k2", "v", 1, 0)
		h.values = oldStore(7, []wire.Body{a, b}, []wire.Body{oldEntry("k1", "", 2, 0)})
		h.start()
		h.values = oldStore(1, []wire.Body{a}, []wire.Body{b})
		h.Entries.Doubt() // as for a deletion that changes nothing
		h.Entries.Await(1)
		h.pass(4 * time.Second)
		h.want("released", h.released, []int{1})
		h.wantStored("k1 deleted, k2=v")
	})
}

// The repair of a damaged chunk also stores each entry whose TTL the step has changed.
func TestClockStepAndRepairRightAfterUpgrade(t *testing.T) {
	withHost(t, func(h *host) {
		h.values = largeOldStore(12, 10_300)
		h.values["gossip.infos.13"] = []byte("x")
		h.cfg.Store = &limitedDisk{&h.disk, h.size() * 100 / 70}
		h.start()
		h.setClock(5 * time.Second)
		h.pass(time.Second)
		h.confirm(t, "knew=1", 2*time.Minute)
		h.stop()
	})
}

package gossiptest

// This file has the server side of a Database: its rows, its capacity and its standby.

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/storage"
)

// A Database is a simulated database server that several processes use as their [storage.Store], as the old and the new pod of
// a rolling update do. Each process gets a connection of its own from [Database.Connect], whose calls take time and can be made to
// fail. The database itself can be full, fail over to a standby that lags, and be restored from a copy.
//
//	db := new(gossiptest.Database)
//	c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) *Orders { return NewOrders(h, db.Connect(h, nil)) })
//
// The zero value is an empty database. Under [Run], create it in the function of the run, so that each run has its own. It also
// works without a [Sim], usually in a testing/synctest bubble. Its methods are safe for concurrent use, and take no virtual time.
// A Database must not be copied after first use.
type Database struct {
	// Latency is the mean duration of a call. The call takes effect at a random instant within its duration. Zero means 1ms, and a
	// negative value means that calls take no time. A connection keeps the value that Latency had when it was made.
	Latency time.Duration

	// MaxLag is the largest lag that [Database.FailOver] accepts. The database keeps replaced values for that long. Zero means
	// that it has no standby. MaxLag must not change after the first call of a connection.
	MaxLag time.Duration

	mu          sync.Mutex // guards the following fields
	rows        map[string]string
	keys        []string // the keys of rows, sorted
	capacity    int
	journal     []undoRecord // the writes of the last MaxLag, oldest first
	stats       DatabaseStats
	connections uint64 // the number of calls of Connect without a host
}

// DatabaseStats describes the contents of a [Database], and counts the calls that it has executed. A call that fails before it
// reaches the database is not counted.
type DatabaseStats struct {
	Keys  int // the number of keys now
	Bytes int // the total size of the values now, which is what [Database.SetCapacity] limits

	Gets, Puts, Deletes, Lists int // the number of calls of each method

	BytesRead    int64 // the total size of the values that Get has found, and of the keys that List has found
	BytesWritten int64 // the total size of the values of Put, including those that did not fit
}

// An undoRecord holds what a write has replaced.
type undoRecord struct {
	at         time.Time
	key, value string
	existed    bool
}

var errDatabaseFull = errors.New("the simulated database is full")

// Stats returns the size of the database and its counters.
func (d *Database) Stats() DatabaseStats {
	d.mu.Lock()
	defer d.mu.Unlock()
	stats := d.stats
	stats.Keys = len(d.keys)
	return stats
}

// SetCapacity limits the total size of the values to the given number of bytes. A Put then fails if it would make the database grow
// beyond the limit. Zero removes the limit. SetCapacity panics if bytes is negative.
func (d *Database) SetCapacity(bytes int) {
	if bytes < 0 {
		panic(fmt.Sprintf("gossiptest: Database.SetCapacity with %d bytes; pass 0 for no limit", bytes))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.capacity = bytes
}

// Dump returns all keys and their values at this instant. The caller owns the map, which is never nil.
func (d *Database) Dump() map[string]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	rows := make(map[string]string, len(d.rows))
	maps.Copy(rows, d.rows)
	return rows
}

// Restore replaces the contents of the database and of its standby with a copy of rows, whatever the capacity. Nil empties the
// database. Together with [Database.Dump], it restores a backup, copies one database into another, or damages a value.
func (d *Database) Restore(rows map[string]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rows = maps.Clone(rows)
	d.keys = slices.Sorted(maps.Keys(rows))
	d.journal = nil
	d.stats.Bytes = 0
	for _, value := range rows {
		d.stats.Bytes += len(value)
	}
}

// FailOver switches to a standby that is the given time behind: it undoes every write that has taken effect within that time,
// although the write has succeeded. That breaks the contract of [storage.Store], as asynchronous replication does. The connections
// keep working. FailOver panics if lag is negative or exceeds [Database.MaxLag].
func (d *Database) FailOver(lag time.Duration) {
	if lag < 0 || lag > d.MaxLag {
		panic(fmt.Sprintf("gossiptest: Database.FailOver with a lag of %v, want 0 to Database.MaxLag, which is %v", lag, d.MaxLag))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	kept := d.journalUntil(seeded.Now().Add(-lag))
	for _, u := range slices.Backward(d.journal[kept:]) {
		d.set(u.key, u.value, u.existed)
	}
	d.journal = slices.Delete(d.journal, kept, len(d.journal))
}

// journalUntil returns the number of writes in the journal that were made at or before t. d.mu must be held.
func (d *Database) journalUntil(t time.Time) int {
	if i := slices.IndexFunc(d.journal, func(u undoRecord) bool { return u.at.After(t) }); i >= 0 {
		return i
	}
	return len(d.journal)
}

// A storeResponse is the result of a call that the database has executed.
type storeResponse struct {
	value string   // for a Get
	keys  []string // for a List
	err   error
}

// execute performs a call immediately.
func (d *Database) execute(c StoreCall) storeResponse {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch c.Method {
	case "Get":
		d.stats.Gets++
		value, ok := d.rows[c.Key]
		if !ok {
			return storeResponse{err: storage.ErrNotFound}
		}
		d.stats.BytesRead += int64(len(value))
		return storeResponse{value: value}
	case "List":
		d.stats.Lists++
		first, _ := slices.BinarySearch(d.keys, c.Key)
		end := first
		for ; end < len(d.keys) && strings.HasPrefix(d.keys[end], c.Key); end++ {
			d.stats.BytesRead += int64(len(d.keys[end]))
		}
		return storeResponse{keys: slices.Clone(d.keys[first:end])}
	case "Put":
		d.stats.Puts++
		d.stats.BytesWritten += int64(len(c.Value))
		if growth := len(c.Value) - len(d.rows[c.Key]); d.capacity > 0 && growth > 0 && d.stats.Bytes+growth > d.capacity {
			return storeResponse{err: errDatabaseFull}
		}
		d.record(c.Key)
		d.set(c.Key, c.Value, true)
	case "Delete":
		d.stats.Deletes++
		d.record(c.Key)
		d.set(c.Key, "", false)
	}
	return storeResponse{}
}

// record adds the current value of key to the journal, and drops the records that no failover can need. d.mu must be held.
func (d *Database) record(key string) {
	if d.MaxLag <= 0 {
		return
	}
	now := seeded.Now()
	expired := d.journalUntil(now.Add(-d.MaxLag))
	clear(d.journal[:expired])
	value, existed := d.rows[key]
	d.journal = append(d.journal[expired:], undoRecord{at: now, key: key, value: value, existed: existed})
}

// set gives key a value, or deletes key if exists is false. The value must then be empty. d.mu must be held.
func (d *Database) set(key, value string, exists bool) {
	if d.rows == nil {
		d.rows = make(map[string]string)
	}
	d.stats.Bytes += len(value) - len(d.rows[key])
	switch i, existed := slices.BinarySearch(d.keys, key); {
	case exists && !existed:
		d.keys = slices.Insert(d.keys, i, key)
	case existed && !exists:
		d.keys = slices.Delete(d.keys, i, i+1)
	}
	if exists {
		d.rows[key] = value
	} else {
		delete(d.rows, key)
	}
}

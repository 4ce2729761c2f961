package persisttest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// This file has the node and the store for the tests of error states.

// A patient is a lone node whose store a test disturbs.
type patient struct {
	t     *testing.T
	net   *gossiptest.Network
	store *troubledStore
	want  map[string]string // the entries that the node has been given

	settings
	runs int

	g     *gossip.Gossip
	stop  func() error
	log   *nodetest.Log // of the current run
	clock *nodetest.WallClock
}

// settings describe a patient.
type settings struct {
	size         int // of each entry, in bytes
	keepsID      bool
	tombstoneTTL time.Duration
	tombstones   int // Limits.Tombstones
}

// unmergeable is the size of a value whose segment is too large to be merged with another of that size.
const unmergeable = 270 << 10

// newPatient returns a node that has stored 20 entries, each in a segment of its own.
func newPatient(t *testing.T, net *gossiptest.Network, s settings) *patient {
	p := &patient{t: t, net: net, store: &troubledStore{journalStore: newJournalStore()}, settings: s}
	p.start()
	p.want = fill(t, p.g, history{key: distinctKeys, size: sizeOf(s.size)}, 20)
	return p
}

func (p *patient) start() {
	p.runs++
	cfg := aloneConfig(fmt.Sprint("run", p.runs), true, p.store)
	if !p.keepsID {
		cfg = nodetest.PersistentConfig(p.net, 1, p.store)
	}
	cfg = withSlowTimers(cfg)
	cfg.Timers.TombstoneTTL, cfg.Limits.Tombstones = p.tombstoneTTL, p.tombstones
	p.clock = nodetest.NewWallClock(0)
	cfg.Clock = p.clock
	p.log = nodetest.RecordLog(&cfg)
	p.g, p.stop = startStop(p.t, cfg)
}

// restart stops the node, calls whileDown, and starts the node again.
func (p *patient) restart(whileDown func()) {
	mustStop(p.t, p.stop)
	whileDown()
	pass(time.Second)
	p.start()
}

// startOther starts a second process of the node, which stores two entries. The faults of p.store do not affect it.
func (p *patient) startOther() (other *gossip.Gossip, stop func() error) {
	other, stop = startStop(p.t, nodetest.PersistentConfig(gossiptest.NewNetwork(nil, nil), 1, p.store.journalStore))
	p.write(other, "kept:first")
	p.write(other, "kept:second")
	return other, stop
}

// queue writes an entry, without waiting for the store.
func (p *patient) queue(key string) {
	p.want[key] = "v"
	mustAdd(p.t, p.g, key, "v")
}

// write makes g store an entry.
func (p *patient) write(g *gossip.Gossip, key string) {
	p.t.Helper()
	p.want[key] = "v"
	nodetest.Must(p.t, putStored(g, key, "v"))
}

// wantError checks that, after the given time, the store has an error that contains text.
func (p *patient) wantError(after time.Duration, text string) {
	p.t.Helper()
	pass(after)
	if err := p.g.Status().StoreError; err == nil || !strings.Contains(err.Error(), text) {
		p.t.Errorf("StoreError after %v = %v, want an error with %q", after, err, text)
	}
}

// wantAll checks that the node shows exactly the entries that it has been given, and that a start would find the same.
func (p *patient) wantAll() {
	p.t.Helper()
	shown := make(map[string]string)
	for key, info := range p.g.Infos("kept:") {
		shown[key] = string(info.Value)
	}
	if stored := p.store.afterCrash(); !maps.Equal(shown, p.want) || !maps.Equal(stored, p.want) {
		p.t.Errorf("the node shows %d entries, and the store holds %d and lacks %v; want the %d that were written",
			len(shown), len(stored), p.store.missing(p.want), len(p.want))
	}
}

// A troubledStore adds a capacity and faults to a journalStore.
type troubledStore struct {
	*journalStore
	capacity atomic.Int64 // in bytes, or 0 for none

	faultMu sync.Mutex // guards fault
	fault   faultFunc
}

// A faultFunc returns the error with which a call fails, or nil.
type faultFunc func(method, key string) error

// refusingAll returns a fault of the given method for all keys with the given prefix.
func refusingAll(method, prefix string) faultFunc {
	return func(m, key string) error {
		if m == method && strings.HasPrefix(key, prefix) {
			return errRefused
		}
		return nil
	}
}

// denying returns the fault of a store that takes rejected credentials for a missing key, in each call for which isDenied is true.
func denying(isDenied func() bool) faultFunc {
	return func(method, _ string) error {
		switch {
		case !isDenied():
			return nil
		case method == "Get" || method == "List":
			return storage.ErrNotFound
		}
		return errRefused
	}
}

func (s *troubledStore) setFault(f faultFunc) {
	s.faultMu.Lock()
	defer s.faultMu.Unlock()
	s.fault = f
}

// setFullness sets the capacity such that the given percentage of it is in use.
func (s *troubledStore) setFullness(percent int64) {
	s.capacity.Store(s.usedWithout("") * 100 / percent)
}

// usedWithout returns the size in bytes of all values other than that of the given key.
func (s *troubledStore) usedWithout(key string) (n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, value := range s.values {
		n += int64(len(value))
	}
	return n - int64(len(s.values[key]))
}

func (s *troubledStore) errorOf(method, key string) error {
	s.faultMu.Lock()
	fault := s.fault
	s.faultMu.Unlock()
	if fault == nil {
		return nil
	}
	return fault(method, key)
}

func (s *troubledStore) Get(ctx context.Context, key string) ([]byte, error) {
	if err := s.errorOf("Get", key); err != nil {
		return nil, err
	}
	return s.journalStore.Get(ctx, key)
}

// List returns no keys if its fault is storage.ErrNotFound.
func (s *troubledStore) List(ctx context.Context, prefix string) ([]string, error) {
	if err := s.errorOf("List", prefix); errors.Is(err, storage.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return s.journalStore.List(ctx, prefix)
}

func (s *troubledStore) Put(ctx context.Context, key string, value []byte) error {
	if err := s.errorOf("Put", key); err != nil {
		return err
	}
	if capacity := s.capacity.Load(); capacity > 0 && s.usedWithout(key)+int64(len(value)) > capacity {
		return errors.New("no space left")
	}
	return s.journalStore.Put(ctx, key, value)
}

func (s *troubledStore) Delete(ctx context.Context, key string) error {
	if err := s.errorOf("Delete", key); err != nil {
		return err
	}
	return s.journalStore.Delete(ctx, key)
}

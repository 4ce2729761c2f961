package persisttest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/localstore"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// A volume is a store with a capacity and a speed, which measures its use.
type volume struct {
	storage.Memory

	mu    sync.Mutex // guards the fields below
	sizes map[string]int
	volumeState
}

// Sizes are in bytes.
type volumeState struct {
	capacity                     int // 0 means no limit
	putTime, getTime, deleteTime time.Duration

	size, peak, written int
}

// A localVolume stands for a directory: the node waits for no replica of it.
type localVolume struct {
	_ localstore.Mark
	*volume
}

func (v *volume) local() storage.Store { return &localVolume{volume: v} }

func (v *volume) state() volumeState {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.volumeState
}

// set changes the settings of v, and begins a new measurement.
func (v *volume) set(s volumeState) {
	v.mu.Lock()
	defer v.mu.Unlock()
	s.size, s.peak = v.size, v.size
	v.volumeState = s
}

func delay(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

func (v *volume) Get(ctx context.Context, key string) ([]byte, error) {
	delay(ctx, v.state().getTime)
	return v.Memory.Get(ctx, key)
}

func (v *volume) Put(ctx context.Context, key string, value []byte) error {
	delay(ctx, v.state().putTime)
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.capacity > 0 && v.size+len(value) > v.capacity {
		return errors.New("no space left on device")
	}
	if err := v.Memory.Put(ctx, key, value); err != nil {
		return err
	}
	if v.sizes == nil {
		v.sizes = make(map[string]int)
	}
	v.size, v.sizes[key] = v.size+len(value)-v.sizes[key], len(value)
	v.peak, v.written = max(v.peak, v.size), v.written+len(value)
	return nil
}

func (v *volume) Delete(ctx context.Context, key string) error {
	delay(ctx, v.state().deleteTime)
	v.mu.Lock()
	defer v.mu.Unlock()
	if err := v.Memory.Delete(ctx, key); err != nil {
		return err
	}
	v.size -= v.sizes[key]
	delete(v.sizes, key)
	return nil
}

// afterCrash returns a node that has started on what v holds now.
func (v *volume) afterCrash(t *testing.T) *gossip.Gossip {
	t.Helper()
	v.mu.Lock()
	left := copyOf(t, &v.Memory)
	v.mu.Unlock()
	return start(t, nodetest.PersistentConfig(gossiptest.NewNetwork(nil, nil), 1, left))
}

func numberedKey(i int) string { return fmt.Sprintf("kept:%015d", i) }

// putSized writes a value of the given size, which differs from that of any earlier moment.
func putSized(t *testing.T, g *gossip.Gossip, key string, size int, opts *gossip.WriteOptions) {
	t.Helper()
	value := make([]byte, size)
	copy(value, fmt.Sprint(time.Now().UnixNano()))
	nodetest.Must(t, g.Put(t.Context(), key, value, opts))
}

// startFilled starts a node, stores count entries of the given size, and lets the store settle.
func startFilled(t *testing.T, cfg gossip.Config, count, size int) (g *gossip.Gossip, stop func() error) {
	t.Helper()
	g, stop = startStop(t, cfg)
	nodetest.WaitCaughtUp(t, g)
	for i := range count {
		putSized(t, g, numberedKey(i), size, nil)
	}
	nodetest.Must(t, g.WaitStored(t.Context()))
	pass(cleanupTime)
	return g, stop
}

// keepWriting calls write at the given interval, until the result is called.
func keepWriting(interval time.Duration, write func(i int)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			write(i)
			delay(ctx, interval)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// timeStored returns how long a small write with the option Stored takes.
func timeStored(t *testing.T, g *gossip.Gossip) time.Duration {
	t.Helper()
	began := time.Now()
	putSized(t, g, "kept:flag", 20, &gossip.WriteOptions{Stored: true})
	return time.Since(began)
}

//go:build !windows

package filestore_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// TestNodeLosesPower cuts the power of a node, which deletes each segment as soon as it has replaced it. The power fails at a random sync,
// and each change of the directory since its last sync may or may not survive. In some runs, syncs also fail.
//
// Every start must show each confirmed write or a later one. GRAPEVINE_POWER_LOSSES=count,seed selects the histories.
func TestNodeLosesPower(t *testing.T) {
	count, first := uint64(3), uint64(0)
	if testing.Short() {
		count = 1
	}
	if text := os.Getenv("GRAPEVINE_POWER_LOSSES"); text != "" {
		if _, err := fmt.Sscanf(text, "%d,%d", &count, &first); err != nil {
			t.Fatalf("GRAPEVINE_POWER_LOSSES=%s: %v", text, err)
		}
	}
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := &outages{r: rand.New(rand.NewPCG(seed, 0)), allowed: make(map[string][]string)}
				var files map[string][]byte
				for range 8 {
					files = o.runUntilOutage(t, files)
				}
				o.runUntilOutage(t, files)
			})
		})
	}
}

// outages is a history of runs of one node.
type outages struct {
	r       *rand.Rand
	writes  int
	allowed map[string][]string // the labels of the last confirmed write of each key, and of the later ones; "" stands for a deletion
}

// runUntilOutage starts a node on the given files, checks its entries, and writes until the power fails. It returns the surviving files.
func (o *outages) runUntilOutage(t *testing.T, files map[string][]byte) map[string][]byte {
	dir := t.TempDir()
	defer os.RemoveAll(dir)
	for name, data := range files {
		nodetest.Must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	p := &power{disk: newDisk(t, dir), r: rand.New(rand.NewPCG(o.r.Uint64(), 0))}
	store, err := filestore.OpenSync(dir, p.sync)
	nodetest.Must(t, err)
	defer store.Close()
	g, stop := nodetest.StartStop(t, nodetest.PersistentConfig(gossiptest.NewNetwork(nil, nil), 1, store))
	defer stop() // it fails, because the power is off
	nodetest.WaitCaughtUp(t, g)
	for key, labels := range o.allowed {
		value, _ := g.GetInfo(key)
		label := strings.TrimSpace(string(value))
		if !slices.Contains(labels, label) {
			t.Fatalf("%s has write %q, want one of %q", key, label, labels)
		}
		o.allowed[key] = []string{label}
	}
	if n := g.Stats().StoreErrors; n > 0 {
		t.Fatalf("the start has had %d store errors", n)
	}

	p.arm(1+o.r.IntN(150), []int{0, 0, 10}[o.r.IntN(3)])
	for p.survivors() == nil {
		for range 1 + o.r.IntN(3) {
			o.write(t, g)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		if g.WaitStored(ctx) == nil && p.survivors() == nil {
			for key, labels := range o.allowed {
				o.allowed[key] = labels[len(labels)-1:]
			}
		}
		cancel()
		time.Sleep(time.Duration(o.r.IntN(2)) * time.Second)
	}
	return p.survivors()
}

// write changes a random key. The values are large enough for a rewrite to take several steps.
func (o *outages) write(t *testing.T, g *gossip.Gossip) {
	o.writes++
	key, label := fmt.Sprint("kept:", o.r.IntN(16)), strconv.Itoa(o.writes)
	if o.r.IntN(8) == 0 {
		label = ""
		nodetest.MustDelete(t, g, key)
	} else {
		nodetest.MustAdd(t, g, key, label+strings.Repeat(" ", []int{10, 50_000, 400_000}[o.r.IntN(3)]))
	}
	if o.allowed[key] == nil {
		o.allowed[key] = []string{""}
	}
	o.allowed[key] = append(o.allowed[key], label)
}

// power is the supply of a disk.
type power struct {
	disk *disk

	mu        sync.Mutex // guards the fields below
	r         *rand.Rand
	syncsLeft int               // until the power fails, or 0 if it never does
	failures  int               // the share of the syncs that fail, in percent
	files     map[string][]byte // nil until the power has failed
}

func (p *power) arm(syncs, failures int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.syncsLeft, p.failures = syncs, failures
}

func (p *power) survivors() map[string][]byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.files
}

// sync replaces (*os.File).Sync.
func (p *power) sync(f *os.File) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.files != nil {
		return syscall.EIO
	}
	if p.syncsLeft--; p.syncsLeft != 0 {
		if p.r.IntN(100) < p.failures {
			return syscall.EIO
		}
		return p.disk.sync(f)
	}
	current, err := p.disk.files()
	if err != nil {
		return err
	}
	p.files = maps.Clone(p.disk.least)
	for _, name := range slices.Sorted(maps.Keys(p.disk.least)) {
		if _, exists := current[name]; !exists && p.r.IntN(2) == 0 {
			delete(p.files, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(current)) {
		if p.r.IntN(2) == 0 {
			p.files[name] = current[name]
		}
	}
	return syscall.EIO
}

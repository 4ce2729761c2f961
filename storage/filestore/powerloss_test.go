//go:build seeded

package filestore_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// A machine is a simulated host with a directory for a Store.
type machine struct{ dir string }

func (m *machine) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// TestPowerLoss cuts the power at random moments of Open, Put and Delete. Afterward, each key must have its last
// acknowledged value or the value of the interrupted call. It needs the runtime overlay of gossiptest/locks -seeded.
func TestPowerLoss(t *testing.T) {
	gossiptest.RequireOverlay(t)
	t.Run("default", func(t *testing.T) { testPowerLoss(t, nil) })
	t.Run("Journaling", func(t *testing.T) { testPowerLoss(t, &gossiptest.MachineModel{}) })
	t.Run("StrictPOSIX", func(t *testing.T) { testPowerLoss(t, &gossiptest.MachineModel{FileSystem: gossiptest.StrictPOSIX}) })
}

func testPowerLoss(t *testing.T, m *gossiptest.MachineModel) {
	for _, creator := range []string{"Open", "caller"} { // of the directory
		t.Run(creator, func(t *testing.T) {
			gossiptest.RunSeeds(t, 200, func(s *gossiptest.Sim) {
				if m != nil {
					s.Machines(*m)
				}
				c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) *machine {
					return &machine{dir: filepath.Join(h.Dir(), "store")}
				})
				allowed := map[string][]string{"a": {""}, "b": {""}, "c": {""}} // "" means deleted
				for range 5 {
					if creator == "caller" {
						if err := os.MkdirAll(c.App(0).dir, 0o700); err != nil {
							s.Fatal(err)
						}
					}
					s.At(s.Now()+time.Duration(s.Rand().Int64N(int64(40*time.Millisecond))), func() { c.PowerOff(0) })
					c.Ask(0, func(*machine) (any, error) { useUntilCrash(s, c, allowed); return nil, nil })
					c.Start(0)
				}
			})
		})
	}
}

// useUntilCrash checks the store against the allowed values of each key, and then changes both until the host
// crashes.
func useUntilCrash(s *gossiptest.Sim, c *gossiptest.Cluster[*machine], allowed map[string][]string) {
	store, err := filestore.Open(c.App(0).dir)
	if err != nil {
		s.Fatal(err)
	}
	defer store.Close()
	keys := []string{"a", "b", "c"}
	for _, key := range keys {
		value, err := store.Get(s.Context(), key)
		if err != nil && !errors.Is(err, storage.ErrNotFound) || !slices.Contains(allowed[key], string(value)) {
			s.Fatalf("Get(%q) = %.20q, %v, want one of %.20q", key, value, err, allowed[key])
		}
		allowed[key] = []string{string(value)}
	}
	for c.Up(0) {
		key, value := keys[s.Rand().IntN(len(keys))], ""
		if s.Rand().IntN(3) > 0 {
			value = strings.Repeat(fmt.Sprint(s.Now()), 1+s.Rand().IntN(200))
		}
		allowed[key] = append(allowed[key], value)
		if value == "" {
			err = store.Delete(s.Context(), key)
		} else {
			err = store.Put(s.Context(), key, []byte(value))
		}
		if err != nil {
			s.Fatal(err)
		}
		if c.Up(0) {
			allowed[key] = []string{value}
		}
	}
}

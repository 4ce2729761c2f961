//go:build seeded

package plantedtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// A cabinet keeps one file for each key in the directory of its host.
type cabinet struct {
	dir     string
	omitted string // the planted bug: "file" or "directory" names the sync that put omits
}

func (c *cabinet) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func (c *cabinet) put(key string) error {
	temp := filepath.Join(c.dir, "new")
	return errors.Join(os.WriteFile(temp, []byte("paid"), 0o600), c.sync("file", temp),
		os.Rename(temp, filepath.Join(c.dir, key)), c.sync("directory", c.dir))
}

func (c *cabinet) sync(kind, path string) error {
	if kind == c.omitted {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func TestMissingFsync(t *testing.T) {
	gossiptest.RequireOverlay(t)
	t.Run("default", func(t *testing.T) { testMissingFsync(t, nil) })
	t.Run("Journaling", func(t *testing.T) { testMissingFsync(t, &gossiptest.MachineModel{}) })
	t.Run("StrictPOSIX", func(t *testing.T) { testMissingFsync(t, &gossiptest.MachineModel{FileSystem: gossiptest.StrictPOSIX}) })
}

func testMissingFsync(t *testing.T, m *gossiptest.MachineModel) {
	for _, kind := range []string{"file", "directory"} {
		t.Run(kind, func(t *testing.T) {
			checkPlanted(t, "acknowledged and then lost", func(s *gossiptest.Sim, planted bool) {
				if m != nil {
					s.Machines(*m)
				}
				c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *cabinet {
					if planted {
						return &cabinet{h.Dir(), kind}
					}
					return &cabinet{dir: h.Dir()}
				})
				s.Chaos(recommended())
				var acknowledged []int
				for i := range 10 {
					if _, err := c.Ask(i%3, func(c *cabinet) (any, error) { return nil, c.put(fmt.Sprint(i)) }); err == nil {
						acknowledged = append(acknowledged, i)
					}
					s.RunFor(2 * time.Second)
				}
				s.Quiet()
				s.RunFor(time.Second)
				for _, i := range acknowledged {
					if v, _ := os.ReadFile(filepath.Join(c.App(i%3).dir, fmt.Sprint(i))); string(v) != "paid" {
						s.Fatalf("write %d was acknowledged and then lost", i)
					}
				}
			})
		})
	}
}

package gossiptest

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// TestDir checks that a host's directory keeps what was written before a crash or a stop but not what was written
// after a crash, that fault.Wipe empties it, and that it is deleted after the run.
func TestDir(t *testing.T) {
	var found, paths []string
	attempts(t, 1, func(s *Sim) {
		c := NewCluster(s, 2, func(h *Host) appFunc {
			return func(ctx context.Context) error {
				path := filepath.Join(h.Dir(), "sub", "file")
				old, _ := os.ReadFile(path)
				if h.Index() == 0 {
					found, paths = append(found, string(old)), append(paths, path)
				}
				write := func(text string) {
					if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
						s.Error(err)
					}
					if err := os.WriteFile(path, append(old, text...), 0o666); err != nil {
						s.Error(err)
					}
				}
				write("run ")
				<-ctx.Done()
				write("stop ")
				return nil
			}
		})
		c.Crash(0)
		c.Start(0)
		if err := c.Stop(0); err != nil {
			s.Error(err)
		}
		c.Start(0)
		s.Faults(fault.Fault{Kind: fault.Wipe, At: time.Second, For: time.Second, Nodes: []int{0}})
		s.RunFor(3 * time.Second)
	})
	if want := []string{"", "run ", "run stop ", ""}; !slices.Equal(found, want) {
		t.Errorf("the runs find %q, want %q", found, want)
	}
	for _, path := range paths {
		if _, err := os.Stat(filepath.Dir(path)); !os.IsNotExist(err) {
			t.Errorf("%s is left after the run: %v", path, err)
		}
	}
}

package seeded_test

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest"
)

type idle struct{}

func (idle) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// TestWaysToSync checks which writes always survive a crash.
func TestWaysToSync(t *testing.T) {
	gossiptest.RequireOverlay(t)
	nothing := func(*os.File) error { return nil }
	for _, test := range []struct {
		name    string
		flag    int
		sync    func(*os.File) error
		durable bool
	}{
		{"no sync", 0, nothing, false},
		{"File.Sync", 0, (*os.File).Sync, true},
		{"fdatasync", 0, func(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }, true},
		{"O_SYNC", os.O_SYNC, nothing, true},
	} {
		durable := true
		gossiptest.Run(t, func(s *gossiptest.Sim) {
			check := func(err error) {
				if err != nil {
					s.Fatal(err)
				}
			}
			c := gossiptest.NewCluster(s, 1, func(*gossiptest.Host) idle { return idle{} })
			dir, err := os.Open(c.Host(0).Dir())
			check(err)
			defer dir.Close()
			f, err := os.OpenFile(filepath.Join(dir.Name(), "log"), os.O_CREATE|os.O_WRONLY|test.flag, 0o600)
			check(err)
			defer f.Close()
			check(dir.Sync())
			_, err = f.WriteString("paid")
			check(err)
			check(test.sync(f))
			c.Crash(0)
			c.Start(0)
			data, err := os.ReadFile(filepath.Join(c.Host(0).Dir(), "log"))
			check(err)
			durable = durable && string(data) == "paid"
		})
		if durable != test.durable {
			t.Errorf("%s: the write is durable: %v, want %v", test.name, durable, test.durable)
		}
	}
}

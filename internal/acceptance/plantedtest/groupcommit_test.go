//go:build seeded

package plantedtest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// A groupLog appends records to a file. Concurrent callers share a sync.
type groupLog struct {
	file    *os.File
	planted bool // a sync is taken to cover the records that were written while it ran

	mu      sync.Mutex
	written int

	syncing sync.Mutex
	synced  int
}

func (l *groupLog) Run(ctx context.Context) error {
	<-ctx.Done()
	return l.file.Close()
}

func (l *groupLog) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.written
}

func (l *groupLog) append(record string) error {
	l.mu.Lock()
	_, err := l.file.WriteString(record)
	l.written++
	n := l.written
	l.mu.Unlock()

	l.syncing.Lock()
	defer l.syncing.Unlock()
	if err != nil || l.synced >= n {
		return err
	}
	covered := l.count()
	if err := l.file.Sync(); err != nil {
		return err
	}
	if l.planted {
		covered = l.count()
	}
	l.synced = covered
	return nil
}

func TestGroupCommit(t *testing.T) {
	gossiptest.RequireOverlay(t)
	checkPlanted(t, "acknowledged and then lost", func(s *gossiptest.Sim, planted bool) {
		s.Machines(gossiptest.MachineModel{})
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *groupLog {
			f, err := os.OpenFile(filepath.Join(h.Dir(), "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
			if err != nil {
				s.Fatal(err)
			}
			return &groupLog{file: f, planted: planted}
		})
		s.Chaos(recommended())
		var acknowledged [10][3]string // by round and client
		for i := range acknowledged {
			var wg sync.WaitGroup
			for client := range 3 {
				wg.Go(func() {
					time.Sleep(time.Duration(client) * time.Millisecond)
					record := fmt.Sprintf("<%d.%d>", i, client)
					if _, err := c.Ask(i%3, func(l *groupLog) (any, error) { return nil, l.append(record) }); err == nil {
						acknowledged[i][client] = record
					}
				})
			}
			wg.Wait()
			s.RunFor(2 * time.Second)
		}
		s.Quiet()
		s.RunFor(time.Second)
		for i, records := range acknowledged {
			log, _ := os.ReadFile(filepath.Join(c.Host(i%3).Dir(), "log"))
			for _, record := range records {
				if !strings.Contains(string(log), record) {
					s.Fatalf("record %s was acknowledged and then lost", record)
				}
			}
		}
	})
}

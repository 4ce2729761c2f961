package silences_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"example.com/flags/silences"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/storage"
)

// server is the application on each simulated host: a node and the silence service.
type server struct {
	*silences.Service
	node *gossip.Gossip
}

func newServer(h *gossiptest.Host) *server {
	g, err := gossip.New(h.Config())
	if err != nil {
		h.Sim().Fatal(err)
	}
	return &server{silences.New(g, h.Store()), g}
}

func (s *server) Run(ctx context.Context) error {
	stop := s.node.Start(context.WithoutCancel(ctx)) // The node outlives ctx, so that it stops after the service.
	err := s.Service.Run(ctx)
	if ctx.Err() != nil {
		err = nil // Ignore errors that the shutdown itself caused.
	}
	return errors.Join(err, stop())
}

// TestSilencesOutliveEverything changes silences on five servers during random faults, including a simultaneous
// restart of all servers. Afterward, every server must have the latest version of every silence, and be healthy.
func TestSilencesOutliveEverything(t *testing.T) {
	seeds := 100
	if testing.Short() {
		seeds = 5
	}
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 5, newServer)
		s.Chaos(fault.Chaos{Count: 6, Within: 20 * time.Second})
		s.Faults(fault.Fault{Kind: fault.Restart, At: 11 * time.Second, Nodes: []int{0, 1, 2, 3, 4}})
		var mu sync.Mutex // mu guards set.
		set := map[string]time.Time{}
		for i := range 20 {
			s.At(time.Duration(i)*time.Second+time.Millisecond, func() {
				id, app := fmt.Sprint("s", i%4), c.App(i*3%5)
				go func() {
					if app.Set(s.Context(), id, "disk full", time.Now().Add(time.Duration(i%3)*time.Hour)) != nil {
						return // The server is down.
					}
					mu.Lock()
					defer mu.Unlock()
					if at := app.All()[id].Updated; at.After(set[id]) {
						set[id] = at
					}
				}()
			})
		}
		s.RunFor(20 * time.Second)
		c.Converged(10*time.Second, (*server).All)
		mu.Lock()
		for id, at := range set {
			if got := c.App(0).All()[id]; got.Updated.Before(at) {
				s.Errorf("silence %s has version %v, but was last set at %v", id, got.Updated, at)
			}
		}
		mu.Unlock()
		checkRecovery(s, c)
	})
}

// TestVersionsAreNeeded runs TestSilencesOutliveEverything against a variant of the service that republishes its
// silences without versions at startup. That variant must fail within ten seeds.
func TestVersionsAreNeeded(t *testing.T) {
	if testing.Short() {
		t.Skip("recompiles the package")
	}
	cmd := exec.CommandContext(t.Context(), "go", "test", "-tags", "writeagain", "-count=1", "-run", "^TestSilencesOutliveEverything$", ".")
	cmd.Env = append(os.Environ(), "GOSSIPTEST_RUNS=10", "GOSSIPTEST_SAVE=0", "GOSSIPTEST_SHRINK=0")
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "not converged") && !strings.Contains(string(out), "but was last set at") {
		t.Errorf("go test -tags writeagain: %v, want silences that differ or are stale:\n%s", err, out)
	}
}

// TestSetOnFullDisk checks that Set returns an error if the disk is full, and that the silence still reaches all
// servers.
func TestSetOnFullDisk(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, newServer)
		s.Faults(fault.Fault{Kind: fault.StoreError, At: time.Second, For: time.Second, Nodes: []int{0}})
		s.RunFor(1500 * time.Millisecond)
		if err := c.App(0).Set(s.Context(), "s", "disk full", time.Now().Add(time.Hour)); err == nil {
			s.Error("Set on a full disk = nil, want an error")
		}
		c.Converged(10*time.Second, (*server).All)
	})
}

// TestLoadBesideVersionInTheFuture checks that a server starts although another one, whose clock is ahead, has updated a
// silence that the first has saved.
func TestLoadBesideVersionInTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, disk := gossiptest.NewNode(t, nil), new(storage.Memory)
		if err := silences.New(node.Gossip, disk).Set(t.Context(), "s", "disk full", time.Now().Add(time.Hour)); err != nil {
			t.Fatal(err)
		}
		updated := silences.Silence{Alert: "high load", Ends: time.Now().Add(time.Hour), Updated: time.Now().Add(time.Minute)}
		key := gossip.NewKey("silence", gossip.JSON[silences.Silence](), nil).For("s")
		if err := key.Put(t.Context(), node, updated, &gossip.WriteOptions{Version: updated.Updated}); err != nil {
			t.Fatal(err)
		}

		restarted := silences.New(node.Gossip, disk)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := restarted.Run(ctx); err != nil || !restarted.Muted("high load") {
			t.Errorf("Run = %v, with the silences %v; want nil and the updated silence", err, restarted.All())
		}
	})
}

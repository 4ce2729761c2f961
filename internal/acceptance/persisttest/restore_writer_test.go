package persisttest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A backend lists the living backends in a view, and in a map that it derives from the view's changes.
type backend struct {
	*grapevine.Node
	view *gossip.View[string]

	mu      sync.Mutex // guards derived
	derived map[string]bool
}

var backendKey = gossip.NewKey("backend", gossip.JSON[string](), nil)

func startBackend(h *gossiptest.Host) *backend {
	return startBackendWith(h, &gossip.ViewOptions[string]{SkipGone: true})
}

func startBackendWith(h *gossiptest.Host, opts *gossip.ViewOptions[string]) *backend {
	b := &backend{Node: startPod(h), derived: map[string]bool{}}
	var err error
	if b.view, err = backendKey.View(b.Gossip, opts); err != nil {
		h.Sim().Fatal(err)
	}
	return b
}

func (b *backend) Run(ctx context.Context) error {
	changes, err := b.view.Changes(ctx)
	if err != nil {
		return err
	}
	for names := range changes {
		b.mu.Lock()
		for _, name := range names {
			if _, b.derived[name] = b.view.Get(name); !b.derived[name] {
				delete(b.derived, name)
			}
		}
		b.mu.Unlock()
	}
	return b.Node.Run(ctx)
}

func register(s *gossiptest.Sim, c *gossiptest.Cluster[*backend], i int, name string) {
	_, err := c.Ask(i, func(b *backend) (any, error) { return nil, backendKey.For(name).Put(s.Context(), b.Gossip, "up", nil) })
	if err != nil {
		s.Fatal(err)
	}
}

// wantBackends lets the cluster settle, and then checks the backends that each running host lists, and the number of entries.
func wantBackends(s *gossiptest.Sim, c *gossiptest.Cluster[*backend], entries int, want ...string) {
	s.Helper()
	s.RunFor(3 * time.Minute)
	for i := range c.Len() {
		if !c.Up(i) {
			continue
		}
		b := c.App(i)
		b.mu.Lock()
		derived := slices.Sorted(maps.Keys(b.derived))
		b.mu.Unlock()
		if shown := slices.Sorted(maps.Keys(maps.Collect(b.view.All()))); !slices.Equal(shown, want) || !slices.Equal(derived, want) {
			s.Errorf("host %d shows %q, and has derived %q; want %q", i, shown, derived, want)
		}
		if n := len(maps.Collect(b.Infos("backend:"))); n != entries {
			s.Errorf("host %d has %d entries, want %d", i, n, entries)
		}
	}
}

// TestSkipGoneAfterRestartOfAll checks that restored entries stay in the cluster, but out of a view with SkipGone, even if
// their writer returns under its old ID.
func TestSkipGoneAfterRestartOfAll(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	gossiptest.RunSeeds(t, sized(1, 1, 2), func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, startBackend)
		for i := range 3 {
			register(s, c, i, fmt.Sprint("old-", i))
		}
		wantBackends(s, c, 3, "old-0", "old-1", "old-2")
		if err := c.Remove(2); err != nil {
			s.Fatal(err)
		}

		for round := range 2 { // the second round restores entries that have been republished
			c.Crash(0)
			c.Crash(1)
			c.Start(0)
			c.Start(1)
			wantBackends(s, c, 3+round)
			register(s, c, 0, "old-0")
			register(s, c, 1, "new-1")
			wantBackends(s, c, 4, "new-1", "old-0")
		}
		c.Add()
		wantBackends(s, c, 4, "new-1", "old-0")
	})
}

// TestSkipGoneAfterRestartInPartition restarts a node while it is cut off, so that it republishes the entry of a writer that
// is still running. For one of the two choices of that node, its copy wins the tie against the original.
func TestSkipGoneAfterRestartInPartition(t *testing.T) {
	for restorer := range 2 {
		writer := 1 - restorer
		for _, gone := range []int{restorer, writer} {
			runRow(t, fmt.Sprintf("%d restores, %d leaves", restorer, gone), func(t *testing.T) {
				gossiptest.RunSeeds(t, sized(1, 1, 2), func(s *gossiptest.Sim) {
					c := gossiptest.NewCluster(s, 3, startBackend)
					register(s, c, writer, "a")
					wantBackends(s, c, 1, "a")

					c.Partition(restorer)
					c.Crash(restorer)
					c.Start(restorer)
					s.RunFor(3 * time.Minute)
					c.Heal()
					wantBackends(s, c, 1, "a")

					if err := c.Remove(gone); err != nil {
						s.Fatal(err)
					}
					if gone == writer {
						wantBackends(s, c, 1)
					} else {
						wantBackends(s, c, 1, "a")
					}
				})
			})
		}
	}
}

// TestKeepWhenCutOffAfterRestart restarts a node while it is cut off. It must keep the restored backends until it can find out
// that one of them has gone. No event tells it, because no running node remembers that backend.
func TestKeepWhenCutOffAfterRestart(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	for restorer := range 2 {
		gossiptest.RunSeeds(t, sized(1, 1, 2), func(s *gossiptest.Sim) {
			c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *backend {
				return startBackendWith(h, &gossip.ViewOptions[string]{SkipGone: true, KeepWhenCutOff: true})
			})
			writer := 1 - restorer
			register(s, c, writer, "alive")
			register(s, c, 2, "gone")
			wantBackends(s, c, 2, "alive", "gone")

			c.Partition(restorer)
			c.Crash(restorer)
			c.Start(restorer)
			wantBackends(s, c, 2, "alive", "gone")

			c.Crash(writer)
			c.Crash(2)
			c.Heal()
			c.Start(writer)
			register(s, c, writer, "alive")
			wantBackends(s, c, 2, "alive")
		})
	}
}

// TestVersionWhenRestoredEntriesGo checks that View.Version changes at the moment at which KeepWhenCutOff drops a restored entry.
func TestVersionWhenRestoredEntriesGo(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *backend {
			return startBackendWith(h, &gossip.ViewOptions[string]{SkipGone: true, KeepWhenCutOff: true})
		})
		register(s, c, 1, "gone")
		s.RunFor(time.Minute)
		c.Crash(0)
		c.Crash(1)
		c.Start(0)
		wantBackends(s, c, 1, "gone")

		c.Add()
		view, version, cached := c.App(0).view, uint64(0), false
		for range 3000 {
			if v := view.Version(); v != version {
				version = v
				_, cached = view.Get("gone")
			}
			if _, ok := view.Get("gone"); ok != cached {
				s.Fatalf("the view has changed under version %d", version)
			}
			s.RunFor(10 * time.Millisecond)
		}
		if cached {
			s.Error("the view still has the entry")
		}
	})
}

// TestUpdateFindsRestoredEntry checks that a total survives a restart of all nodes, even in a view that omits it. Get still tells
// the function that the writer has gone, or nobody could ever take over a claim.
func TestUpdateFindsRestoredEntry(t *testing.T) {
	for skipGone, want := range map[bool]string{false: "up again, shown: true", true: "up again, shown: false"} {
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) *backend {
				return startBackendWith(h, &gossip.ViewOptions[string]{SkipGone: skipGone})
			})
			register(s, c, 0, "a")
			s.RunFor(time.Minute)
			c.Crash(0)
			c.Start(0)
			s.RunFor(time.Minute)

			got, err := c.Ask(0, func(b *backend) (any, error) {
				err := b.view.Update(s.Context(), "a", func(old string, _ bool) (string, error) {
					_, isShown := b.view.Get("a")
					return fmt.Sprint(old, " again, shown: ", isShown), nil
				})
				value, _ := b.view.Get("a")
				return value, err
			})
			if got != want || err != nil {
				s.Errorf("with SkipGone %t, the updated value is %q, %v; want %q", skipGone, got, err, want)
			}
		})
	}
}

// TestRestoredEntryNamesItsWriter restarts all nodes twice, so that host 0 restores the entries of host 1 before that host returns.
// Every call that names a writer must name host 1, to which a program may address a call.
func TestRestoredEntryNamesItsWriter(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, startPod)
		onPod(s, c, 1, func(ctx context.Context, n *grapevine.Node) error {
			return n.Put(ctx, "upload:7", make([]byte, 10_000), &gossip.WriteOptions{TTL: 5 * time.Minute})
		})
		s.RunFor(10 * time.Second)
		writer := c.App(1).Status()
		wantWriter := func(i int) {
			s.Helper()
			n := c.App(i)
			e, err := n.Explain("upload:7")
			isWriterRun := e.Incarnation == writer.Incarnation || e.Incarnation == c.App(1).Status().Incarnation
			if err != nil || e.Info.NodeID != writer.NodeID || e.Info.Own || !isWriterRun {
				s.Errorf("host %d explains node %d, incarnation %d, Own %t, %v; want node %d, incarnation %d, and not Own",
					i, e.Info.NodeID, e.Incarnation, e.Info.Own, err, writer.NodeID, writer.Incarnation)
			}
			if got := n.Usage().Writers[0].NodeID; got != writer.NodeID {
				s.Errorf("the largest writer on host %d is node %d, want %d", i, got, writer.NodeID)
			}
		}

		for range 2 { // the second round restores an entry that has been republished
			c.Crash(0)
			c.Crash(1)
			c.Start(0)
			s.RunFor(30 * time.Second)
			wantWriter(0)
			c.Start(1)
			s.RunFor(30 * time.Second)
			wantWriter(0)
			wantWriter(1)
		}

		got, err := c.Ask(0, func(n *grapevine.Node) (any, error) {
			events, err := n.Watch(s.Context(), "upload:", nil)
			if err != nil {
				return nil, err
			}
			var writers []gossip.NodeID
			for e := range events {
				writers = append(writers, e.Info.NodeID)
				if e.Kind == gossip.Expired {
					break
				}
			}
			return fmt.Sprint(writers), nil
		})
		if want := fmt.Sprint([]gossip.NodeID{writer.NodeID, writer.NodeID}); got != want || err != nil {
			s.Errorf("the replay and the expiry name the nodes %v, %v; want %v", got, err, want)
		}
	})
}

package persisttest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// A stopMethod is one of the ways to stop a node.
type stopMethod func(*grapevine.Node, context.Context) error

func closeNode(n *grapevine.Node, _ context.Context) error { return n.Close() }

// A stoppingPod stops its node with a given method.
type stoppingPod struct {
	*grapevine.Node
	stop stopMethod
}

func (p stoppingPod) Run(ctx context.Context) error {
	<-ctx.Done()
	return p.stop(p.Node, context.WithoutCancel(ctx))
}

// startStoppingPods returns a cluster of three pods that has settled.
func startStoppingPods(s *gossiptest.Sim, stop stopMethod) *gossiptest.Cluster[stoppingPod] {
	c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) stoppingPod { return stoppingPod{startPod(h), stop} })
	s.RunFor(time.Minute)
	return c
}

// storeKey writes the key "k" on the i'th host, and waits for its store.
func storeKey(s *gossiptest.Sim, c *gossiptest.Cluster[stoppingPod], i int) {
	if err := c.App(i).Put(s.Context(), "k", nil, &gossip.WriteOptions{Stored: true}); err != nil {
		s.Fatal(err)
	}
}

// TestStoredWriteOfNodeThatIsCutOff stops a node whose store has the only copy of a write. A deploy may discard that store
// after a stop has returned nil, so every method must report the write. A restart must deliver it.
func TestStoredWriteOfNodeThatIsCutOff(t *testing.T) {
	for name, stop := range map[string]stopMethod{
		"Shutdown": (*grapevine.Node).Shutdown, "Stop": (*grapevine.Node).Stop, "Close": closeNode,
	} {
		t.Run(name, func(t *testing.T) {
			for _, cutFor := range []time.Duration{time.Second, time.Minute}[:sized(1, 2, 2)] { // before and after the others count as failed
				gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
					c := startStoppingPods(s, stop)
					c.Partition(0)
					s.RunFor(cutFor)
					storeKey(s, c, 0)
					if err := c.Stop(0); !errors.Is(err, gossip.ErrTooFewPeers) {
						s.Errorf("after a cut of %v, %s = %v, want ErrTooFewPeers", cutFor, name, err)
					}

					c.Heal()
					c.Start(0)
					s.Eventually(5*time.Minute, "the write is delivered", func() error { _, err := c.App(1).GetInfo("k"); return err })
				})
			}
		})
	}
}

// TestShutdownWithoutLivingMembers covers nodes that are cut off, but have reason to take themselves for the last one.
func TestShutdownWithoutLivingMembers(t *testing.T) {
	for name, prepare := range map[string]func(*gossiptest.Sim, *gossiptest.Cluster[stoppingPod]){
		"restarted": func(s *gossiptest.Sim, c *gossiptest.Cluster[stoppingPod]) {
			c.Partition(0)
			storeKey(s, c, 0)
			c.Crash(0)
			c.Start(0)
			s.RunFor(3 * time.Minute)
		},
		"its only peer has left": func(s *gossiptest.Sim, c *gossiptest.Cluster[stoppingPod]) {
			c.Partition(0, 1)
			s.RunFor(time.Minute)
			storeKey(s, c, 1)
			if err := c.Stop(1); err != nil { // host 0 has taken the write over
				s.Fatal(err)
			}
			s.RunFor(5 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, sized(1, 1, 2), func(s *gossiptest.Sim) {
				c := startStoppingPods(s, (*grapevine.Node).Shutdown)
				prepare(s, c)
				if err := c.Stop(0); !errors.Is(err, gossip.ErrTooFewPeers) {
					s.Errorf("Shutdown = %v, want ErrTooFewPeers", err)
				}
			})
		})
	}
}

// TestRemoveReportsWhatCloseDoesNot removes a host that stops with Close, which is quiet about a stored write.
func TestRemoveReportsWhatCloseDoesNot(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := startStoppingPods(s, closeNode)
		c.Partition(0)
		storeKey(s, c, 0)
		if err := c.Remove(0); !errors.Is(err, gossip.ErrTooFewPeers) {
			s.Errorf("Remove(0) = %v, want ErrTooFewPeers", err)
		}
	})
}

// TestLastShutdownWithStoredWrites shuts all nodes down, in turn or together. No cluster goes on without their writes.
func TestLastShutdownWithStoredWrites(t *testing.T) {
	for _, gap := range []time.Duration{10 * time.Second, 0} {
		gossiptest.RunSeeds(t, sized(1, 1, 2), func(s *gossiptest.Sim) {
			c := startStoppingPods(s, (*grapevine.Node).Shutdown)
			results := make(chan error, c.Len())
			for i := range c.Len() {
				s.At(s.Now()+time.Duration(i)*gap, func() {
					storeKey(s, c, i)
					results <- c.Stop(i)
				})
			}
			for range c.Len() {
				if err := <-results; err != nil {
					s.Errorf("with %v between the nodes: %v", gap, err)
				}
			}
		})
	}
}

package defaultstest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
)

func TestChainWaitsAlthoughItsFirstNodeCrashes(t *testing.T) {
	wantReady(t, "three nodes", 0, func(c *newCluster) {
		b := c.start(named("b"), "holder")
		c.start(named("c"), "b")
		c.start(named("d"), "c")
		c.RunFor(20 * time.Second)
		b.Crash()
	})
}

// Dial-only peers must not make a node think that it has heard from every member.
func TestChainWaitsWhileDialOnlyNodesJoin(t *testing.T) {
	for _, hubs := range sample(1, 3, 12) {
		wantReady(t, fmt.Sprint(hubs, " hubs"), 0, func(c *newCluster) {
			c.start(named("n0"), "holder")
			for i := 1; i < hubs; i++ {
				c.start(named(fmt.Sprint("n", i)), fmt.Sprint("n", i-1))
			}
			for i := range 2 * hubs {
				c.RunFor(time.Second)
				c.start(grapevine.Config{Name: fmt.Sprint("d", i), DialOnly: true}, fmt.Sprint("n", hubs-1))
			}
		})
	}
}

// The address of a load balancer is never that of a member, so a client that uses one has a missing seed for good.
func TestHubsDoNotWaitForMemberThatIsNoSeed(t *testing.T) {
	for _, isDialOnly := range []bool{false, true} {
		wantReady(t, fmt.Sprint("DialOnly ", isDialOnly), 3, func(c *newCluster) {
			c.start(grapevine.Config{Name: "client", DialOnly: isDialOnly}, "h1", "balancer")
			c.start(named("h1"), "h1", "h2")
			c.RunFor(10 * time.Second)
			c.start(named("h2"), "h1", "h2")
		})
	}
}

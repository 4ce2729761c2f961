package viewtest

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip/members"
)

// TestWatchBeginsWithListedMembers starts a watch after the members have joined.
func TestWatchBeginsWithListedMembers(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		c.nodes[2].Crash()
		pass(10 * time.Second)
		var got []string
		for e := range c.views[0].Watch(t.Context()) {
			got = append(got, fmt.Sprint(e, " ", e.Replay))
			if len(got) == 4 {
				break
			}
		}
		want := []string{
			"node 1 joined true", "node 2 joined true", "node 3 joined true", "node 3 failed true",
		}
		if !slices.Equal(got, want) {
			t.Errorf("events %q, want %q", got, want)
		}
	})
}

// TestWatchMergesEventsForSlowConsumer checks that changes are coalesced for a consumer that falls behind.
func TestWatchMergesEventsForSlowConsumer(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		events := c.views[0].Watch(t.Context())
		c.nodes[2].Crash()
		pass(10 * time.Second)
		if _, err := c.nodes[1].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		c.want("node 3 suspected, node 3 failed, node 2 left", 2, members.StateLeft, 0)
		c.views[0].Members()
		var got []string
		for e := range events {
			got = append(got, e.String())
			if len(got) == 3 {
				break
			}
		}
		// Node 2 is already gone, and the watch never yielded it.
		want := []string{"node 1 joined", "node 3 joined", "node 3 failed"}
		if !slices.Equal(got, want) {
			t.Errorf("events %q, want %q", got, want)
		}
		for e := range events {
			t.Errorf("a second iteration yields %v, want nothing", e)
		}
	})
}

// TestListIncludesEvent checks that the member list already reflects each event when the consumer receives it.
func TestListIncludesEvent(t *testing.T) {
	run(t, 4, func(t *testing.T, c *cluster) {
		var seen []string
		events := c.views[0].Watch(t.Context())
		go func() {
			for e := range events {
				if e.Replay {
					continue
				}
				seen = append(seen, e.String())
				if m, ok := c.views[0].Member(e.Member.NodeID); !ok || m != e.Member {
					t.Errorf("at the event %q, the list has %v, %v", e, m, ok)
				}
				living := slices.Contains(c.views[0].Living(), e.Member)
				if want := e.Kind == members.Suspected; living != want {
					t.Errorf("at the event %q, Living has the member: %v, want %v", e, living, want)
				}
			}
		}()
		if _, err := c.nodes[3].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.nodes[2].Crash()
		pass(10 * time.Second)
		if want := []string{"node 4 left", "node 3 suspected", "node 3 failed"}; !slices.Equal(seen, want) {
			t.Errorf("events %q, want %q", seen, want)
		}
	})
}

// countWatches returns how many watches v holds once the other goroutines of the bubble are blocked.
func countWatches(v *members.View) int {
	synctest.Wait()
	return reflect.ValueOf(v).Elem().FieldByName("watches").Len()
}

// TestWatchEnds stops one watch by canceling its context and another by stopping the node. The second watch must
// first deliver its remaining events.
func TestWatchEnds(t *testing.T) {
	run(t, 2, func(t *testing.T, c *cluster) {
		before := countWatches(c.views[0])
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan string, 3)
		go func() {
			for range c.views[0].Watch(ctx) {
			}
			ended <- "cancelled"
		}()
		c.views[0].Watch(ctx) // never iterated
		for range c.views[0].Watch(t.Context()) {
			break
		}
		func() {
			defer func() { _ = recover() }()
			for range c.views[0].Watch(t.Context()) {
				panic("on purpose")
			}
		}()
		pass(time.Second)
		if got := countWatches(c.views[0]); got != before+2 {
			t.Errorf("%d watches are left, want %d: the others have ended", got, before+2)
		}
		cancel()
		synctest.Wait()
		if got := countWatches(c.views[0]); got != before {
			t.Errorf("%d watches when their context has ended, want %d", got, before)
		}
		last := c.views[0].Watch(t.Context())
		go func() {
			n := 0
			for range last {
				n++
			}
			ended <- fmt.Sprint("stopped after ", n)
		}()
		synctest.Wait()
		c.nodes[0].Stop()
		synctest.Wait()
		got, want := []string{<-ended, <-ended}, []string{"cancelled", "stopped after 3"} // both members, and that the node is draining
		if !slices.Equal(got, want) {
			t.Errorf("watches ended: %q, want %q", got, want)
		}
		late := 0
		for range c.views[0].Watch(t.Context()) {
			late++
		}
		if late != 2 {
			t.Errorf("%d events after the end, want those of the 2 there were", late)
		}
		if got := len(c.views[0].Members()); got != 2 {
			t.Errorf("%d members after the end, want the 2 there were", got)
		}
	})
}

package gossiptest

// This file explains and ends the waits of this package that hang outside a simulation. A slow test looks like one that hangs, so
// a wait gets a warning only when it is longer than correct tests need, and fails only where no deadline can end it.

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

const (
	// hungWait is the real time after which a wait counts as a hang; see goroutines.Stopwatch. It is twice the default of Timers.Shutdown.
	hungWait = 10 * time.Second

	// hungWaitInBubble replaces any such limit in a synctest bubble, where a correct test may sleep for long at no cost.
	hungWaitInBubble = time.Hour
)

func isInBubble() bool { return goroutines.Bubble(goroutines.Own()) != "" }

// awaitOrWarn waits until done is closed, and returns true. If the timeout expires first, it prints the warning and returns false.
func awaitOrWarn(t testing.TB, done <-chan struct{}, timeout time.Duration, warning string) bool {
	if isInBubble() {
		timeout = hungWaitInBubble
	}
	// isClosedWithin captures the stacks of all tests, so leave the first half of the wait to a plain timer.
	timer := time.NewTimer(timeout / 2)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
	if isClosedWithin(done, timeout/2) {
		return true
	}
	printWarning(t, warning)
	return false
}

// isClosedWithin waits until done is closed or the timeout has expired, and reports whether done is closed.
func isClosedWithin(done <-chan struct{}, timeout time.Duration) bool {
	if isDone(done) {
		return true
	}
	ctx, cancel := goroutines.WithTimeout(context.Background(), timeout)
	defer cancel()
	select {
	case <-done:
	case <-ctx.Done():
	}
	return isDone(done)
}

// awaitConnected waits for NewNode until n is connected. The channel ended is closed if n stops.
func awaitConnected(t testing.TB, n *Node, id gossip.NodeID, ended <-chan struct{}) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case <-n.Connected():
		case <-ended:
		}
	}()

	text := fmt.Sprintf("NewNode waits for node %d to hear from the first node or its peers. "+
		"If they should have answered by now, check that they are running, that no fault cuts them off, and that they have the same ClusterID", id)
	clk := manualClock(hook.Of(n))
	var began time.Time
	if clk != nil {
		began = clk.Now()
		text += ". If the network has latency, frames wait for the manual clock: " +
			"call Network.SetLatency after the nodes have started, or use StartNode, which advances the clock"
	}
	if !awaitOrWarn(t, done, hungWait, text) && clk != nil && clk.Now().Equal(began) {
		t.Fatalf("gossiptest: %s", text)
	}
	<-done
	if !isDone(n.Connected()) { // the cleanup reports the error
		t.Fatalf("gossiptest: node %d stopped before it was connected", id)
	}
}

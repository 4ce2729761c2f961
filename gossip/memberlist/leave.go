package memberlist

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// stopTimeout limits how long Leave and Shutdown wait for Grapevine's peers.
const stopTimeout = 2 * time.Second

// leave leaves through both protocols concurrently, and returns memberlist's result. Grapevine gets a head start for the
// last broadcasts only if the timeout has time to spare, so that it never makes memberlist time out.
func (b *bridge) leave(timeout time.Duration) (err error) {
	if b.hasLeft.Swap(true) || b.isStopping.Load() {
		return b.list.Leave(timeout)
	}
	defer func() {
		if b.isStopping.Load() && recover() != nil { // memberlist panics if Shutdown has come first, here during the head start
			err = errors.New("memberlist: Shutdown has interrupted Leave")
		}
	}()
	b.port.isLeaving.Store(true)
	b.noteKeys()
	begin, limit, headStart := time.Now(), stopTimeout, stopTimeout
	if timeout > 0 {
		limit, headStart = min(limit, timeout), min(headStart, timeout/2-b.announcementTime())
	}
	flushed, left := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(left)
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		if b.casts != nil {
			b.casts.finish(ctx, true)
			// serf tells a departure from a failure by the broadcast before it, which may have to wait for the repair of a tree.
			if sentAt := b.casts.outbox.sentAt.Load(); sentAt != nil {
				sleep(ctx, min(4*announceDelay(&b.conf), limit/2)-time.Since(*sentAt))
			}
		}
		close(flushed)
		_, err := b.node().Leave(ctx)
		b.logLoss(err) // any other error is harmless, because memberlist announces the departure too
	}()
	if headStart > 0 {
		select {
		case <-flushed:
		case <-time.After(headStart):
		}
		if timeout > 0 {
			timeout = max(timeout-time.Since(begin), timeout/2)
		}
	}
	if b.casts != nil {
		b.casts.repairs.hurry() // the member may be about to stop
	}
	err = b.list.Leave(timeout)
	if b.needsNode() {
		<-left
	} else {
		<-flushed
	}
	return err
}

// announcementTime returns how long memberlist normally needs to finish sending a message of its own.
func (b *bridge) announcementTime() time.Duration {
	listed := b.roster.census().listed
	if listed <= 1 {
		return 0
	}
	rounds := transmissions(&b.conf, listed)/fanout(&b.conf, listed) + 1
	return time.Duration(rounds) * gossipInterval(&b.conf)
}

func (b *bridge) shutdown() error {
	if b.isStopping.Swap(true) {
		<-b.stopped
		return nil
	}
	defer close(b.stopped)
	b.port.isLeaving.Store(true)
	err := b.stopNode()
	b.cancel()
	b.log.close()
	return errors.Join(err, b.list.Shutdown())
}

// stopNode stops the Grapevine node without leaving the cluster.
func (b *bridge) stopNode() error {
	node := b.node()
	select {
	case <-node.Done():
		_ = node.Close() // supervise reports why the node has stopped
		return nil
	default:
	}
	b.noteKeys()
	limit := stopTimeout
	if !b.needsNode() { // only the last broadcasts are at stake, and by then they have been repaired
		limit = min(limit, 2*announceDelay(&b.conf))
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if b.casts != nil {
		b.casts.finish(ctx, false)
	}
	b.logLoss(node.Stop(ctx)) // memberlist's Shutdown does not fail because peers are unreachable
	return b.closeNode(node)
}

// noteKeys records whether the node holds keys of an application when the member ends. They outlast the native member that has
// written them, so a bridge may have the last copy.
func (b *bridge) noteKeys() {
	for key := range b.node().Infos("") {
		isOfBridge := key == fallbackKey || strings.HasPrefix(key, markPrefix) || strings.HasPrefix(key, syskeys.EventPrefix)
		if !isOfBridge && !syskeys.IsReserved(key) {
			b.holdsKeys.Store(true)
			return
		}
	}
}

// logLoss logs err if it is the first to report that the node's writes may be lost. The bridge cannot return that error, because
// serf abandons its own departure if Leave fails. A node that only carries broadcasts has nothing to report, and gets too
// little time to find out whether it is the last one.
func (b *bridge) logLoss(err error) {
	if errors.Is(err, gossip.ErrTooFewPeers) && b.needsNode() && !b.hasLoggedLoss.Swap(true) {
		b.log.warn("the handover has failed: %v", err)
	}
}

// closeNode closes a node. It only logs that writes may be lost, because memberlist returns no such error either.
func (b *bridge) closeNode(node *grapevine.Node) error {
	err := node.Close()
	if errors.Is(err, gossip.ErrTooFewPeers) {
		b.logLoss(err)
		return nil
	}
	return err
}

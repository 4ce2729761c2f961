package liveness_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/liveness"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	sec         = time.Second
	ping        = time.Second
	sentinelTTL = 10 * time.Second

	self        = 1 // the ID of the node under test
	incarnation = 7 // the incarnation of every other node
	link        = 1 // the link on which all records arrive
)

var kindNames = map[core.ChangeKind]string{
	core.Added:     "added",
	core.Updated:   "updated",
	core.Refreshed: "refreshed",
	core.Expired:   "expired",
	core.Deleted:   "deleted",
}

// A node stands in for the event loop of node 1. Its core is empty unless the test calls receive.
type node struct {
	*liveness.Tracker
	delays *liveness.Delays

	t         *testing.T
	clock     jobs.Clock
	records   readindex.Index
	core      *core.Core
	posted    chan func()
	isJoining bool
	lastStamp int64

	shown []string // the changes that readers have seen
}

// withNode runs f in virtual time, with a node that has published the descriptors of the nodes 1, 2 and 3.
func withNode(t *testing.T, f func(n *node)) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{t: t, posted: make(chan func())}
		n.clock.Source = clock.System()
		n.clock.Epoch = time.Now()
		n.lastStamp = n.clock.Now().Wall
		n.core = core.New(core.Config{
			ClusterID: "test",
			Node:      self,
			Addr:      addressOf(self),
			MaxPeers:  3,
			Limits:    core.Limits{Infos: 100, Origins: 100, Frame: 1 << 20},
			Timers: core.Timers{
				Ping:         int64(ping),
				Advert:       int64(20 * time.Millisecond),
				Graft:        int64(10 * time.Millisecond),
				Interval:     int64(200 * time.Millisecond),
				Resolve:      int64(sec),
				TombstoneTTL: int64(time.Hour),
				MaxSkew:      int64(sec),
			},
		})
		n.Tracker = liveness.New(liveness.Config{
			Clock:            &n.clock,
			Records:          &n.records,
			Self:             func() uint64 { return self },
			CameWhileJoining: func(*core.Record) bool { return n.isJoining },
		})
		cfg := liveness.LoopConfig{
			Ping:     ping,
			Sentinel: sentinelTTL,
			Tracker:  n.Tracker,
			Jobs:     jobs.New(jobs.Config{Clock: &n.clock, Post: func(f func()) { n.posted <- f }}),
			Core:     func() *core.Core { return n.core },
			Publish:  n.publish,
		}
		defer cfg.Jobs.StopTimers()
		n.delays = liveness.NewDelays(cfg)

		for id := uint64(1); id <= 3; id++ {
			n.change(core.Added, n.descriptor(id))
		}
		n.shown = nil
		f(n)
	})
}

func addressOf(id uint64) wire.Addr {
	return wire.Addr{Network: "test", Address: fmt.Sprint("n", id)}
}

// pass advances the time by d, and runs the timers that are due until then.
func (n *node) pass(d time.Duration) {
	end := time.After(d)
	for {
		select {
		case f := <-n.posted:
			f()
		case <-end:
			n.runPosted()
			return
		}
	}
}

// runPosted runs the timers that are due now.
func (n *node) runPosted() {
	for {
		synctest.Wait()
		select {
		case f := <-n.posted:
			f()
		default:
			return
		}
	}
}

// publish shows changes to readers, as the event loop does.
func (n *node) publish(changes []core.Change, _ core.Now) {
	for _, c := range n.delays.Filter(changes) {
		key := c.Record.Key()
		n.shown = append(n.shown, kindNames[c.Kind]+" "+key)
		if c.Kind == core.Deleted && syskeys.IsDescriptor(key) {
			n.NoteLeft(key)
		}
		if _, _, ok := syskeys.ParseSuspicion(key); ok {
			n.SuspicionChanged(c)
		}
		if c.Record.State == wire.Live {
			n.records.Set(c.Record)
		} else {
			n.records.Remove(key)
		}
	}
}

func (n *node) change(kind core.ChangeKind, rec *core.Record) {
	n.publish([]core.Change{{Kind: kind, Record: rec}}, n.clock.Now())
}

// record returns a record that has just arrived from a peer. It is newer than all earlier ones, unless b has a timestamp.
func (n *node) record(b wire.Body, key, value string) *core.Record {
	if b.Stamp.Wall == 0 {
		n.lastStamp++
		b.Stamp.Wall = n.lastStamp
	}
	rec := core.NewRecord(b.With(key, value))
	rec.Incarnation = incarnation
	rec.From = link
	rec.Born = n.clock.Now().Mono
	rec.Taken = rec.Born
	return rec
}

func (n *node) encode(desc *gossippb.NodeDescriptor) string {
	value, err := desc.MarshalVT()
	if err != nil {
		n.t.Fatal(err)
	}
	return string(value)
}

// descriptor returns a new descriptor that a member has written about itself.
func (n *node) descriptor(id uint64) *core.Record {
	return n.record(wire.Body{Node: id}, syskeys.Descriptor(id), n.encode(&gossippb.NodeDescriptor{NodeId: id}))
}

func (n *node) tombstone(writer uint64, key string) *core.Record {
	return n.record(wire.Body{Node: writer, State: wire.Tombstone}, key, "")
}

// suspicion returns a suspicion of the current descriptor of a member.
func (n *node) suspicion(id uint64, timeout time.Duration) *core.Record {
	key := syskeys.Suspicion(id, n.records.Get(syskeys.Descriptor(id)).Stamp().Wall)
	return n.record(wire.Body{Node: 2}, key, strconv.FormatInt(int64(timeout), 10))
}

// connect starts the core, and links node 2 to it.
func (n *node) connect() {
	out := n.core.Step(n.clock.Now(), core.Input{Kind: core.InStart})
	n.core.Step(n.clock.Now(), core.Input{Kind: core.InPersisted, Incarnation: out.Persist})
	n.core.Step(n.clock.Now(), core.Input{Kind: core.InAccepted, Link: link})
	hello := &wire.Hello{
		MinVersion:  1,
		MaxVersion:  1,
		ClusterID:   "test",
		Incarnation: incarnation,
		Instance:    2,
		Reason:      wire.Join,
	}
	frame := &wire.Frame{NodeID: 2, Addr: addressOf(2), Hello: hello}
	n.core.Step(n.clock.Now(), core.Input{Kind: core.InFrame, Link: link, Frame: frame})
}

// receive passes rec to the core as its writer's write number seq, and publishes the changes. The test must have called
// connect.
func (n *node) receive(seq uint64, rec *core.Record) {
	info := wire.Info{Body: rec.Body(), Incarnation: incarnation, Hops: 1, Claims: 1}
	info.Seq = seq
	frame := &wire.Frame{Infos: []wire.Info{info}}
	out := n.core.Step(n.clock.Now(), core.Input{Kind: core.InFrame, Link: link, Frame: frame})
	n.publish(out.Changes, n.clock.Now())
}

// checkShown checks which changes readers have seen since the previous check.
func (n *node) checkShown(want ...string) {
	n.t.Helper()
	if !slices.Equal(n.shown, want) {
		n.t.Errorf("after %v, readers have seen %q, want %q", time.Since(n.clock.Epoch), n.shown, want)
	}
	n.shown = nil
}

// checkState checks that a member is "alive", "suspected" or "gone", which includes failed and unknown members.
func (n *node) checkState(id uint64, want string) {
	n.t.Helper()
	got := "gone"
	current, _ := n.LiveIncarnation(id, n.clock.Now())
	switch {
	case n.IsAlive(id):
		got = "alive"
	case current == incarnation:
		got = "suspected"
	}
	if got != want {
		n.t.Errorf("after %v, node %d is %s, want %s", time.Since(n.clock.Epoch), id, got, want)
	}
}

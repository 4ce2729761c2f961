package core_test

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/announce"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/liveness"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A presence runs package announce on node i of a world. It connects the package to the core as the event loop of package
// gossip does.
type presence struct {
	w         *world
	i         int
	cfg       announce.Config
	publisher *announce.Publisher
	hider     *announce.Hider
}

// newPresence returns the presence of the next run of node i. The caller must pass each step of that run to presence.stepped.
func newPresence(w *world, i int) *presence {
	p := &presence{w: w, i: i}
	clk := &jobs.Clock{Source: p, Times: p}
	records := new(readindex.Index)
	self := func() uint64 { return uint64(i) }
	p.cfg = announce.Config{
		Ping:    time.Duration(w.nodes[i].cfg.Timers.Ping),
		Jobs:    jobs.New(jobs.Config{Clock: clk, Post: func(f func()) { p.AfterFunc(0, f) }}),
		Records: records,
		Hidden:  new(announce.Hidden),
		Tracker: liveness.New(liveness.Config{
			Clock: clk, Records: records, Self: self, CameWhileJoining: func(*core.Record) bool { return false },
		}),
		Core:  func() *core.Core { return w.nodes[i].core },
		Self:  self,
		Show:  func(changes []core.Change, _ core.Now) { p.show(changes) },
		Write: func(c core.Command, _ bool) bool { return w.command(i, c) == core.LimitReached },
	}
	p.publisher = announce.NewPublisher(p.cfg)
	p.hider = announce.NewHider(p.cfg)
	return p
}

// announce opens an announcement. It returns nil if a limit refuses the entry.
func (p *presence) announce(key, value string) *announce.Announcement {
	a := new(announce.Announcement)
	c := core.Command{Op: core.OpAdd, Key: key, Value: value, TTL: core.AnnouncedTTL, At: p.cfg.Jobs.Now().Wall}
	p.publisher.Prepare(&c, a)
	if p.w.command(p.i, c) != core.OK {
		return nil
	}
	p.publisher.NoteWrite(&c, a)
	return a
}

// stepped handles the outputs of a step of the core.
func (p *presence) stepped(out *core.Outputs) {
	mono, _ := p.Times()
	p.cfg.Jobs.NoteStep(mono)
	p.show(out.Changes)
	p.hider.Check(p.cfg.Jobs.Now())
	for _, e := range out.Events {
		switch {
		case e.Kind == core.WithdrawalsMissed:
			p.publisher.NoteMissed()
		case e.Kind == core.InfoRefused && e.Refusal == wire.Busy:
			p.publisher.NoteDropped(e.Text, e.Node, p.cfg.Tracker.IsAlive(e.Node))
		}
	}
}

// show makes changes visible to readers.
func (p *presence) show(changes []core.Change) {
	for _, c := range changes {
		seen, unhidden := p.hider.Note(c)
		if seen.Record != nil {
			p.showChange(seen)
		}
		p.hider.NoteShown(unhidden)
	}
}

func (p *presence) showChange(c core.Change) {
	key := c.Record.Key()
	p.publisher.NoteChange(c.Record)
	if c.Kind == core.AddedDead || c.Kind == core.Unchanged {
		return
	}

	if id, ok := syskeys.ParseNode(key, syskeys.DescriptorPrefix); ok && c.Kind != core.Moved {
		p.publisher.NoteMember(id)
		p.hider.MembersChanged()
	}
	if id, _, ok := syskeys.ParseSuspicion(key); ok {
		p.cfg.Tracker.SuspicionChanged(c)
		p.publisher.NoteMember(id)
		p.hider.MembersChanged()
	}

	if c.Record.State == wire.Live {
		p.cfg.Records.Set(c.Record)
	} else {
		p.cfg.Records.Remove(key)
	}
}

// Times returns the node's monotonic and wall time.
func (p *presence) Times() (mono, wall int64) {
	n := &p.w.nodes[p.i]
	return p.w.now - n.slept, epoch + p.w.now + n.skew
}

// Now implements clock.Clock.
func (p *presence) Now() time.Time {
	_, wall := p.Times()
	return time.Unix(0, wall)
}

// AfterFunc implements clock.Clock.
func (p *presence) AfterFunc(d time.Duration, f func()) clock.Timer {
	a := &alarm{w: p.w, node: p.i, f: f}
	a.Reset(d)
	return a
}

// An alarm is a timer of a node's driver. The method world.run calls its function between two steps of the core.
type alarm struct {
	w    *world
	node int
	at   int64 // on the node's monotonic clock
	f    func()
}

func (a *alarm) Stop() bool {
	n := &a.w.nodes[a.node]
	i := slices.Index(n.alarms, a)
	if i >= 0 {
		n.alarms = slices.Delete(n.alarms, i, i+1)
	}
	return i >= 0
}

func (a *alarm) Reset(d time.Duration) bool {
	wasPending := a.Stop()
	n := &a.w.nodes[a.node]
	a.at = a.w.now - n.slept + max(int64(d), 0)
	i := sort.Search(len(n.alarms), func(i int) bool { return n.alarms[i].at > a.at })
	n.alarms = slices.Insert(n.alarms, i, a)
	return wasPending
}

// nextAlarm returns the world's time at which the first alarm of n is due, or math.MaxInt64.
func (n *node) nextAlarm() int64 {
	if !n.up || len(n.alarms) == 0 {
		return math.MaxInt64
	}
	return n.alarms[0].at + n.slept
}

// ringAlarm calls the function of the first alarm of node i if that is due, and reports whether it was.
func (w *world) ringAlarm(i int) bool {
	n := &w.nodes[i]
	if n.nextAlarm() > w.now {
		return false
	}
	a := n.alarms[0]
	n.alarms = n.alarms[1:]
	a.f()
	return true
}

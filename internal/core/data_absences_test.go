package core_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func endsDepartures(c *core.Config) { c.EndsDepartures = true }

// settledNode returns a node that follows rule G15 and knows of no absent member, and a scripted peer.
func settledNode(t *testing.T, set func(*core.Config)) (*world, *peer) {
	w, p := nodeWithPeer(t, func(c *core.Config) {
		endsDepartures(c)
		if set != nil {
			set(c)
		}
	})
	w.manualDials = true // the other members do not really exist
	w.idle(p, 100*second)
	return w, p
}

// describedWith builds the descriptor of run o, with the given capabilities, as written now. The member is dial-only, so that node 1
// does not find it missing by itself.
func describedWith(t *testing.T, w *world, o core.Origin, caps wire.Caps) []byte {
	value, err := (&gossippb.NodeDescriptor{NodeId: o.Node, Capabilities: uint64(caps), DialOnly: true}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	return frame(info(o, 1, syskeys.Descriptor(o.Node), string(value), w.now, 0), claim(o, 0, 1))
}

// leaves builds the tombstone with which run o leaves now.
func leaves(w *world, o core.Origin) []byte {
	return frame(tombstone(o, 2, syskeys.Descriptor(o.Node), w.now, 0), claim(o, 1, 2))
}

// openAbsences returns the list that the given node would persist.
func openAbsences(t *testing.T, w *world, node int) *wire.Absences {
	b := []byte(w.nodes[node].core.StoredAbsences())
	f, err := wire.Decode(b, wire.LimitsOf(b))
	if err != nil {
		t.Fatal(err)
	}
	f.Absences.List = slices.DeleteFunc(f.Absences.List, func(x wire.Absence) bool { return x.HasEnded }) // the runs of the store
	return f.Absences
}

func sendAbsences(p *peer, list ...wire.Absence) {
	p.send(wire.AppendAbsences(nil, &wire.Absences{List: list}))
}

func TestWhichMarksEnd(t *testing.T) {
	const durable, volatile = wire.CapAbsences, wire.CapAbsences | wire.CapVolatile
	member, next := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 20, Incarnation: 200}
	type step = func(*world, *peer)
	key := "k"
	put := func(w *world, _ *peer) { w.add(1, key, fmt.Sprint(w.now), 0) }
	remove := func(w *world, _ *peer) { w.command(1, core.Command{Op: core.OpDelete, Key: key, Unseen: true}) }
	wait := func(w *world, p *peer) { w.idle(p, 100*second) }
	joins := func(o core.Origin, caps wire.Caps) step {
		return func(w *world, p *peer) { w.now++; p.send(describedWith(t, w, o, caps)) }
	}
	leave := func(w *world, p *peer) { w.now++; p.send(leaves(w, member)) }
	forget := func(w *world, _ *peer) { w.remove(1, syskeys.Descriptor(member.Node)) }
	end := func(w *world, p *peer) {
		for _, x := range openAbsences(t, w, 1).List {
			x.HasEnded = true
			sendAbsences(p, x)
		}
	}
	told := func(w *world, p *peer) { sendAbsences(p, wire.Absence{Run: wire.Run(member), To: epoch + w.now}) }
	ban := func(*world, *peer) { key = syskeys.Ban(7) }
	for _, tt := range []struct {
		name  string
		steps []step
		want  bool
	}{
		{"a member with a disk has left", []step{joins(member, durable), put, leave, wait, remove}, true},
		{"it has returned before the deletion", []step{joins(member, durable), put, leave, wait, end, wait, remove}, false},
		{"it has returned after the deletion", []step{joins(member, durable), put, leave, wait, remove, wait, end}, false},
		{"it has returned after a deletion that preceded its departure", []step{joins(member, durable), put, remove, leave, wait, end}, false},
		{"a new run has not confirmed its return", []step{joins(member, durable), put, joins(next, durable), leave, remove}, true},
		{"overwritten during the absence", []step{joins(member, durable), put, leave, wait, put, wait, put, wait, remove}, true},
		{"a member without a disk has left", []step{joins(member, volatile), put, leave, remove}, false},
		{"a member without a disk is forgotten", []step{joins(member, volatile), put, forget, remove}, true},
		{"a member of an earlier release has left", []step{joins(member, 0), put, leave, wait, end, wait, remove}, true},
		{"it has been upgraded", []step{joins(member, 0), put, joins(next, durable), leave, wait, end, wait, remove}, true},
		{"written after it has left", []step{joins(member, 0), leave, wait, put, leave, remove}, false},
		{"another member has left since", []step{
			joins(member, durable), put, leave, wait, joins(core.Origin{Node: 21, Incarnation: 1}, volatile),
			func(w *world, p *peer) { w.now++; p.send(leaves(w, core.Origin{Node: 21, Incarnation: 1})) }, wait, remove,
		}, true},
		{"only a peer knows of the absence", []step{put, told, func(w *world, _ *peer) { depart(w, 7) }, wait, remove}, true},
		{"the node has never had the key", []step{remove}, true},
		{"a ban", []step{ban, joins(member, volatile), put, leave, remove}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			key = "k"
			w, p := settledNode(t, func(c *core.Config) { c.ReportDead = true })
			for _, step := range append(tt.steps, wait) {
				step(w, p)
			}
			if r := w.nodes[1].core.Record(key); r == nil || r.State != wire.Tombstone || r.IsExposed() != tt.want {
				t.Errorf("the node holds %s, want a tombstone for which IsExposed is %t", show(r), tt.want)
			}
			changes := slices.DeleteFunc(w.nodes[1].changes, func(c core.Change) bool { return c.Record.Key() != key || c.Redundant })
			if got := changes[len(changes)-1].Record.IsExposed(); got != tt.want {
				t.Errorf("the last change to persist has IsExposed = %t, want %t", got, tt.want)
			}
		})
	}
}

// A store without a list has been written by a run that may have known of any number of absent members.
func TestStoreWithoutListKeepsItsMarks(t *testing.T) {
	stored := func(body wire.Body, key string) *core.Record {
		body.Stamp.Wall = epoch - hour
		return core.NewRecord(body.With(key, "v"))
	}
	w, p := settledNode(t, func(c *core.Config) {
		c.Stored = []*core.Record{stored(wire.Body{}, "old"), stored(wire.Body{State: wire.Tombstone, Exposed: true}, "marked")}
	})
	w.add(1, "new", "v", 0)
	depart(w, 7)
	w.remove(1, "old")
	w.remove(1, "new")
	w.idle(p, 100*second)
	for key, want := range map[string]bool{"old": true, "marked": true, "new": false} {
		if r := w.nodes[1].core.Record(key); r.IsExposed() != want || r.ExposedSince() != 0 {
			t.Errorf("%s has IsExposed = %t and the date %d, want %t and no date", key, r.IsExposed(), r.ExposedSince(), want)
		}
	}
}

// A node of an earlier release holds a record with an unknown field in a much larger form.
func TestMarksHaveNoDateBesideEarlierRelease(t *testing.T) {
	w, p := settledNode(t, nil)
	p.send(describedWith(t, w, core.Origin{Node: 20, Incarnation: 100}, wire.AllCaps))
	w.add(1, "k", "1", 0)
	depart(w, 7)
	w.idle(p, 100*second)
	for _, write := range []func(){func() { w.add(1, "k", "2", 0) }, func() { w.remove(1, "k") }} {
		write()
		w.idle(p, 100*second)
		if r := w.nodes[1].core.Record("k"); !r.IsExposed() || r.ExposedSince() != 0 {
			t.Errorf("%s has IsExposed = %t and the date %d, want a mark without a date", show(r), r.IsExposed(), r.ExposedSince())
		}
	}
}

func TestNodeEndsItsAbsenceOnceStored(t *testing.T) {
	for _, tt := range []struct {
		name                string
		isOwnRun, isCutOff  bool
		wantFlush, wantKept bool
	}{
		{name: "this run", isOwnRun: true, wantFlush: true},
		{name: "an earlier run with another disk or none", wantFlush: true, wantKept: true},
		{name: "cut off", isOwnRun: true, isCutOff: true, wantKept: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := settledNode(t, nil)
			flushes := 0
			w.watch = func(_ int, _ core.Input, out *core.Outputs) {
				if out.Flush {
					flushes++
				}
			}
			x := wire.Absence{Run: wire.Run(w.origin(1)), To: epoch + w.now}
			if !tt.isOwnRun {
				x.Incarnation--
			}
			sendAbsences(p, x)
			if tt.isCutOff {
				p.close()
				w.run(60 * second)
			}
			for i := 0; i < 60 && !tt.isCutOff; i++ {
				w.run(second)
				p.send(wire.AppendPing(nil, wire.Ping{Digest: w.nodes[1].core.Digest()}))
			}
			if got := openAbsences(t, w, 1).List; (flushes == 1) != tt.wantFlush || len(got) != 1 {
				t.Fatalf("the node has asked for %d flushes and lists %v; want a flush: %t, and its absence", flushes, got, tt.wantFlush)
			}
			w.do(1, core.Input{Kind: core.InFlushed})
			if got := openAbsences(t, w, 1); (len(got.List) > 0 || got.Floor >= x.To) != tt.wantKept {
				t.Errorf("after the flush, the list is %+v; want it to cover the absence: %t", got, tt.wantKept)
			}
		})
	}
}

// Thousands of members go missing for good. The list reaches a peer in parts, although the link loses frames.
func TestListOfAbsencesIsBounded(t *testing.T) {
	const names = 3000
	w := linkedPair(endsDepartures)
	p := w.admitted(t, 10, 1, wire.Chord)
	for i := range int64(names) {
		w.steps = 0
		sendAbsences(p, wire.Absence{Node: uint64(100 + i), Incarnation: 1, To: epoch + hour + i})
	}
	w.wire(1, 2).out = nil
	w.idle(p, 10*second)
	got := openAbsences(t, w, 1)
	if n := int64(len(got.List)); n == 0 || n > 512 || got.Floor != epoch+hour+names-n-1 {
		t.Errorf("the node lists %d absences above the floor %d, want at most 512, and a floor that covers the others", n, got.Floor)
	}
	if peer := openAbsences(t, w, 2); peer.Floor != got.Floor || !slices.Equal(peer.List, got.List) {
		t.Errorf("the peer lists %d absences above the floor %d, want %d above %d", len(peer.List), peer.Floor, len(got.List), got.Floor)
	}
}

// When an absence ends, the marks are cleared over several steps, and the tombstones then fit the ordinary budget without a report.
func TestMarksEndInShortSteps(t *testing.T) {
	const deletions, budget = 7000, 2000
	w, p := settledNode(t, func(c *core.Config) { c.Limits.Tombstones = budget })
	x := wire.Absence{Node: 20, Incarnation: 1, To: epoch + w.now + second}
	sendAbsences(p, x)
	for i := range deletions {
		w.now, w.steps = w.now+1, 0
		w.add(1, fmt.Sprint("job:", i), "v", 0)
	}
	depart(w, 7)
	for i := range deletions {
		w.steps = 0
		w.remove(1, fmt.Sprint("job:", i))
	}
	p.drop()
	w.idle(p, 100*second)
	marked, largest := deletions, 0
	w.watch = func(int, core.Input, *core.Outputs) {
		was := marked
		marked = 0
		for r := range w.nodes[1].core.Records {
			if r.State == wire.Tombstone && r.IsExposed() {
				marked++
			}
		}
		largest = max(largest, was-marked)
	}
	x.HasEnded = true
	sendAbsences(p, x)
	w.idle(p, 40*second)
	if marked != 0 || largest > deletions/2 {
		t.Errorf("%d marks are left, and one step has cleared %d; want none, and at most %d", marked, largest, deletions/2)
	}
	if got, reports := held(w, "job:", deletions), w.countEvents(1, core.DeletionsEvicted); got != budget || reports > 0 {
		t.Errorf("the node holds %d tombstones after %d reports, want %d and none", got, reports, budget)
	}
}

// Both lists are full of absences that have ended, and differ in one. Neither node may keep taking back what it has just dropped.
func TestFullListsOfAbsencesFallQuiet(t *testing.T) {
	w := linkedPair(endsDepartures)
	peers := []*peer{w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 2, wire.Chord)}
	for i := range uint64(512) {
		for n, p := range peers {
			w.steps = 0
			sendAbsences(p, wire.Absence{Node: 100 + i + uint64(n), Incarnation: 1, To: epoch, IsFinal: true})
		}
	}
	w.latency = 10 * ms
	w.idle(peers[0], 10*second)
	was := w.nodes[1].core.AbsencesVersion()
	w.idle(peers[0], 10*second)
	if n := w.nodes[1].core.AbsencesVersion() - was; n > 0 {
		t.Errorf("the list has changed %d more times", n)
	}
}

// After a rollback, a run of an earlier release leaves the stored list as it was, whichever members go missing meanwhile.
func TestOutdatedListKeepsMarks(t *testing.T) {
	for _, isOutdated := range []bool{false, true} {
		t.Run(fmt.Sprint("outdated=", isOutdated), func(t *testing.T) {
			w, p := settledNode(t, nil)
			n := &w.nodes[1]
			n.cfg.StoredAbsences = n.core.StoredAbsences()
			w.add(1, "k", "v", 0)
			rec := n.core.Record("k").Clone()
			rec.Disown(1)
			rec.From = core.FromBase
			n.cfg.Stored = []*core.Record{rec}
			if isOutdated {
				n.stored++
			}
			p.close()
			w.run(100 * second)
			w.start(1)
			p = w.admitted(t, 10, 1, wire.Chord)
			w.idle(p, 100*second)
			w.remove(1, "k")
			w.idle(p, 100*second)
			if got := n.core.Record("k").IsExposed(); got != isOutdated {
				t.Errorf("IsExposed = %t, want %t", got, isOutdated)
			}
		})
	}
}

// The node has seen a timestamp from the future, so its absences last until then. A second one must not pass for the first, which has ended.
func TestSecondAbsenceBeforeLatestTimestamp(t *testing.T) {
	w, p := settledNode(t, nil)
	member := core.Origin{Node: 20, Incarnation: 100}
	p.send(describedWith(t, w, member, wire.CapAbsences))
	w.command(1, core.Command{Op: core.OpAdd, Key: "k", Value: "v", Stamp: wire.Stamp{Wall: epoch + hour}})
	suspicion := syskeys.Suspicion(member.Node, w.nodes[1].core.Record(syskeys.Descriptor(member.Node)).Stamp().Wall)
	for i := range 2 {
		w.idle(p, 100*second)
		w.add(1, suspicion, fmt.Sprint(hour), second)
		list := openAbsences(t, w, 1).List
		if len(list) != 1 || list[0].To < epoch+hour {
			t.Fatalf("after departure %d, the list is %v; want one absence that covers the timestamp", i, list)
		}
		list[0].HasEnded = true
		sendAbsences(p, list[0])
	}
}

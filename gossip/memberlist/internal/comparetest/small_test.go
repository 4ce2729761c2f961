package comparetest

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	bridged "github.com/grapevine-go/grapevine/gossip/memberlist"
)

// memberlist is at its best in a small cluster, where each round of gossip reaches every member. The tests in this file keep what
// random plans have found there. Their results do not depend on memberlist's random choices.

// memberlist is still retransmitting the last broadcasts of a partition when it ends. Packets return before the links do, and the
// bridges return to gossip in between.
func TestLastBroadcastsOfAPartition(t *testing.T) {
	for _, members := range []int{2, 3} {
		play(t, bridge, func(w *world) bool {
			w.profile, w.tune = profiles["WAN"], func(p *proc) { p.rebroadcast = neverRebroadcasts }
			all := w.cluster("a", members)
			chatter(all, all, 250*time.Millisecond, 2*time.Second)
			time.Sleep(time.Second)
			w.partition(all[0].ip)
			keepUpdating(all, 250*time.Millisecond, 8*time.Second)
			chatter(all[:1], all, 250*time.Millisecond, 2500*time.Millisecond)
			last := chatter(all[:1], all[1:2], 250*time.Millisecond, time.Second)
			w.blockTCP(drop, all[0].ip)
			time.Sleep(5 * time.Second)
			w.setRule(nil)
			time.Sleep(20 * time.Second)
			if d, a := measure(last), countArrivals(all); d.lost() > 0 || a.replaced > 0 {
				t.Errorf("%d members: the broadcasts of the last second: %v; %d updates have followed their replacements", members, d, a.replaced)
			}
			return true
		})
	}
}

// memberlist needs several intervals for this burst, in which the application makes room for its end.
func TestBurstSlightlyLargerThanTheInbox(t *testing.T) {
	for _, members := range []int{2, 3, 4} {
		d := play(t, bridge, func(w *world) delays {
			w.profile = profiles["local"]
			w.tune = func(p *proc) {
				p.inbox, p.workTime, p.rebroadcast = make(chan string, 256), 10*time.Millisecond, neverRebroadcasts
			}
			all := w.cluster("a", members)
			chatter(all[:1], all, time.Second, 2*time.Second) // the first events of a sender can be late
			sent := burst(all[0], all, 290, 30)
			time.Sleep(10 * time.Second)
			return measure(sent)
		})
		if d.lost() > 0 {
			t.Errorf("%d members: %v", members, d)
		}
	}
}

// gossiping returns n bridges that gossip all broadcasts, because another one has just failed.
func (w *world) gossiping(n int) []*proc {
	all := w.cluster("a", n+1)
	chatter(all, all, 250*time.Millisecond, 2*time.Second)
	all[n].crash(false)
	if until(time.Minute, func() bool { return agree(all) }) == never {
		w.t.Fatal("the members have not noticed the crash")
	}
	return all[:n]
}

func allowPlaintext(c *grapevine.Config) { c.AllowPlaintext = true }

// countEvents counts the events that reach p from now on, and contain part. The bridge must have started with allowPlaintext.
func countEvents(p *proc, part string) *atomic.Int32 {
	events, err := p.list.(*bridged.Memberlist).Grapevine().Subscribe(p.w.t.Context(), "memberlist", nil)
	if err != nil {
		p.w.t.Fatal(err)
	}
	n := new(atomic.Int32)
	go func() {
		for e := range events {
			if data, _ := e.Value(); strings.Contains(string(data), part) {
				n.Add(1)
			}
		}
	}()
	return n
}

// The events of a burst would take the place of its gossip in a bounded inbox. They follow it instead, so nothing is missing.
func TestGossipedBurstPrecedesItsEvents(t *testing.T) {
	const messages = 300
	for _, members := range []int{2, 3} {
		play(t, bridge, func(w *world) bool {
			w.tune = func(p *proc) { p.rebroadcast, p.opts.Configure = neverRebroadcasts, allowPlaintext }
			all := w.gossiping(members)
			events, sent := countEvents(all[1], "b"), burst(all[0], all, messages, 30)
			until(time.Minute, func() bool { return all[0].queue.NumQueued() < messages })
			if n := events.Load(); n > 16 {
				t.Errorf("%d members: %d events have competed with the gossip, want at most the 16 that do not yet make a burst", members, n)
			}
			time.Sleep(10 * time.Second)
			if measure(sent).lost() > 0 {
				t.Errorf("%d members: %v", members, measure(sent))
			}
			return true
		})
	}
}

// The queue no longer has a message after its last transmission, so it cannot invalidate the postponed event.
func TestPostponedEventDoesNotFollowItsReplacement(t *testing.T) {
	const keys = 200
	a := play(t, bridge, func(w *world) arrivals {
		all := w.gossiping(2)
		for range 2 {
			for k := range keys {
				all[0].update(k, 30)
			}
			until(time.Minute, func() bool { return all[0].queue.NumQueued() < keys })
		}
		time.Sleep(20 * time.Second)
		return countArrivals(all)
	})
	if a.first < keys || a.replaced > 0 {
		t.Errorf("the arrivals are %+v, want at least %d, and none after its replacement", a, keys)
	}
}

// If every member published its changed copy of each message, those would crowd out the messages that a member is missing.
func TestChangedCopiesOfAGossipedBurstAreNotPublished(t *testing.T) {
	const members, messages = 5, 300
	play(t, bridge, func(w *world) bool {
		w.tune = func(p *proc) {
			p.inbox, p.workTime, p.rebroadcast = make(chan string, 32), 10*time.Millisecond, reencodes
			p.opts.Configure = allowPlaintext
		}
		all := w.gossiping(members)
		events, sent := countEvents(all[0], " via "), burst(all[0], all, messages, 30)
		time.Sleep(10 * time.Second)
		copies := len(measure(sent)) - measure(sent).lost()
		t.Logf("%d of %d copies were published", events.Load(), copies)
		if 4*int(events.Load()) > copies {
			t.Error("want at most a quarter")
		}
		return true
	})
}

package comparetest

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	ml "github.com/hashicorp/memberlist"
)

// An update is a broadcast that replaces the queued update of the same key. It begins with "=". No member rebroadcasts it, because
// that would disturb the order on memberlist too.
type update struct{ key, msg string }

func (u update) Name() string                    { return u.key }
func (u update) Invalidates(b ml.Broadcast) bool { o, ok := b.(update); return ok && o.key == u.key }
func (u update) Message() []byte                 { return []byte(u.msg) }
func (u update) Finished()                       {}

// update broadcasts the next version of one of p's keys.
func (p *proc) update(n, padding int) {
	key := fmt.Sprint(p.name, ".", p.run, "/", n)
	version := locked(&p.mu, func() int { p.versions[key]++; return p.versions[key] })
	msg := fmt.Sprint("=", key, " ", version, " ", strings.Repeat("x", padding))
	p.record(msg)
	p.queue.QueueBroadcast(update{key, msg})
}

// keepUpdating has each of the writers update one key for a while, in the background.
func keepUpdating(writers []*proc, every, length time.Duration) {
	go func() {
		time.Sleep(time.Millisecond / 3) // two versions would share a round of gossip, whose packets arrive in any order
		for range length / every {
			for _, p := range writers {
				p.update(0, 0)
			}
			time.Sleep(every)
		}
	}()
}

// arrivals counts the calls of NotifyMsg for broadcasts.
type arrivals struct {
	first, repeated int // by whether the member has had the same bytes before
	replaced        int // the updates that have arrived after a later one of their key
}

func (a arrivals) plus(b arrivals) arrivals {
	return arrivals{a.first + b.first, a.repeated + b.repeated, a.replaced + b.replaced}
}

func countArrivals(all []*proc) (sum arrivals) {
	for _, p := range all {
		sum = sum.plus(locked(&p.mu, func() arrivals { return p.arrivals }))
	}
	return sum
}

// noteArrival counts a call of NotifyMsg, even if the inbox then drops the message.
func (p *proc) noteArrival(msg string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.arrived[msg] {
		p.arrivals.repeated++
	} else {
		p.arrived[msg] = true
		p.arrivals.first++
	}
	var key string
	var version int
	if n, _ := fmt.Sscanf(msg, "=%s %d", &key, &version); n < 2 {
		return
	}
	if version < p.versions[key] {
		p.arrivals.replaced++
		p.w.tracef("%s gets version %d of %s after version %d", p.name, version, key, p.versions[key])
	}
	p.versions[key] = max(p.versions[key], version)
}

// disorder returns how the bridge's arrivals are materially worse, or "". It may deliver a quarter more replaced updates than
// memberlist, and so none if memberlist has none. It may repeat a quarter more, plus once what arrives by both protocols.
func disorder(onPlain, onBridge arrivals) string {
	if 4*onBridge.replaced > 5*onPlain.replaced || 4*(onBridge.repeated-onBridge.first) > 5*onPlain.repeated {
		return fmt.Sprintf("the arrivals are %+v, and on memberlist %+v", onBridge, onPlain)
	}
	return ""
}

func TestReplacedValueDoesNotReturn(t *testing.T) {
	afterBurst := func(keys int, pause time.Duration) func(*world, []*proc) {
		return func(_ *world, all []*proc) {
			for k := range keys {
				all[0].update(k, 100)
			}
			time.Sleep(pause)
			for k := range 5 {
				all[0].update(k*keys/5, 100)
			}
		}
	}
	during := func(fault func(*world, []*proc), length time.Duration) func(*world, []*proc) {
		return func(w *world, all []*proc) {
			keepUpdating(all[:4], 250*time.Millisecond, length+20*time.Second)
			time.Sleep(2 * time.Second)
			fault(w, all)
			time.Sleep(length)
			w.setRule(nil)
		}
	}
	block := func(v verdict, n int) func(*world, []*proc) {
		return func(w *world, all []*proc) { w.blockTCP(v, ips(all[:n])...) }
	}
	split := func(w *world, all []*proc) { w.partition(ips(all[:2])...) }
	// The backlog that the first member gets at the end is from the sender's earlier run.
	restart := func(w *world, all []*proc) {
		block(drop, 1)(w, all)
		keepUpdating(all[4:], 250*time.Millisecond, 15*time.Second)
		time.Sleep(16 * time.Second)
		all[4].crash(false)
		again := w.start(w.kind, all[4].name, all[4].ip, all[1])
		withLock(&again.mu, func() { again.run, again.versions = all[4].run, maps.Clone(all[4].versions) }) // it updates the same key
		keepUpdating([]*proc{again}, 250*time.Millisecond, 8*time.Second)
		time.Sleep(10 * time.Second)
		w.setRule(nil)
	}
	// Probes carry broadcasts too, so two versions can leave a sender within one interval. A short stall lets the second overtake.
	stutter := func(w *world, all []*proc) {
		all[4].crash(false) // the bridges then gossip what they publish
		time.Sleep(5 * time.Second)
		keepUpdating(all[:4], 50*time.Millisecond, 25*time.Second)
		for range 40 {
			block(drop, 2)(w, all)
			time.Sleep(120 * time.Millisecond)
			w.setRule(nil)
			time.Sleep(470 * time.Millisecond)
		}
	}
	for _, tt := range sample([]struct {
		name     string
		handling time.Duration
		play     func(*world, []*proc)
	}{
		{"40 keys", 0, afterBurst(40, time.Second)},
		{"slow handler", 10 * time.Millisecond, afterBurst(500, time.Second)},
		{"crash", 0, during(func(_ *world, all []*proc) { all[4].crash(true) }, 20*time.Second)},
		{"legacy member", 0, during(func(w *world, all []*proc) { w.start(plain, "legacy", "", all[0]) }, 5*time.Second)},
		{"TCP stalls", 0, during(block(drop, 1), 2*time.Second)},
		{"TCP is dropped", 0, during(block(drop, 2), 20*time.Second)},
		{"TCP is rejected", 0, during(block(reject, 2), 10*time.Second)},
		{"connections forgotten", 0, during(func(w *world, _ []*proc) { w.forget("") }, 0)},
		{"short partition", 0, during(split, 2*time.Second)},
		{"long partition", 0, during(split, 12*time.Second)},
		{"TCP stutters", 0, stutter},
		{"sender restarts", 0, restart},
		{"500 keys", 0, afterBurst(500, 5*time.Second)},
	}) {
		t.Run(tt.name, func(t *testing.T) {
			p, b := both(t, 1, func(w *world) arrivals {
				w.tune = func(p *proc) { p.rebroadcast, p.handlingTime = neverRebroadcasts, tt.handling }
				tt.play(w, w.cluster("a", 5))
				time.Sleep(time.Minute)
				return countArrivals(w.procs)
			})
			t.Logf("memberlist: %+v; bridge: %+v", p[0], b[0])
			if b[0].first == 0 || b[0].replaced > 0 {
				t.Errorf("%d of the %d updates have arrived after their replacements", b[0].replaced, b[0].first)
			}
			if why := disorder(p[0], b[0]); why != "" {
				t.Error(why)
			}
		})
	}
}

// A member's copies may replace each other too, so the bridge must not gossip one that it has taken from the queue without need.
func TestCopiesOfABurstAreNotGossiped(t *testing.T) {
	const keys, members, transmissions = 100, 8, 4
	a := play(t, bridge, func(w *world) arrivals {
		w.tune = func(p *proc) { p.rebroadcast, p.declaresIDs = reencodes, true }
		all := w.cluster("a", members)
		chatter(all[:1], all, time.Second, 2*time.Second) // the first events of a sender can be late
		burst(all[0], all, keys, 250)
		time.Sleep(time.Minute)
		return countArrivals(all)
	})
	if a.first != (keys+2)*(members-1) || a.repeated > keys*transmissions {
		t.Errorf("the arrivals are %+v, want each message once, and then only its sender's transmissions", a)
	}
}

// The drain of a burst fills its last packet with second transmissions. With a low RetransmitMult, those are the only ones.
func TestBurstKeepsItsTransmissions(t *testing.T) {
	const messages, transmissions = 50, 2
	a := play(t, bridge, func(w *world) arrivals {
		w.profile, w.tune = profiles["local"], func(p *proc) { p.rebroadcast = neverRebroadcasts }
		all := w.cluster("a", 2)
		burst(all[0], all, messages, 30)
		time.Sleep(time.Minute)
		return countArrivals(all)
	})
	if a.first != messages || a.repeated != messages*transmissions {
		t.Errorf("the arrivals are %+v, want %d events and %d transmissions of each", a, messages, transmissions)
	}
}

package comparetest

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	ml "github.com/hashicorp/memberlist"
)

// Two clusters share a pod network, and a pod of the second gets an address that the first has used. memberlist
// merges them only if it exchanges state with that address before it has noticed the failure, so the periodic exchange is off.
func TestReusedAddress(t *testing.T) {
	crash := func(_ *world, p, _ *proc) { p.crash(false) }
	for _, tt := range sample([]struct {
		name   string
		exit   func(w *world, p, seed *proc)
		victim int
		heir   string
		after  time.Duration // the time until the address is reused; 0 means two minutes
		stays  kind          // the kind of the first cluster's other members, if it is not that of the world
		isSame bool          // whether the clusters have the same label and key
	}{
		{name: "crash", exit: crash, victim: 3, heir: "b9"},
		{name: "before the crash is noticed", exit: crash, victim: 3, heir: "b9", after: 2 * time.Second},
		{name: "just after a crash", exit: crash, victim: 3, heir: "b9", after: 8 * time.Second},
		{name: "seed crashes", exit: crash, victim: 0, heir: "b9"},
		{name: "same name", exit: crash, victim: 3, heir: "a3"},
		{name: "same name, label and key", exit: crash, victim: 3, heir: "a3", isSame: true},
		{name: "among native members", exit: crash, victim: 3, heir: "b9", stays: native},
		{name: "seed leaves", exit: func(_ *world, p, _ *proc) { _ = p.leave(5 * time.Second) }, victim: 0, heir: "b9"},
		{name: "moves", victim: 3, heir: "b9", exit: func(w *world, p, seed *proc) {
			p.crash(false)
			time.Sleep(time.Minute)
			w.start(w.kind, p.name, "", seed)
		}},
	}) {
		t.Run(tt.name, func(t *testing.T) {
			p, b := both(t, 1, func(w *world) (hasMerged bool) {
				w.tune = func(p *proc) {
					p.conf.PushPullInterval = 0
					if tt.isSame {
						p.conf.Label, p.conf.SecretKey = "shop", secretKey
					}
				}
				as, bs := w.cluster("a", 4), w.cluster("b", 2)
				if tt.stays != "" && w.kind == bridge {
					w.start(tt.stays, "n", "", as[1])
					time.Sleep(10 * time.Second)
				}
				tt.exit(w, as[tt.victim], as[1])
				time.Sleep(cmp.Or(tt.after, 2*time.Minute))
				heir := w.start(w.kind, tt.heir, as[tt.victim].ip, bs[0])
				time.Sleep(90 * time.Second)
				msg := as[1].broadcast("only for a")
				time.Sleep(5 * time.Second)
				if w.kind == bridge && !as[2].has(msg) {
					t.Error("the broadcast has not arrived in its own cluster")
				}
				return bs[0].lists("a1") || as[1].lists("b0") || heir.lists("n") || heir.has(msg)
			})
			if p[0] || b[0] {
				t.Errorf("the clusters have merged on memberlist: %v, and on the bridge: %v", p[0], b[0])
			}
		})
	}
}

// The members of a healed partition refute their failures. memberlist would gossip that to a member that has just failed,
// and so to the stranger at its address.
func TestHealingAfterAnAddressWasReused(t *testing.T) {
	play(t, bridge, func(w *world) bool {
		w.tune = func(p *proc) { p.conf.PushPullInterval = 0 } // see TestReusedAddress
		as, bs := w.cluster("a", 3), w.cluster("b", 1)
		as[2].crash(false)
		until(time.Minute, func() bool { return agree(as) })
		heir := w.start(bridge, "b9", as[2].ip, bs[0])
		w.partition(as[0].ip)
		until(time.Minute, func() bool { return !as[0].lists("a1") && !as[1].lists("a0") })
		time.Sleep(5 * time.Second) // the news of the failures has been sent
		w.setRule(nil)
		if until(2*time.Minute, func() bool { return agree(as) }) == never || heir.lists("a0") || heir.lists("a1") {
			t.Errorf("the first cluster has the members %v, and the second %v", as[0].members(), heir.members())
		}
		return true
	})
}

// While the application waits in Join for another host, memberlist probes a failed member, whose address a stranger has.
func TestReusedAddressDuringJoin(t *testing.T) {
	play(t, bridge, func(w *world) bool {
		all := w.cluster("a", 4)
		all[3].crash(false)
		stranger := w.start(native, "stranger", all[3].ip)
		for _, p := range all[:3] {
			go p.join(&proc{ip: w.newIP()})
		}
		time.Sleep(time.Minute)
		if all[0].lists("stranger") || stranger.lists("a0") {
			t.Error("the clusters have merged")
		}
		return true
	})
}

func TestShutdownDuringLeave(t *testing.T) {
	both(t, 1, func(w *world) bool {
		p, left := w.cluster("a", 4)[0], make(chan error)
		p.broadcast("farewell")
		go func() { left <- p.list.Leave(5 * time.Second) }()
		time.Sleep(100 * time.Millisecond)
		if err := p.list.Shutdown(); err != nil {
			t.Error(err)
		}
		if err := <-left; err == nil {
			t.Errorf("%s: Leave has succeeded, although Shutdown has interrupted it", w.kind)
		}
		return true
	})
}

func TestDeadAddressIsLeftAlone(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates more than an hour")
	}
	play(t, bridge, func(w *world) bool {
		all := w.cluster("a", 4)
		all[2].crash(false)
		_ = all[3].leave(5 * time.Second)
		time.Sleep(2 * time.Minute) // memberlist gossips to a failed member for a while
		for _, period := range []struct {
			length       time.Duration
			failed, left int
		}{{time.Hour, 45, 0}, {10 * time.Minute, 0, 0}} {
			failed, left := w.contacts(all[2].ip), w.contacts(all[3].ip)
			time.Sleep(period.length)
			if failed, left = w.contacts(all[2].ip)-failed, w.contacts(all[3].ip)-left; failed > period.failed || left > period.left {
				t.Errorf("the failed member was contacted %d times, and the one that left %d times; want at most %+v", failed, left, period)
			}
		}
		return true
	})
}

// The new instance of a name starts at another address before the old one has left.
func TestOverlappingReplacement(t *testing.T) {
	for _, overlap := range []time.Duration{2 * time.Second, 20 * time.Second} {
		play(t, bridge, func(w *world) bool {
			all := w.cluster("a", 4)
			all = append(all, w.start(w.kind, "a3", "", all[0]))
			time.Sleep(overlap)
			_ = all[3].leave(5 * time.Second)
			if until(20*time.Minute, func() bool { return agree(all) }) == never || until(time.Minute, func() bool { return areLinked(all) }) == never {
				t.Errorf("after an overlap of %v, the members are %v, of which %q are legacy", overlap, all[0].members(), all[0].legacy())
			}
			return true
		})
	}
}

// CIDRsAllowed names the pod network, and a proxy makes all streams come from another address.
func TestAllowedCIDRsBehindASidecar(t *testing.T) {
	play(t, bridge, func(w *world) bool {
		w.source = "127.0.0.6"
		w.tune = func(p *proc) { p.conf.CIDRsAllowed, _ = ml.ParseCIDRs([]string{"10.0.0.0/8"}) }
		all := w.cluster("a", 4)
		inside, outside := w.start(native, "n", "", all[0]), w.start(native, "outside", "192.168.0.1", all[0])
		sent := chatter(all, []*proc{inside}, time.Second, 5*time.Second)
		if !areLinked(all) || measure(sent).lost() > 0 {
			t.Errorf("the legacy members are %q, and the native member has %v", all[0].legacy(), measure(sent))
		}
		if outside.lists("a0") || outside.has(sent[0].msg) {
			t.Error("a member outside the allowed network has joined")
		}
		return true
	})
}

func TestLeaveWithAShortTimeout(t *testing.T) {
	for _, tt := range sample([]struct {
		members int
		timeout time.Duration
	}{{4, 400 * time.Millisecond}, {2, 800 * time.Millisecond}, {2, time.Second}}) {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			p, b := both(t, 12, func(w *world) bool {
				all := w.cluster("a", tt.members)
				chatter(all[1:2], all, 100*time.Millisecond, time.Second)
				return all[1].leave(tt.timeout) != nil
			})
			// memberlist itself times out in up to 3% of the runs, because it chooses its targets at random.
			if isTrue := func(b bool) bool { return b }; count(b, isTrue) > count(p, isTrue)+4 {
				t.Errorf("Leave has timed out %d of %d times, and on memberlist %d times", count(b, isTrue), len(b), count(p, isTrue))
			}
		})
	}
}

// A bridge crashes, and comes back as a native member with metadata that Alive refuses.
func TestVetoedSuccessorIsCutOff(t *testing.T) {
	play(t, bridge, func(w *world) bool {
		w.tune = func(p *proc) {
			p.conf.Alive = (veto{})
			if p.kind == native {
				p.meta = "x"
			}
		}
		all := w.cluster("a", 4)
		all[3].crash(false)
		x := w.start(native, "a3", all[3].ip, all[0])
		time.Sleep(time.Minute)
		if d := measure(chatter(all[:3], []*proc{x}, time.Second, 10*time.Second)); d.lost() < len(d) {
			t.Errorf("the refused member has %v", d)
		}
		return true
	})
}

func TestVetoedJoinerReadsNothing(t *testing.T) {
	for _, k := range []kind{bridge, native} {
		for _, by := range []string{"name", "metadata"} {
			for _, isSeed := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/isSeed=%v", k, by, isSeed), func(t *testing.T) {
					play(t, bridge, func(w *world) bool {
						name := map[string]string{"name": "x", "metadata": "y"}[by]
						w.tune = func(p *proc) {
							if p.name != name {
								p.conf.Alive = veto{}
							} else if by == "metadata" {
								p.meta = "x"
							}
						}
						all := w.cluster("a", 4)
						var x *proc
						if isSeed {
							x = w.start(k, name, "")
							all[0].join(x)
						} else {
							x = w.start(k, name, "", all[0])
						}
						sent := chatter(all, []*proc{x}, time.Second, 30*time.Second)
						if d := measure(sent); d.lost() < len(d) || all[0].lists(name) || x.node != nil && x.lists("a0") {
							t.Errorf("the refused member has %v, and lists %v", d, x.members())
						}
						if log := all[0].logged() + x.logged(); strings.Contains(log, "is behind") || strings.Contains(log, "do not last") {
							t.Errorf("the log blames the network:\n%s", log)
						}
						if !areLinked(all) {
							t.Errorf("the legacy members are %q", all[0].legacy())
						}
						return true
					})
				})
			}
		}
	}
}

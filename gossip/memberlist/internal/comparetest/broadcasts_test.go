package comparetest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

const lanInterval = 200 * time.Millisecond

// compareDeliveries plays a scenario n times on each library, and compares all deliveries.
func compareDeliveries(t *testing.T, n int, tol tolerance, scenario func(*world) delays) {
	t.Helper()
	p, b := both(t, n, scenario)
	onPlain, onBridge := slices.Concat(p...), slices.Concat(b...)
	t.Logf("memberlist: %v; bridge: %v", onPlain, onBridge)
	if onPlain.lost() == len(onPlain) {
		t.Error("memberlist has delivered nothing, so the scenario compares nothing")
	}
	if why := tol.lateness(onPlain, onBridge, lanInterval); why != "" {
		t.Error(why)
	}
}

// TCP fails while UDP works.
func TestFaultsOfTCP(t *testing.T) {
	for _, tt := range sample([]struct {
		name   string
		fault  func(w *world, all []*proc)
		length time.Duration
	}{
		{"firewall drops", func(w *world, all []*proc) { w.blockTCP(drop, all[3].ip) }, 90 * time.Second},
		{"firewall drops for most", func(w *world, all []*proc) { w.blockTCP(drop, ips(all[1:4])...) }, 15 * time.Second},
		{"sidecar restarts", func(w *world, all []*proc) { w.blockTCP(reject, all[3].ip) }, 5 * time.Second},
		{"connections forgotten", func(w *world, _ []*proc) { w.forget("") }, 10 * time.Second},
	}) {
		t.Run(tt.name, func(t *testing.T) {
			compareDeliveries(t, 2, tolerance{stretch: forSingles.stretch, margin: 0.01}, func(w *world) delays {
				all := w.cluster("a", 5)
				tt.fault(w, all)
				sent := chatter(all, all, 250*time.Millisecond, tt.length)
				w.setRule(nil)
				time.Sleep(70 * time.Second)
				if w.kind == bridge && count(all, func(p *proc) bool { return len(p.legacy()) > 0 }) > 0 {
					t.Error("the bridges have not linked again")
				}
				return measure(sent)
			})
		})
	}
}

// Two members broadcast the same bytes, but one has lost its links. The receipt for the other's message must not count for its own, because
// all of its later repairs would wait for the missing one.
func TestSameBroadcastWhileTCPFails(t *testing.T) {
	compareDeliveries(t, 1, forSingles, func(w *world) delays {
		w.tune = func(p *proc) { p.rebroadcast = neverRebroadcasts }
		all := w.cluster("a", 3)
		chatter(all, all, time.Second, 3*time.Second) // subscribers hold the first events of each sender
		time.Sleep(5 * time.Second)
		w.blockTCP(drop, all[0].ip)
		all[0].broadcast("same")
		time.Sleep(lanInterval) // so that the receipt precedes the repair of the second one
		all[2].broadcast("same")
		time.Sleep(250 * time.Millisecond)
		sent := chatter(all[:1], all, 250*time.Millisecond, 2*time.Second)
		time.Sleep(10 * time.Second)
		return measure(sent)
	})
}

// What Grapevine catches up on when TCP returns must not fill the inbox ahead of new broadcasts.
func TestLinksReturn(t *testing.T) {
	for _, rebroadcast := range sample([]rebroadcast{reencodes, rebroadcastsNow}) {
		compareDeliveries(t, 3, tolerance{stretch: forSingles.stretch, margin: 0.05}, func(w *world) delays {
			w.tune = func(p *proc) {
				p.inbox, p.workTime, p.rebroadcast = make(chan string, 256), 10*time.Millisecond, rebroadcast
			}
			all := w.cluster("a", 6)
			w.blockTCP(reject, ips(all[:2])...)
			chatter(all, all, 250*time.Millisecond, 20*time.Second)
			w.setRule(nil)
			sent := chatter(all, all, 250*time.Millisecond, 10*time.Second)
			time.Sleep(20 * time.Second)
			return measure(sent)
		})
	}
}

// TCP stalls everywhere, too briefly to end the links. Every bridge then gets the backlog at once, and must not also send all
// of it to its successor.
func TestStalledLinksResume(t *testing.T) {
	compareDeliveries(t, 3, forSingles, func(w *world) delays {
		w.tune = func(p *proc) {
			p.inbox, p.workTime, p.rebroadcast = make(chan string, 256), 10*time.Millisecond, reencodes
		}
		all := w.cluster("a", 8)
		w.blockTCP(drop, ips(all)...)
		chatter(all, all, 250*time.Millisecond, 2500*time.Millisecond)
		w.setRule(nil)
		sent := chatter(all, all, 250*time.Millisecond, 5*time.Second)
		time.Sleep(20 * time.Second)
		return measure(sent)
	})
}

// A bridge that has rebroadcast only what came by gossip must not take its own broadcasts for changed copies.
func TestBridgesBesideALegacyMemberUseTheirLinks(t *testing.T) {
	play(t, bridge, func(w *world) bool {
		all := w.cluster("a", 3)
		legacy := w.start(plain, "legacy", "", all[0])
		time.Sleep(10 * time.Second)
		chatter([]*proc{legacy}, all, 100*time.Millisecond, 2*time.Second)
		w.setRule(func(from, _ string, tcp bool) verdict {
			if from == all[0].ip && !tcp {
				return drop
			}
			return pass
		})
		msg := all[0].broadcast("without packets")
		time.Sleep(time.Second)
		if !all[1].has(msg) || !all[2].has(msg) {
			t.Error("the broadcast has not arrived over the links")
		}
		return true
	})
}

// memberlist still gossips to a member that has just failed, so a broadcast arrives as soon as a partition has ended.
func TestBroadcastRightAfterAPartition(t *testing.T) {
	for _, length := range []time.Duration{8 * time.Second, 20 * time.Second} { // Grapevine suspects the member, or has given it up
		play(t, bridge, func(w *world) bool {
			w.tune = func(p *proc) { p.conf.SuspicionMult, p.conf.SuspicionMaxTimeoutMult = 1, 1 }
			all := w.cluster("a", 3)
			w.partition(all[0].ip)
			time.Sleep(length)
			w.blockTCP(drop, all[0].ip) // links take longer to return than packets
			msg := all[1].broadcast("after the partition")
			time.Sleep(5 * lanInterval)
			if !all[0].has(msg) { // two or three intervals are usual
				t.Errorf("the broadcast has not arrived after a partition of %v", length)
			}
			return true
		})
	}
}

func TestBurstWithBlockedTCP(t *testing.T) {
	compareDeliveries(t, 3, forBursts, func(w *world) delays {
		w.tune = func(p *proc) { p.rebroadcast = neverRebroadcasts }
		all := w.cluster("a", 5)
		w.blockTCP(drop, all[0].ip)
		sent := burst(all[0], all, 300, 100)
		time.Sleep(time.Minute)
		return measure(sent)
	})
}

func TestSlowReliableHandler(t *testing.T) {
	compareDeliveries(t, 1, forSingles, func(w *world) delays {
		w.tune = func(p *proc) { p.directTime = 2 * time.Second }
		all := w.cluster("a", 4)
		go func() {
			for i := range 60 {
				_ = all[1].list.SendReliable(all[3].asNode(), fmt.Append(nil, "!", i))
				time.Sleep(330 * time.Millisecond)
			}
		}()
		sent := chatter(all[:1], all[3:], 100*time.Millisecond, 20*time.Second)
		time.Sleep(10 * time.Second)
		if !all[3].has("!59") {
			t.Error("the reliable messages have not arrived")
		}
		return measure(sent)
	})
}

func TestBurstIntoBoundedInbox(t *testing.T) {
	for _, tt := range sample([]struct {
		members, inbox int
		work           time.Duration
		rebroadcast    rebroadcast
	}{
		{5, 256, 2 * time.Millisecond, reencodes},
		{5, 256, time.Millisecond, rebroadcastsNow},
		{5, 32, 10 * time.Millisecond, rebroadcastsNow},
		{2, 64, 10 * time.Millisecond, neverRebroadcasts},
		{2, 256, time.Millisecond, neverRebroadcasts},
	}) {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			compareDeliveries(t, 1, forBursts, func(w *world) delays {
				w.tune = func(p *proc) {
					p.inbox, p.workTime, p.rebroadcast = make(chan string, tt.inbox), tt.work, tt.rebroadcast
				}
				all := w.cluster("a", tt.members)
				sent := burst(all[0], all, 1000, 30)
				time.Sleep(time.Minute)
				return measure(sent)
			})
		})
	}
}

// Each of these transports ends streams that memberlist would have closed long before.
func TestTransportsThatEndStreams(t *testing.T) {
	const warning = "links do not last"
	for _, tt := range sample([]struct {
		name     string
		lifetime func(dialTimeout time.Duration) time.Duration
		canLast  bool
	}{
		{"at the dial timeout", func(d time.Duration) time.Duration { return d }, true},
		{"after 2s", func(time.Duration) time.Duration { return 2 * time.Second }, false},
		{"after 30s", func(time.Duration) time.Duration { return 30 * time.Second }, false},
	}) {
		t.Run(tt.name, func(t *testing.T) {
			type result struct {
				early, dials int64
				warnings     int
				arrived      delays
			}
			p, b := both(t, 1, func(w *world) (r result) {
				w.lifetime = tt.lifetime
				all := w.cluster("a", 5)
				time.Sleep(45*time.Second - time.Since(w.begin))
				r.early = w.dials.Load()
				time.Sleep(4 * time.Minute)
				w.dials.Store(0)
				sent := chatter(all, all, 2*time.Second, 5*time.Minute)
				time.Sleep(5 * time.Second)
				r.warnings = count(all, func(p *proc) bool { return strings.Contains(p.logged(), warning) })
				r.dials, r.arrived = w.dials.Load(), measure(sent)
				return r
			})
			t.Logf("dials at first and later: memberlist %d and %d, bridge %d and %d", p[0].early, p[0].dials, b[0].early, b[0].dials)
			if tt.canLast && b[0].early > 40 {
				t.Errorf("the bridges have dialed %d streams in the first 45 s, want at most 40", b[0].early)
			}
			if b[0].dials > p[0].dials+10 {
				t.Errorf("the bridges have dialed %d streams in five minutes, and memberlist %d", b[0].dials, p[0].dials)
			}
			if (b[0].warnings == 0) != tt.canLast {
				t.Errorf("%d bridges have logged %q", b[0].warnings, warning)
			}
			if why := forSingles.lateness(p[0].arrived, b[0].arrived, lanInterval); why != "" {
				t.Error(why)
			}
		})
	}
}

// The links of a stable cluster are silent for seconds, which is not an outage.
func TestTransportThatEndsQuietLinks(t *testing.T) {
	if testing.Short() {
		t.Skip("needs minutes of virtual time on five members")
	}
	play(t, bridge, func(w *world) bool {
		w.lifetime = func(time.Duration) time.Duration { return 80 * time.Second }
		all := w.cluster("a", 5)
		time.Sleep(8 * time.Minute)
		if count(all, func(p *proc) bool { return strings.Contains(p.logged(), "links do not last") }) == 0 {
			t.Error("no bridge has noticed that links do not last")
		}
		return true
	})
}

// Resets at irregular times are no reason to give up links, and nor are regular ones if links have lasted before.
func TestResetsDoNotSuspendLinks(t *testing.T) {
	play(t, bridge, func(w *world) bool {
		all := w.cluster("a", 2)
		for _, seconds := range []time.Duration{5, 30, 10, 180, 20, 20, 20, 20, 20} {
			w.cut(all[1].ip)
			time.Sleep(seconds * time.Second)
		}
		if !areLinked(all) {
			t.Errorf("the bridges are not linked:\n%s", all[0].logged())
		}
		return true
	})
}

// Outages that come at regular times break links at a similar age, but are no reason to give them up either.
func TestOutagesDoNotSuspendLinks(t *testing.T) {
	outage := func(v verdict, length time.Duration) func(*world, string) {
		return func(w *world, ip string) {
			w.blockTCP(v, ip)
			time.Sleep(length)
			w.setRule(nil)
		}
	}
	for _, tt := range []struct {
		name   string
		before func(*world)
		fail   func(w *world, ip string)
	}{
		{name: "refused for 1s", fail: outage(reject, time.Second)},
		{name: "refused for 10s", fail: outage(reject, 10*time.Second)},
		{name: "silent until one end times out", fail: func(w *world, ip string) {
			open := slices.DeleteFunc(w.openEnds(), (*end).isClosing)
			w.blockTCP(drop, ip)
			until(time.Minute, func() bool { return slices.ContainsFunc(open, (*end).isClosing) })
			w.setRule(nil)
		}},
		// No dial fails and no frame is held up, so each bridge must know that it has closed the link itself.
		{name: "silent until both ends time out, with a slow Close", fail: (*world).forget, before: func(w *world) {
			w.closesSlowly.Store(true)
		}},
		{name: "silent after a reset", fail: func(w *world, ip string) {
			w.cut(ip)
			outage(drop, 10*time.Second)(w, ip)
		}},
		{name: "resets after a lasting link has timed out", fail: (*world).cut, before: func(w *world) {
			time.Sleep(2 * time.Minute)
			w.forget("")
			time.Sleep(20 * time.Second)
		}},
		{name: "resets of young links, each after an older one has timed out", fail: func(w *world, ip string) {
			open := slices.DeleteFunc(w.openEnds(), (*end).isClosing)
			w.forget("")
			until(time.Minute, func() bool { return count(open, (*end).isClosing) == len(open) })
			time.Sleep(5 * time.Second)
			w.cut(ip)
		}},
	} {
		for _, members := range sample([]int{5, 2}) {
			t.Run(fmt.Sprintf("%s/%d", tt.name, members), func(t *testing.T) {
				play(t, bridge, func(w *world) bool {
					all := w.cluster("a", members)
					if tt.before != nil {
						tt.before(w)
					}
					for range 7 {
						tt.fail(w, all[1].ip)
						time.Sleep(20 * time.Second)
					}
					for _, p := range all {
						if strings.Contains(p.logged(), "links do not last") {
							t.Errorf("%s blames the Transport", p.name)
						}
					}
					if until(time.Minute, func() bool { return areLinked(all) }) == never {
						t.Error("the bridges are not linked")
					}
					return true
				})
			})
		}
	}
}

// No broadcast may be lost while the bridges of a release are replaced one by one, and then brought back.
func TestRollingUpgrade(t *testing.T) {
	if len(releases) == 0 {
		t.Skip("needs the released code: run .ci/released/bridge")
	}
	for _, released := range slices.Sorted(maps.Keys(releases)) {
		t.Run(string(released), func(t *testing.T) { upgradeAndRollBack(t, released) })
	}
}

func upgradeAndRollBack(t *testing.T, released kind) {
	for _, hasKey := range []bool{false, true} {
		d := play(t, released, func(w *world) delays {
			if hasKey {
				w.tune = func(p *proc) { p.conf.SecretKey, p.conf.Label = secretKey, "shop" }
			}
			all := w.cluster("a", 5)
			var sent []sent
			for _, next := range []kind{bridge, released} {
				for i, old := range all {
					others := slices.Delete(slices.Clone(all), i, i+1)
					sent = append(sent, chatter(all[i:i+1], others, 10*time.Millisecond, 30*time.Millisecond)...)
					go old.leave(5 * time.Second)
					sent = append(sent, chatter(others, others, 250*time.Millisecond, 6*time.Second)...)
					all[i] = w.start(next, old.name, []string{old.ip, ""}[i%2], others[0])
					sent = append(sent, chatter(others, others, 250*time.Millisecond, time.Second)...)
					if until(2*time.Minute, func() bool { return agree(all) && areLinked(all) }) == never {
						t.Fatalf("the members do not form one cluster after %s has become a %s", old.name, next)
					}
					sent = append(sent, chatter(all, all, 250*time.Millisecond, 5*time.Second)...)
					time.Sleep(3 * time.Second)
				}
			}
			return measure(sent)
		})
		t.Log(d)
		if d.lost() > 0 {
			t.Errorf("%d broadcasts were lost", d.lost())
		}
	}
}

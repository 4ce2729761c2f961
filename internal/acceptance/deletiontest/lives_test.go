package deletiontest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// TestLives runs the ordinary operation of a cluster. None of it should need an operator.
func TestLives(t *testing.T) {
	live(t, "rolling update, queue over budget", agedBudget, func(l *life) {
		p := l.found("a", "b", "c")
		l.work(p[0], 300, 3*shortDay)
		for i := range 6 {
			l.stop(p[i%3])
			l.work(p[(i+1)%3], 10, time.Second)
			l.ordered(p[i%3])
		}
	})
	for _, jobs := range []int{0, 200} {
		configure := map[int]func(*gossip.Config){200: agedBudget}[jobs]
		live(t, fmt.Sprintf("scale 3-1-0-1-3, %dk jobs at 1", jobs), configure, func(l *life) {
			p := l.found("a", "b", "c")
			l.work(p[0], 10, time.Second)
			l.stop(p[2], p[1])
			l.remove(p[0], flagOff)
			if jobs > 0 {
				l.work(p[0], jobs, 7*shortDay)
			}
			l.stop(p[0])
			l.ordered(p...)
		})
	}
	for _, seeds := range [][]string{nil, {"a", "b", "c"}} {
		kind := map[bool]string{true: "dns", false: "fixed seeds"}[seeds == nil]
		for name, body := range map[string]func(l *life, p []*pod){
			"power loss, ordered up":       func(l *life, p []*pod) { l.crash(p...); l.ordered(p...) },
			"power loss, parallel up":      func(l *life, p []*pod) { l.crash(p...); l.parallel(p...) },
			"down together, parallel up":   func(l *life, p []*pod) { l.stopTogether(p...); l.parallel(p...) },
			"down together, ordered up":    func(l *life, p []*pod) { l.stopTogether(p...); l.ordered(p...) },
			"down reversed, ordered up":    func(l *life, p []*pod) { l.stop(p[2], p[1], p[0]); l.ordered(p...) },
			"down in order, ordered up":    func(l *life, p []*pod) { l.stop(p...); l.ordered(p...) },
			"down together, up with two":   func(l *life, p []*pod) { l.stopTogether(p...); l.dropLastSeed(); l.parallel(p[:2]...) },
			"last to stop is up, c is not": func(l *life, p []*pod) { l.stop(p[0], p[2], p[1]); l.dropLastSeed(); l.parallel(p[:2]...) },
			"power loss, disk lost, same name": func(l *life, p []*pod) {
				l.crash(p...)
				l.parallel(p[0], p[1], l.add("c")[0])
			},
			"power loss, disk lost, new name": func(l *life, p []*pod) {
				l.crash(p...)
				if l.seeds != nil {
					l.seeds = []string{"a", "b", "d"}
				}
				l.parallel(p[0], p[1], l.add("d")[0])
			},
		} {
			live(t, name+", "+kind, nil, func(l *life) {
				l.seeds = seeds
				body(l, l.found("a", "b", "c"))
			})
		}
	}
	live(t, "node replaced while running, then full restart", nil, func(l *life) {
		p := l.found("a", "b", "c")
		l.crash(p[2])
		l.RunFor(10 * time.Minute)
		p[2] = l.add("d")[0]
		l.ordered(p[2])
		l.crash(p...)
		l.parallel(p...)
	})
	live(t, "random names, rolling", nil, func(l *life) {
		p := l.found("a", "b", "c")
		for i := range 9 {
			next := l.add(fmt.Sprint("pod-", i))[0]
			l.ordered(next)
			l.stop(p[i%3])
			p[i%3] = next
		}
	})
	live(t, "random names, all containers crash, one pod replaced", nil, func(l *life) {
		p := l.found("a", "b", "c")
		l.crash(p...)
		l.parallel(p[0], p[1], l.add("d")[0])
	})
	for _, jobs := range []int{70, 200} {
		live(t, fmt.Sprintf("laptop away a week, %dk jobs", jobs), agedBudget, func(l *life) {
			p := l.found("a", "b", "laptop")
			l.work(p[0], 10, time.Second)
			l.isolate(p[2])
			l.write(p[2], "note:offline")
			l.remove(p[0], flagOff)
			l.work(p[0], jobs, 7*shortDay)
			l.hosts.Heal()
		})
	}
	for _, jobs := range []int{1000, 2000} {
		for _, how := range []string{"down", "split"} {
			live(t, fmt.Sprintf("%s for an hour, %dk jobs", how, jobs), burstBudget, func(l *life) { l.away(how, jobs) })
		}
	}
	for name, churn := range map[string]func(l *life, p *pod, key string){
		"ephemeral keys": func(l *life, p *pod, key string) {
			l.check(p.Put(l.Context(), key, nil, &gossip.WriteOptions{Ephemeral: true}))
			p.delete(key)
		},
		"announcements": func(l *life, p *pod, key string) {
			withdraw, err := p.Announce(l.Context(), key, nil)
			l.check(err)
			l.RunFor(time.Second)
			withdraw()
		},
		"keys that expire": func(l *life, p *pod, key string) {
			l.check(p.Put(l.Context(), key, nil, &gossip.WriteOptions{TTL: time.Minute}))
		},
		"keys with a TTL, deleted": func(l *life, p *pod, key string) {
			l.check(p.Put(l.Context(), key, nil, &gossip.WriteOptions{TTL: time.Minute}))
			p.delete(key)
		},
	} {
		live(t, "churn of "+name+", then an import", func(c *gossip.Config) { c.Limits.Tombstones = 131 }, func(l *life) {
			p := l.found("a", "b")
			for i := range 400 {
				churn(l, p[0], fmt.Sprint("session:", i))
				l.RunFor(100 * time.Millisecond)
			}
			l.RunFor(5 * time.Minute)
			l.putDefault(p[0], "flag:default")
		})
	}
	for _, when := range []string{"old default after Start", "new default after Start", "new default in Setup"} {
		live(t, when, agedBudget, func(l *life) {
			p := l.found("a", "b", "c")
			if when == "old default after Start" {
				l.putDefault(p[0], "flag:default")
			}
			l.work(p[0], 200, 2*shortDay)
			next := l.add("d")[0]
			if when == "new default in Setup" {
				l.live = append(l.live, "flag:default")
				next.setup = func(n *grapevine.Node) error {
					return n.Put(l.Context(), "flag:default", []byte("v"), &gossip.WriteOptions{Version: time.Unix(1, 0), NoWait: true})
				}
			}
			l.ordered(next)
			if next.setup == nil {
				l.putDefault(next, "flag:default")
			}
		})
	}
}

func (l *life) dropLastSeed() {
	if l.seeds != nil {
		l.seeds = l.seeds[:len(l.seeds)-1]
	}
}

func (l *life) putDefault(p *pod, key string) {
	l.check(p.Put(l.Context(), key, []byte("v"), &gossip.WriteOptions{Version: time.Unix(1, 0)}))
	l.live = append(l.live, key)
}

// away keeps a node down or cut off while the other finishes the given number of jobs in an hour.
func (l *life) away(how string, jobs int) {
	p := l.found("a", "c")
	l.work(p[0], 10, time.Second)
	if how == "down" {
		l.stop(p[1])
	} else {
		l.isolate(p[1])
		l.write(p[1], "note:offline")
	}
	l.remove(p[0], flagOff)
	l.work(p[0], jobs, time.Hour)
	if got := p[0].Status().Tombstones; jobs != 1000 && got >= jobs {
		l.Errorf("the node holds %d tombstones of %d jobs, so it has evicted none", got, jobs)
	}
	if how == "down" {
		l.ordered(p[1])
	} else {
		l.hosts.Heal()
	}
}

// TestHarm looks for a lost live entry, or for a split that does not heal.
func TestHarm(t *testing.T) {
	// The queue has no job pending when the split begins, so the minority holds no deleted key.
	for _, event := range []string{"nothing", "majority is redeployed", "minority restarts"} {
		for _, key := range []string{"note:offline", "job:offline"} {
			live(t, fmt.Sprintf("split with no deleted key, %s, %s", event, key), agedBudget, func(l *life) {
				p := l.found("a", "b", "c")
				l.isolate(p[2])
				l.write(p[2], key)
				l.RunFor(time.Minute)
				switch event {
				case "majority is redeployed":
					for i, name := range []string{"d", "e"} {
						next := l.add(name)[0]
						next.setup = (*grapevine.Node).Bootstrap
						l.isolate(p[2])
						l.ordered(next)
						l.stop(p[i])
						p[i] = next
					}
				case "minority restarts":
					l.stop(p[2])
					p[2].setup = (*grapevine.Node).Bootstrap
					l.ordered(p[2])
				}
				l.work(p[0], 200, 3*shortDay)
				l.hosts.Heal()
			})
		}
	}
	live(t, "both sides work through a split", agedBudget, func(l *life) {
		p := l.found("a", "b", "c", "d")
		l.work(p[0], 10, time.Second)
		left := l.pending
		l.pending = nil
		l.work(p[2], 10, time.Second)
		l.isolate(p[2:]...)
		l.write(p[0], "note:left")
		l.write(p[2], "note:right")
		l.work(p[2], 200, 2*shortDay)
		l.live, l.pending = append(l.live, l.pending...), left
		l.work(p[0], 200, 2*shortDay)
		l.hosts.Heal()
	})
	live(t, "a node without a disk restarts after a split", agedBudget, func(l *life) {
		p := l.found("a", "b")
		laptop := l.add("laptop")[0]
		laptop.disk = nil
		l.ordered(laptop)
		l.work(p[0], 10, time.Second)
		l.isolate(laptop)
		l.work(p[0], 200, 7*shortDay)
		l.hosts.Heal()
		l.RunFor(10 * time.Minute)
		l.write(laptop, "note:after the split")
		l.RunFor(10 * time.Minute)
		l.stop(laptop)
		l.ordered(laptop)
	})
	live(t, "a confirmed write that only one disk has", agedBudget, func(l *life) {
		p := l.found("a", "b", "c")
		l.work(p[0], 10, time.Second)
		l.isolate(p[2])
		l.write(p[2], "note:confirmed")
		l.crash(p[2])
		l.hosts.Heal()
		l.work(p[0], 200, 3*shortDay)
		l.ordered(p[2])
	})
	live(t, "empty node first, disks later", agedBudget, func(l *life) {
		p := l.found("a", "b", "c")
		for i := range 100 {
			l.write(p[0], fmt.Sprint("flag:", i))
		}
		l.stop(p...)
		blank := l.add("blank")[0]
		l.ordered(blank)
		l.work(blank, 200, 2*shortDay)
		l.ordered(p[2])
		l.parallel(p[:2]...)
	})
	// The live entries share their prefix with the deleted ones, as sessions do.
	for _, event := range []string{"nothing", "restarts"} {
		live(t, "empty node first, busy prefix, then "+event, agedBudget, func(l *life) {
			p := l.found("a", "b", "c")
			for i := range 100 {
				l.write(p[0], fmt.Sprint("job:kept-", i))
			}
			l.stop(p...)
			blank := l.add("blank")[0]
			l.ordered(blank)
			l.work(blank, 200, 2*shortDay)
			if event == "restarts" {
				l.stop(blank)
				l.ordered(blank)
			}
			l.ordered(p...)
		})
	}
	live(t, "node without a disk starts first", agedBudget, func(l *life) {
		p := l.found("a", "b")
		l.write(p[0], "job:kept")
		l.work(p[0], 200, 2*shortDay)
		l.stop(p...)
		cache := l.add("cache")[0]
		cache.disk = nil
		l.ordered(cache)
		l.pending, l.live = nil, append(l.live, l.pending...)
		l.work(cache, 200, 2*shortDay)
		l.ordered(p...)
	})
}

// A node that has persisted a narrow prefix begins to persist everything.
func TestPersistWidens(t *testing.T) {
	live(t, "narrow list becomes everything", agedBudget, func(l *life) {
		l.jobPrefix = "app/jobs/"
		p := l.add("a", "b", "c")
		for _, p := range p {
			p.persist = []string{"app/jobs/"}
		}
		l.parallel(p...)
		p[0].put("app/routes/live")
		l.live = append(l.live, "app/routes/live")
		l.work(p[0], 200, 2*shortDay)
		for _, p := range p {
			l.stop(p)
			p.persist = nil
			l.ordered(p)
		}
		l.crash(p...)
		l.parallel(p...)
	})
}

// Fixed seeds make idle stores wait for the store that has the deletion, even if an empty node starts first.
func TestFixedSeedsProtectIdleStores(t *testing.T) {
	live(t, "empty node first", nil, func(l *life) {
		l.seeds = []string{"a", "b", "c"}
		p := l.found("a", "b", "c")
		l.stop(p[2], p[1])
		l.remove(p[0], flagOff)
		l.stop(p[0])
		p[2] = l.add("c")[0]
		l.concurrently(0, p[1:], func(idle *pod) {
			if idle.try() == nil {
				l.Errorf("%s is ready without the store that has the deletion", idle.name)
			}
		})
		l.parallel(p[2], p[1], p[0])
	})
}

// Without any wait, a stale store shows the key only until the newer store returns.
func TestStaleStoreFirstHeals(t *testing.T) {
	for name, wait := range map[string]func(l *life, p *pod){
		"40 days":     func(l *life, _ *pod) { l.RunFor(40 * shortDay) },
		"over budget": func(l *life, p *pod) { l.work(p, 200, 2*shortDay) },
	} {
		live(t, name, agedBudget, func(l *life) {
			p := l.found("a", "b")
			l.work(p[0], 10, time.Second)
			l.stop(p[1])
			l.remove(p[0], flagOff)
			wait(l, p[0])
			l.stop(p[0])
			l.parallel(p[1])
			l.RunFor(time.Minute)
			l.parallel(p[0])
		})
	}
}

// A node that is missing live entries of a busy prefix must not take them for deleted.
func TestNodeWithNarrowList(t *testing.T) {
	live(t, "prefix removed from the list and added again", agedBudget, func(l *life) {
		p := l.found("a", "b", "c")
		l.work(p[0], 200, 2*shortDay)
		for _, p[2].persist = range [][]string{{"flag:"}, nil} {
			l.stop(p[2])
			l.ordered(p[2])
			l.write(p[0], fmt.Sprint("job:kept-", len(l.live)))
			l.work(p[0], 200, 2*shortDay)
		}
	})
	live(t, "node with a narrow list restarts first", agedBudget, func(l *life) {
		p := l.add("a", "b")
		p[1].persist = []string{"flag:"}
		l.parallel(p...)
		l.write(p[0], flagOn)
		l.write(p[0], "job:kept")
		l.stop(p...)
		l.ordered(p[1])
		l.work(p[1], 200, 2*shortDay)
		l.ordered(p[0])
	})
}

package deletiontest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// deployDaily runs a queue of perDay jobs a day on three nodes, and restarts or replaces them one after another each day.
// The queue turns over once during each deploy.
func (l *life) deployDaily(p []*pod, days, perDay int, replace bool) {
	for d := range days {
		for i := range p {
			if l.stop(p[i]); replace {
				p[i] = l.add(fmt.Sprint("pod-", d, "-", i))[0]
			}
			l.work(p[(i+1)%3], 2, time.Second)
			l.ordered(p[i])
		}
		l.work(p[0], perDay-6, shortDay-140*time.Second)
	}
}

// TestDailyDeploy leaves one disk idle while the others are deployed every day. In a week, the queue finishes 1.6 times as
// many jobs as the budget holds. With five jobs pending, a budget of 131 stands for 5,000 pending jobs, and 655 for 1,000.
func TestDailyDeploy(t *testing.T) {
	for _, tc := range []struct {
		budget, days int
		replace      bool
	}{{131, 7, false}, {131, 14, false}, {131, 30, false}, {655, 30, false}, {131, 7, true}, {131, 30, true}, {655, 30, true}} {
		if !isFull() && tc.days > 7 {
			continue
		}
		configure := func(c *gossip.Config) { c.Limits.Tombstones, c.Timers.TombstoneTTL = tc.budget, shortDay }
		live(t, fmt.Sprintf("budget %d, %d days, new pods %v", tc.budget, tc.days, tc.replace), configure, func(l *life) {
			p := l.found("a", "b", "c", "idle")
			l.work(p[0], 10, time.Second)
			l.stop(p[3])
			l.remove(p[0], flagOff)
			l.deployDaily(p[:3], tc.days, 30*tc.budget/131, tc.replace)
			l.ordered(p[3])
		})
	}
}

// TestExposed covers the ways in which a mark must be set or carried. Each key is written after the last departure.
func TestExposed(t *testing.T) {
	const key = "job:held"
	for name, body := range map[string]func(l *life, p []*pod){
		"deleted before the crash is noticed": func(l *life, p []*pod) {
			l.crash(p[2])
			l.remove(p[0], key)
		},
		"the same, then all others restart": func(l *life, p []*pod) {
			l.crash(p[2])
			l.remove(p[0], key)
			l.RunFor(2 * time.Minute)
			l.crash(p[:2]...)
			l.parallel(p[:2]...)
		},
		"the same, then all others are replaced": func(l *life, p []*pod) {
			l.crash(p[2])
			l.remove(p[0], key)
			for i := range 2 {
				l.RunFor(2 * time.Minute)
				next := l.add(fmt.Sprint("pod-", i))[0]
				l.ordered(next)
				l.stop(p[i])
				p[i] = next
			}
		},
		"power loss just after the deletion": func(l *life, p []*pod) {
			l.isolate(p[2])
			l.check(p[0].Delete(l.Context(), key, &gossip.WriteOptions{Stored: true}))
			l.dead = append(l.dead, key)
			l.crash(p...)
			l.hosts.Heal()
			l.RunFor(time.Hour)
			l.parallel(p[:2]...)
		},
		"overwritten, deleted and written again": func(l *life, p []*pod) {
			l.stop(p[2])
			for _, f := range []func(){func() { p[0].put(key) }, func() { p[1].delete(key) }, func() { p[0].put(key) }} {
				l.RunFor(time.Minute)
				f()
			}
			l.RunFor(time.Minute)
			l.remove(p[1], key)
		},
		"replaced by a value that expires": func(l *life, p []*pod) {
			l.stop(p[2])
			l.RunFor(time.Minute)
			l.check(p[0].Put(l.Context(), key, nil, &gossip.WriteOptions{TTL: time.Minute}))
			l.dead = append(l.dead, key)
		},
		"departure on the other side of a split": func(l *life, p []*pod) {
			l.isolate(p[1:]...)
			l.RunFor(2 * time.Minute)
			p[1].put("job:other")
			l.stop(p[2])
			l.RunFor(2 * time.Minute)
			l.hosts.Heal()
			l.RunFor(3 * time.Minute)
			l.remove(p[0], "job:other")
		},
	} {
		live(t, name, agedBudget, func(l *life) {
			p := l.found("a", "b", "c")
			l.RunFor(2 * time.Minute)
			p[0].put(key)
			l.RunFor(2 * time.Minute)
			body(l, p)
			l.RunFor(2 * time.Minute)
			l.work(p[0], 300, 3*shortDay)
			l.ordered(p[2])
		})
	}
	live(t, "dial-only member", agedBudget, func(l *life) {
		p := l.found("a", "b")
		laptop := l.add("laptop")[0]
		laptop.configure = func(c *gossip.Config) { c.DialOnly = true }
		l.ordered(laptop)
		l.RunFor(2 * time.Minute)
		l.work(p[0], 10, time.Second)
		l.crash(laptop)
		l.work(p[0], 300, 3*shortDay)
		l.ordered(laptop)
	})
}

// TestBackup restores a copy of a disk that was taken while its node was running, so no node has seen a departure.
func TestBackup(t *testing.T) {
	for _, marks := range []string{"few marks", "many marks", "many marks, ProtectDeletions"} {
		if !isFull() && marks != "few marks" {
			continue
		}
		configure := func(c *gossip.Config) {
			if agedBudget(c); marks == "many marks, ProtectDeletions" {
				c.ProtectDeletions = []string{"flag:"}
			}
		}
		live(t, marks, configure, func(l *life) {
			p := l.found("a", "b", "c")
			if marks != "few marks" {
				l.deployDaily(p, 20, 30, false)
			}
			for _, key := range l.pending {
				l.remove(p[0], key)
			}
			l.pending = nil
			l.RunFor(2 * time.Minute)
			for i := range 20 {
				p[0].put(fmt.Sprint("flag:", i))
			}
			l.RunFor(time.Minute)
			backup := p[2].backup()
			for i := range 20 {
				l.remove(p[0], fmt.Sprint("flag:", i))
			}
			l.work(p[0], 200, 3*shortDay)
			l.stop(p[2])
			p[2].disk = backup
			l.ordered(p[2])
		})
	}
}

// TestBackupInBusyPrefix restores a backup that is 80 jobs old, which is within the budget of 131.
func TestBackupInBusyPrefix(t *testing.T) {
	for _, days := range []int{0, 20} {
		if !isFull() && days > 0 {
			continue
		}
		live(t, fmt.Sprint("after ", days, " daily deploys"), agedBudget, func(l *life) {
			p := l.found("a", "b", "c")
			l.deployDaily(p, days, 30, false)
			l.RunFor(2 * time.Minute)
			l.work(p[0], 10, time.Second)
			backup := p[2].backup()
			l.work(p[0], 80, 3*shortDay)
			l.RunFor(2 * shortDay)
			l.stop(p[2])
			p[2].disk = backup
			l.ordered(p[2])
		})
	}
}

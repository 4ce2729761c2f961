package deletiontest

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// The default budget has two parts: 1,310,720 tombstones of any age, and 131,072 that are older than a day.
// Limits.Tombstones sets both, so each life uses a thousandth of the part that applies to it.
func burstBudget(c *gossip.Config) { c.Limits.Tombstones = 1310 }
func agedBudget(c *gossip.Config)  { c.Limits.Tombstones, c.Timers.TombstoneTTL = 131, shortDay }

const (
	shortDay = 6 * time.Minute // stands for a day under agedBudget
	flagOn   = "flag:on"       // never deleted
	flagOff  = "flag:off"      // deleted while a node is away
)

// A life is a world whose nodes set WaitReady, together with the keys that must exist at its end, and those that must not.
type life struct {
	*world
	pods                []*pod
	live, dead, pending []string
	jobPrefix           string
}

func live(t *testing.T, name string, configure func(*gossip.Config), body func(l *life)) {
	t.Run(name, func(t *testing.T) {
		inWorld(t, configure, func(w *world) {
			w.waitReady = true
			l := &life{world: w, jobPrefix: "job:"}
			body(l)
			l.judge()
		})
	})
}

func (l *life) add(names ...string) (pods []*pod) {
	for _, name := range names {
		pods = append(pods, l.pod(name))
	}
	l.pods = append(l.pods, pods...)
	return pods
}

// ordered starts each pod once the previous one is ready, as a StatefulSet does by default. With fixed seeds, the first
// pod of a cluster that is down must wait for the others, which the life then starts.
func (l *life) ordered(pods ...*pod) {
	l.Helper()
	if l.seeds != nil && !slices.ContainsFunc(l.pods, (*pod).isRunning) {
		if err := pods[0].try(); !errors.Is(err, gossip.ErrNotReady) {
			l.Fatalf("with fixed seeds and WaitReady, the start of the first node returns %v, want ErrNotReady", err)
		}
		l.parallel(pods...)
		return
	}
	for _, p := range pods {
		l.check(p.try())
		l.RunFor(2 * time.Second)
	}
}

func (l *life) parallel(pods ...*pod) { l.startTogether(100*time.Millisecond, pods...) }

func (l *life) stopTogether(pods ...*pod) { l.concurrently(0, pods, func(p *pod) { l.stop(p) }) }

// found starts a cluster, and writes two flags.
func (l *life) found(names ...string) []*pod {
	pods := l.add(names...)
	l.parallel(pods...)
	l.write(pods[0], flagOn)
	pods[0].put(flagOff)
	l.RunFor(10 * time.Second)
	return pods
}

func (l *life) write(p *pod, key string) {
	l.check(p.Put(l.Context(), key, []byte("v"), &gossip.WriteOptions{Stored: p.disk != nil && p.persist == nil}))
	l.live = append(l.live, key)
}

func (l *life) remove(p *pod, key string) {
	p.delete(key)
	l.dead = append(l.dead, key)
}

// work adds and finishes n jobs in the given time. Five jobs are pending at any moment.
func (l *life) work(p *pod, n int, d time.Duration) {
	batch := max(1, n/20) // a node writes to its store once for each batch
	for i := range n {
		l.jobs++
		l.pending = append(l.pending, fmt.Sprint(l.jobPrefix, l.jobs))
		p.put(l.pending[len(l.pending)-1])
		if len(l.pending) > 5 {
			l.remove(p, l.pending[0])
			l.pending = l.pending[1:]
		}
		if i%batch == 0 {
			l.RunFor(d / time.Duration(n/batch))
		}
	}
	l.RunFor(30 * time.Second)
}

// judge lets the cluster settle. It then requires that no deleted key is back, that no live key is missing, that a new write
// of each node reaches all others, and that no node has warned about tombstones.
func (l *life) judge() {
	l.RunFor(settling)
	running := slices.DeleteFunc(slices.Clone(l.pods), func(p *pod) bool { return !p.isRunning() })
	if len(running) == 0 {
		l.Fatal("no node is running")
	}
	for _, p := range running {
		l.write(p, "probe:"+p.name)
	}
	l.RunFor(10 * time.Second)
	for _, p := range running {
		p.wantServing(slices.Concat(l.live, l.pending)...)
		if back := slices.DeleteFunc(slices.Clone(l.dead), func(key string) bool { return !p.has(key) }); len(back) > 0 {
			l.Errorf("%s shows the deleted keys %v", p.name, back)
		}
	}
	for _, p := range l.pods {
		if line := p.logged("may reappear"); line != "" {
			l.Errorf("%s has warned without cause: %s", p.name, line)
		}
	}
}

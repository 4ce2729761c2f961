package deletiontest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

const (
	searchBudget = 10                             // Limits.Tombstones in the search
	searchPace   = 5 * time.Minute / searchBudget // the time between two jobs

	// searchTTL is the TombstoneTTL of half of the histories, so that tombstones age during the jobs. A much shorter one would make the
	// search slow, because a node checks its store 48 times per TombstoneTTL.
	searchTTL = 20 * time.Minute
)

// TestAbsences plays random histories of four pods: writes, deletions, stops, crashes, deploys, splits and scaling to zero. At some point
// of each history, one pod finishes ten times as many jobs as the budget holds while another is down or cut off. Meanwhile the others
// are deployed, members come and go, and the absent pod may return too briefly to keep what it has missed. No disk is lost, and every
// pod runs at the end. A key is deleted at most once, and is not written after that.
func TestAbsences(t *testing.T) {
	var runs, atRisk, ended int
	gossiptest.RunSeeds(t, shortrun.Size(4, 1), func(s *gossiptest.Sim) {
		ttl := []time.Duration{0, searchTTL}[s.Rand().IntN(2)]
		w := newWorld(s, func(c *gossip.Config) { c.Limits.Tombstones, c.Timers.TombstoneTTL = searchBudget, ttl })
		h := &history{world: w, deleted: map[string]bool{}, seen: map[sighting]bool{}, gone: map[sighting]bool{}}
		h.run()
		runs++
		if h.isAtRisk {
			atRisk++
		}
		if h.pods[0].Status().Tombstones <= searchBudget {
			ended++
		}
	})
	if t.Failed() {
		return // the counts include the runs that have shrunk the failure
	}
	t.Logf("of %d histories, %d had an absent node with a deleted key during the jobs", runs, atRisk)
	t.Logf("in %d histories, the first pod held no exposed tombstone at the end", ended)
	if runs >= 4 && min(atRisk, 2*ended) < runs/2 {
		t.Error("the search is vacuous")
	}
}

// A sighting is a key on a pod.
type sighting struct {
	pod *pod
	key string
}

// A history is one run of the search, and what its calls have returned.
//
// Each event of a history is one operation of the simulation, which a failure may be shrunk without. An event depends on the state of the
// pods, so it draws from a source of its own, and leaves the later events unchanged whatever it draws.
type history struct {
	*world
	rng  *rand.Rand // the source of the current event
	pods []*pod
	side []*pod // the pods that are cut off from the others

	keys     []string          // the keys whose Put has returned nil, except for the jobs
	deleted  map[string]bool   // those whose Delete has returned nil
	seen     map[sighting]bool // the pod has shown the key
	gone     map[sighting]bool // the pod has deleted the key, or has shown it as absent after the deletion although it had it
	isAtRisk bool
}

// beginEvent replaces h.rng.
func (h *history) beginEvent() { h.rng = rand.New(rand.NewPCG(h.Rand().Uint64(), 0)) }

// do performs f on p as an operation.
func (h *history) do(what string, f func(*pod), p *pod) {
	h.Do(what+" "+p.name, func() { f(p) })
}

// pick returns a random pod that satisfies f, or nil.
func (h *history) pick(f func(*pod) bool) *pod {
	for _, i := range h.rng.Perm(len(h.pods)) {
		if f(h.pods[i]) {
			return h.pods[i]
		}
	}
	return nil
}

func (h *history) run() {
	for _, name := range []string{"a", "b", "c", "d"} {
		h.pods = append(h.pods, h.pod(name))
	}
	h.start(h.pods...)
	h.RunFor(time.Minute) // the marks of keys that are older than the cluster never end
	for range 6 {
		h.write(h.pods[0])
	}
	jobsAt := h.Rand().IntN(20)
	for i := range 20 {
		h.pause()
		h.beginEvent()
		if i == jobsAt {
			h.workDuringAbsence()
		} else {
			h.act()
		}
	}
	h.pause()
	h.beginEvent()
	h.heal()
	for _, i := range h.rng.Perm(len(h.pods)) {
		if p := h.pods[i]; !p.isRunning() {
			h.boot(p)
			h.pause()
		}
	}
	h.RunFor(3 * time.Minute)
	for _, p := range h.pods {
		for _, key := range h.keys {
			if p.has(key) == h.deleted[key] {
				h.Fatalf("at the end, %s shows %s: %t", p.name, key, p.has(key))
			}
		}
	}
}

// pause lets the nodes exchange and persist what they have, and looks at them before and after.
func (h *history) pause() {
	h.observe()
	h.RunFor(5 * time.Second)
	h.observe()
}

// observe reads every key on every running pod.
func (h *history) observe() {
	for _, p := range h.pods {
		for _, key := range h.keys {
			switch s := (sighting{p, key}); {
			case !p.isRunning():
			case p.has(key) && h.gone[s]:
				h.Fatalf("%s has returned to %s", key, p.name)
			case p.has(key):
				h.seen[s] = true
			case h.seen[s] && h.deleted[key] && !h.gone[s]:
				h.check(p.WaitStored(h.Context())) // a crash may undo what the pod has only shown
				h.gone[s] = true
			}
		}
	}
}

// nextKey returns a new key. All keys have one form, so that no rule about prefixes can tell them from the jobs.
func (h *history) nextKey() string {
	h.jobs++
	return fmt.Sprint("token:", h.jobs)
}

func (h *history) write(p *pod) {
	key := h.nextKey()
	h.Logf("put %s on %s", key, p.name)
	h.check(p.Put(h.Context(), key, []byte("v"), &gossip.WriteOptions{Stored: true}))
	h.keys = append(h.keys, key)
}

// remove deletes a random key that p shows, if there is one.
func (h *history) remove(p *pod) {
	for _, i := range h.rng.Perm(len(h.keys)) {
		if key := h.keys[i]; p.has(key) && !h.deleted[key] {
			h.Logf("delete %s on %s", key, p.name)
			h.check(p.Delete(h.Context(), key, &gossip.WriteOptions{Stored: true}))
			h.deleted[key], h.gone[sighting{p, key}] = true, true
			return
		}
	}
}

// boot starts p. That may time out during a split, because the resolver lists nodes that are out of reach.
func (h *history) boot(p *pod) {
	if err := p.try(); err != nil && h.side == nil {
		h.Fatalf("the start of %s has failed: %v", p.name, err)
	}
}

func (h *history) split(side ...*pod) {
	h.isolate(side...)
	h.side = side
}

func (h *history) heal() {
	if h.side != nil {
		h.hosts.Heal()
		h.side = nil
		h.RunFor(time.Duration(h.rng.IntN(120)) * time.Second)
	}
}

// workDuringAbsence makes sure that one pod runs and that another is absent, deletes a key, and then finishes the jobs. Other events
// happen meanwhile, but the absent pod does not return for good.
func (h *history) workDuringAbsence() {
	order, deletesFirst, how := h.rng.Perm(len(h.pods)), h.rng.IntN(2) == 0, h.rng.IntN(3)
	worker, absent := h.pods[order[0]], h.pods[order[1]]
	h.heal()
	if !worker.isRunning() {
		h.boot(worker)
		h.pause()
	}
	if deletesFirst {
		h.do("delete a key on", h.remove, worker) // just before the absence
	}
	h.do([]string{"stop", "crash", "isolate"}[how], func(p *pod) {
		if p.isRunning() {
			[]func(...*pod){h.stop, h.crash, h.split}[how](p)
		}
	}, absent)
	h.do("delete a key on", h.remove, worker)
	for key := range h.deleted {
		h.isAtRisk = h.isAtRisk || h.seen[sighting{absent, key}] && !h.gone[sighting{absent, key}]
	}

	h.Logf("jobs on %s", worker.name)
	for range 10 * searchBudget {
		key := h.nextKey()
		worker.put(key)
		h.RunFor(searchPace)
		worker.delete(key)
		h.beginEvent()
		switch other := h.pods[order[2+h.rng.IntN(2)]]; h.rng.IntN(5 * searchBudget) { // each event happens twice on average
		case 0:
			h.do("delete a key on", h.remove, worker)
		case 1:
			h.do("write a key on", h.write, worker)
		case 2:
			h.toggle(other)
		case 3:
			h.Do("restart all but "+absent.name, func() { h.deploy(worker, h.pods[order[2]], h.pods[order[3]]) })
		case 4:
			h.do("overwrite a key on", h.overwrite, worker)
		case 5:
			h.Do("a new pod joins and leaves", h.passBy)
		case 6:
			h.do("a visit with a broken disk by", h.visit, absent)
		}
	}
}

// deploy restarts those of the pods that are running, one after another.
func (h *history) deploy(pods ...*pod) {
	for _, p := range pods {
		if p.isRunning() && h.side == nil { // during a split, a start may time out
			h.restart(p)
		}
	}
}

// overwrite writes a random key that p shows again.
func (h *history) overwrite(p *pod) {
	if key := h.keys[h.rng.IntN(len(h.keys))]; p.has(key) && !h.deleted[key] {
		h.Logf("overwrite %s on %s", key, p.name)
		h.check(p.Put(h.Context(), key, []byte("w"), &gossip.WriteOptions{Stored: true}))
	}
}

// passBy lets a pod with a new name and no disk join, and leave in good order.
func (h *history) passBy() {
	h.names++
	p := h.diskless(fmt.Sprint("pod-", h.names))
	h.boot(p)
	if p.isRunning() {
		h.stop(p)
	}
}

// visit starts p if it is down, and crashes it minutes later. Its disk stores nothing that the others have sent it.
func (h *history) visit(p *pod) {
	if p.isRunning() {
		return
	}
	h.isolate(p)
	p.configure = func(c *gossip.Config) { c.Resolvers = nil }
	h.start(p)
	p.configure = nil
	repair := p.breakDisk()
	h.hosts.Heal()
	h.RunFor(settling)
	h.crash(p)
	repair()
}

// toggle starts p if it is down, and otherwise stops it or crashes it.
func (h *history) toggle(p *pod) {
	switch {
	case !p.isRunning():
		h.do("start", h.boot, p)
	case h.rng.IntN(3) == 0:
		h.Do("crash "+p.name, func() { h.crash(p) })
	default:
		h.Do("stop "+p.name, func() { h.stop(p) })
	}
}

// act performs exactly one operation.
func (h *history) act() {
	running, down := h.pick((*pod).isRunning), h.pick(func(p *pod) bool { return !p.isRunning() })
	switch n := h.rng.IntN(20); {
	case running == nil, n < 6 && down != nil:
		h.do("start", h.boot, down)
	case n < 8:
		h.do("write a key on", h.write, running)
	case n < 12:
		h.do("delete a key on", h.remove, running)
	case n < 13:
		h.Do("restart all", func() {
			h.deploy(h.pods...)
			h.RunFor(time.Duration(h.rng.IntN(120)) * time.Second)
		})
	case n < 16:
		h.toggle(running)
	case n < 17:
		h.Do("stop all for 40 days", func() {
			for ; running != nil; running = h.pick((*pod).isRunning) {
				h.stop(running)
			}
			h.RunFor(40 * day)
		})
	case h.side != nil:
		h.Do("heal", h.heal)
	default:
		other := h.pods[h.rng.IntN(len(h.pods))]
		h.Do("isolate "+running.name+" and "+other.name, func() { h.split(slices.Compact([]*pod{running, other})...) })
	}
}

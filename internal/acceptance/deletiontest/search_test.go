package deletiontest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

const (
	searchBudget = 10                             // Limits.Tombstones in the search
	searchPace   = 5 * time.Minute / searchBudget // the time between two jobs

	// searchTTL is the TombstoneTTL of every other history, so that tombstones age during the jobs. A much shorter one would make the
	// search slow, because a node checks its store 48 times per TombstoneTTL.
	searchTTL = 20 * time.Minute
)

// TestAbsences plays random histories of four pods: writes, deletions, stops, crashes, deploys, splits and scaling to zero. At some point
// of each history, one pod finishes ten times as many jobs as the budget holds while another is down or cut off. Meanwhile the others
// are deployed, members come and go, and the absent pod may return too briefly to keep what it has missed. No disk is lost, and every
// pod runs at the end. A key is deleted at most once, and is not written after that.
func TestAbsences(t *testing.T) {
	count, first := 40, uint64(1)
	if testing.Short() {
		count = 8
	}
	if text := os.Getenv("GRAPEVINE_ABSENCES"); text != "" {
		if _, err := fmt.Sscanf(text, "%d,%d", &count, &first); err != nil || count < 1 {
			t.Fatalf("GRAPEVINE_ABSENCES is %q, want a count and a first seed, such as 2000,1", text)
		}
	}
	atRisk, ended, failed := 0, 0, 0
	for seed := first; seed < first+uint64(count); seed++ {
		configure := func(c *gossip.Config) {
			c.Limits.Tombstones = searchBudget
			if seed%2 == 0 {
				c.Timers.TombstoneTTL = searchTTL
			}
		}
		isOK := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, configure, func(w *world) {
				h := &history{world: w, rng: rand.New(rand.NewPCG(seed, 1)), deleted: map[string]bool{}, seen: map[sighting]bool{}, gone: map[sighting]bool{}}
				h.run()
				if h.isAtRisk {
					atRisk++
				}
				if h.hasEnded {
					ended++
				}
			})
		})
		if !isOK {
			failed++
		}
	}
	t.Logf("of %d histories, %d failed, and %d had an absent node with a deleted key during the jobs", count, failed, atRisk)
	t.Logf("in %d histories, the first pod held no exposed tombstone at the end", ended)
	if count >= 8 && min(atRisk, 2*ended) < count/2 {
		t.Error("the search is vacuous")
	}
}

// A sighting is a key on a pod.
type sighting struct {
	pod *pod
	key string
}

// A history is one run of the search, and what its calls have returned.
type history struct {
	*world
	rng   *rand.Rand
	steps []string
	pods  []*pod
	side  []*pod // the pods that are cut off from the others

	keys     []string          // the keys whose Put has returned nil, except for the jobs
	deleted  map[string]bool   // those whose Delete has returned nil
	seen     map[sighting]bool // the pod has shown the key
	gone     map[sighting]bool // the pod has deleted the key, or has shown it as absent after the deletion although it had it
	isAtRisk bool
	hasEnded bool // at the end, the tombstones fit the ordinary budget
}

func (h *history) step(format string, args ...any) {
	h.steps = append(h.steps, fmt.Sprintf(format, args...))
}

func (h *history) failf(format string, args ...any) {
	h.Fatalf("%s, after %q", fmt.Sprintf(format, args...), h.steps)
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
	time.Sleep(time.Minute) // the marks of keys that are older than the cluster never end
	for range 6 {
		h.write(h.pods[0])
	}
	jobsAt := h.rng.IntN(20)
	for i := range 20 {
		h.pause()
		if i == jobsAt {
			h.workDuringAbsence()
		} else {
			h.act()
		}
	}
	h.pause()
	h.heal()
	for _, i := range h.rng.Perm(len(h.pods)) {
		if p := h.pods[i]; !p.isRunning() {
			h.boot(p)
			h.pause()
		}
	}
	time.Sleep(3 * time.Minute)
	for _, p := range h.pods {
		if !p.isRunning() {
			h.failf("%s does not start", p.name)
		}
		for _, key := range h.keys {
			if p.has(key) == h.deleted[key] {
				h.failf("at the end, %s shows %s: %t", p.name, key, p.has(key))
			}
		}
	}
	h.hasEnded = h.pods[0].Status().Tombstones <= searchBudget
}

// pause lets the nodes exchange and persist what they have, and looks at them before and after.
func (h *history) pause() {
	h.observe()
	time.Sleep(5 * time.Second)
	h.observe()
}

// observe reads every key on every running pod.
func (h *history) observe() {
	for _, p := range h.pods {
		for _, key := range h.keys {
			switch s := (sighting{p, key}); {
			case !p.isRunning():
			case p.has(key) && h.gone[s]:
				h.failf("%s has returned to %s", key, p.name)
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
	h.step("put %s on %s", key, p.name)
	h.check(p.Put(h.Context(), key, []byte("v"), &gossip.WriteOptions{Stored: true}))
	h.keys = append(h.keys, key)
}

// remove deletes a random key that p shows, if there is one.
func (h *history) remove(p *pod) {
	for _, i := range h.rng.Perm(len(h.keys)) {
		if key := h.keys[i]; p.has(key) && !h.deleted[key] {
			h.step("delete %s on %s", key, p.name)
			h.check(p.Delete(h.Context(), key, &gossip.WriteOptions{Stored: true}))
			h.deleted[key], h.gone[sighting{p, key}] = true, true
			return
		}
	}
}

// boot starts p. That may time out during a split, because the resolver lists nodes that are out of reach.
func (h *history) boot(p *pod) {
	h.step("start %s", p.name)
	if err := p.try(); err != nil && h.side == nil {
		h.failf("the start of %s has failed: %v", p.name, err)
	}
}

func (h *history) split(side ...*pod) {
	h.step("isolate %s %s", side[0].name, side[len(side)-1].name)
	h.isolate(side...)
	h.side = side
}

func (h *history) heal() {
	if h.side != nil {
		h.step("heal")
		h.net.Heal()
		h.side = nil
		time.Sleep(time.Duration(h.rng.IntN(120)) * time.Second)
	}
}

// workDuringAbsence makes sure that one pod runs and that another is absent, deletes a key, and then finishes the jobs. Other events
// happen meanwhile, but the absent pod does not return for good.
func (h *history) workDuringAbsence() {
	h.heal()
	order := h.rng.Perm(len(h.pods))
	worker, absent := h.pods[order[0]], h.pods[order[1]]
	if !worker.isRunning() {
		h.boot(worker)
		h.pause()
	}
	if h.rng.IntN(2) == 0 {
		h.remove(worker) // just before the absence
	}
	switch how := h.rng.IntN(3); {
	case !absent.isRunning():
	case how == 0:
		h.step("stop %s", absent.name)
		h.stop(absent)
	case how == 1:
		h.step("crash %s", absent.name)
		h.crash(absent)
	default:
		h.split(absent)
	}
	h.remove(worker)
	for key := range h.deleted {
		h.isAtRisk = h.isAtRisk || h.seen[sighting{absent, key}] && !h.gone[sighting{absent, key}]
	}

	h.step("jobs on %s", worker.name)
	for range 10 * searchBudget {
		key := h.nextKey()
		worker.put(key)
		time.Sleep(searchPace)
		worker.delete(key)
		switch other := h.pods[order[2+h.rng.IntN(2)]]; h.rng.IntN(5 * searchBudget) { // each event happens twice on average
		case 0:
			h.remove(worker)
		case 1:
			h.write(worker)
		case 2:
			h.toggle(other)
		case 3:
			h.deploy(worker, h.pods[order[2]], h.pods[order[3]])
		case 4:
			h.overwrite(worker)
		case 5:
			h.passBy()
		case 6:
			h.visit(absent)
		}
	}
}

// deploy restarts those of the pods that are running, one after another.
func (h *history) deploy(pods ...*pod) {
	for _, p := range pods {
		if p.isRunning() && h.side == nil { // during a split, a start may time out
			h.step("restart %s", p.name)
			h.restart(p)
		}
	}
}

// overwrite writes a random key that p shows again.
func (h *history) overwrite(p *pod) {
	if key := h.keys[h.rng.IntN(len(h.keys))]; p.has(key) && !h.deleted[key] {
		h.step("overwrite %s on %s", key, p.name)
		h.check(p.Put(h.Context(), key, []byte("w"), &gossip.WriteOptions{Stored: true}))
	}
}

// passBy lets a pod with a new name and no disk join, and leave in good order.
func (h *history) passBy() {
	h.names++
	p := h.diskless(fmt.Sprint("pod-", h.names))
	if h.boot(p); p.isRunning() {
		h.stop(p)
	}
}

// visit starts p if it is down, and crashes it minutes later. Its disk stores nothing that the others have sent it.
func (h *history) visit(p *pod) {
	if p.isRunning() {
		return
	}
	h.step("visit of %s", p.name)
	h.isolate(p)
	p.configure = func(c *gossip.Config) { c.Resolvers = nil }
	h.start(p)
	p.configure = nil
	p.disk.isReadOnly.Store(true)
	h.net.Heal()
	time.Sleep(settling)
	h.crash(p)
}

// toggle starts p if it is down, and otherwise stops it or crashes it.
func (h *history) toggle(p *pod) {
	switch {
	case !p.isRunning():
		h.boot(p)
	case h.rng.IntN(3) == 0:
		h.step("crash %s", p.name)
		h.crash(p)
	default:
		h.step("stop %s", p.name)
		h.stop(p)
	}
}

func (h *history) act() {
	running, down := h.pick((*pod).isRunning), h.pick(func(p *pod) bool { return !p.isRunning() })
	switch n := h.rng.IntN(20); {
	case running == nil, n < 6 && down != nil:
		h.boot(down)
	case n < 8:
		h.write(running)
	case n < 12:
		h.remove(running)
	case n < 13:
		h.deploy(h.pods...)
		time.Sleep(time.Duration(h.rng.IntN(120)) * time.Second)
	case n < 16:
		h.toggle(running)
	case n < 17:
		h.step("stop all")
		for ; running != nil; running = h.pick((*pod).isRunning) {
			h.stop(running)
		}
		time.Sleep(40 * day)
	case h.side != nil:
		h.heal()
	default:
		h.split(slices.Compact([]*pod{running, h.pods[h.rng.IntN(len(h.pods))]})...)
	}
}

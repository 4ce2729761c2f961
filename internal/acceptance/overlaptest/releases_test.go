package overlaptest

import (
	"fmt"
	"testing"
	"time"
)

// TestUpgradeAndRollback passes one store from an earlier release to the current code and back. The current code gets the store by a
// takeover, or by an ordinary start. Each release must open what the other has left, without a warning, and go on with it.
func TestUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	for _, r := range []release{11, 12} {
		for _, size := range []int{100, 50_000} {
			for _, how := range []string{"restart", "takeover"} {
				t.Run(fmt.Sprintf("%v/%d_bytes/%s", r, size, how), func(t *testing.T) {
					r.need(t)
					aimed(t, func(w *world) {
						earlier := pod().of(r)
						old, next := w.deploy(earlier, size)
						w.must(old.shutdown())
						if how == "restart" {
							next.crash()
							next = w.start("upgraded", pod())
						}
						next.wantStoring()
						w.must(next.erase("before1"))
						next.wantShown()
						w.wantIntact(earlier) // as after a crash
						w.must(next.shutdown())

						w.start("rolled-back", earlier).carryOn("before2")
						w.start("upgraded-again", pod()).carryOn("before3")
						w.wantIntact(earlier)
					})
				})
			}
		}
	}
}

// carryOn checks that a process shows all that was confirmed. The process then writes, deletes the victim, compacts the store,
// and stops, all without a warning.
func (p *process) carryOn(victim string) {
	w := p.world
	w.t.Helper()
	p.wantShown()
	p.fill(p.addr, 70, 100)
	w.must(p.erase(victim))
	p.compact()
	w.must(p.shutdown())
	if got := p.logged(""); len(got) > 0 {
		w.t.Errorf("the warnings of %s = %q, want none", p.addr, got)
	}
}

// TestRollbackAtEveryCall crashes the survivor after each call of its takeover. An earlier release must read what is left.
func TestRollbackAtEveryCall(t *testing.T) {
	t.Parallel()
	for _, r := range []release{11, 12} {
		t.Run(r.String(), func(t *testing.T) {
			r.need(t)
			atEveryCall(t, 24, func(w *world, tg *target) {
				next := w.survivor(pod(), 100)
				next.inject(tg.suffers(fault{outcome: crashesAfterEffect}))
				time.Sleep(maxOutage)
				next.crash()

				rolledBack := w.start("rolled-back", pod().of(r))
				rolledBack.wantShown()
				rolledBack.wantStoring()
				w.wantIntact(pod())
			})
		})
	}
}

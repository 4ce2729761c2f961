package tally

import (
	"math"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A history records when the count of an entry grew, so that the node can tell which additions followed a deletion.
// An entry that has been written only once has none.
type history struct {
	steps []historyStep // in order of time; at least two and at most maxHistorySteps
	ttl   time.Duration // of the last write
}

// A historyStep says that a deletion made at or after the time from, and before the next step, removes count.
type historyStep struct {
	from  core.Now // with the corrected wall time
	count uint64
}

// maxHistorySteps bounds the memory of a history. A longer history loses precision; see history.thin.
const maxHistorySteps = 32

// last returns the latest step, whose count is that of the entry.
func (h *history) last() historyStep { return h.steps[len(h.steps)-1] }

// addedAfter returns how much was added after the given time. The result may be too low, but is never too high.
//
// Both clocks must agree that a step is later. The monotonic clock stands still while the machine is suspended, so the steps before a
// suspension look more recent than they are. The same holds for the wall clock after it has been set back.
func (h *history) addedAfter(at core.Now) uint64 {
	next := slices.IndexFunc(h.steps, func(s historyStep) bool { return s.from.Mono > at.Mono && s.from.Wall > at.Wall })
	if next <= 0 {
		return 0
	}
	return h.last().count - h.steps[next-1].count
}

// thin merges two neighboring steps. A deletion made during the earlier step then also removes the additions of the
// later one, so thin chooses the pair that is smallest in relation to everything that has been added since.
func (h *history) thin() {
	best := 0
	least := math.Inf(1)
	for i := 1; i < len(h.steps)-1; i++ {
		before := h.steps[i-1].count
		loss := float64(h.steps[i+1].count-before) / float64(h.last().count-before)
		if loss < least {
			best = i
			least = loss
		}
	}

	h.steps[best].count = h.steps[best+1].count
	h.steps = slices.Delete(h.steps, best+1, best+2)
}

// noteWrite records that the node has raised the count under key from base to total, at the time now.
func (w *Writer) noteWrite(key string, base, total uint64, ttl time.Duration, now core.Now) {
	if base == 0 {
		w.histories.Delete(key)
		return
	}

	v, _ := w.histories.Load(key)
	h, _ := v.(*history)
	if h == nil || h.last().count != base { // the application may have overwritten the entry
		h = &history{steps: []historyStep{{from: core.Now{Mono: math.MinInt64, Wall: math.MinInt64}, count: base}}}
		w.histories.Store(key, h)
	}

	if len(h.steps) == maxHistorySteps {
		h.thin()
	}
	h.steps = append(h.steps, historyStep{from: now, count: total})
	h.ttl = ttl
}

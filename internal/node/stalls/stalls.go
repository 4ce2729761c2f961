// Package stalls reports the calls of the application's code that do not return, and other waits of a node that do not end.
//
// A [Watchdog] samples the activities that are in progress, so a call costs neither a timer nor a reading of the clock. It counts
// samples instead of measuring durations, so a process that is suspended during a call gets no false warning.
package stalls

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/shrink"
)

const (
	interval = 10 * time.Second // between two samples
	patience = 3                // the number of whole intervals without progress after which an activity is stuck
	maxNamed = 8                // the number of activities that one warning names
)

// An Activity is a series of calls, or a wait, that should make progress. It may begin again after it has ended. It must not be
// copied, and its exported fields must not change, after its first use.
type Activity struct {
	Name string // what is stuck, such as `callback "^load:"`
	Hint string // what the stall holds up, and what to do about it
	Tell func() // is called in place of the warning, unless it is nil

	samples atomic.Int32 // the number of samples since the latest progress; written under Watchdog.mu
	place   int32        // 1 plus the index in Watchdog.active, or 0 if the activity is not in progress; guarded by Watchdog.mu
}

func (a *Activity) isStuck() bool { return a.samples.Load() > patience }

// A Watchdog warns once about each activity that has made no progress for half a minute. It is safe for concurrent use. A nil
// *Watchdog watches nothing.
//
// Its timer is set again only while some activity is in progress and has not been reported. The timer uses real time, because a
// test's clock may stand still, leap ahead during a healthy call, or be a mock that expects no further timer.
type Watchdog struct {
	warn        func(what, hint string)
	isSimulated bool
	tickAt      int64 // monotonic time from which Tick takes the next sample; only its caller uses it

	mu       sync.Mutex // guards the fields below
	active   []*Activity
	timer    *time.Timer // nil until it is first needed
	isArmed  bool
	isClosed bool
}

// New returns a Watchdog that passes the names of stuck activities to warn, which must not block. In a simulation, the Watchdog
// starts no timer or goroutine, and relies on [Watchdog.Tick].
func New(warn func(what, hint string), isSimulated bool) *Watchdog {
	return &Watchdog{warn: warn, isSimulated: isSimulated}
}

// Begin starts to watch a, unless a is in progress.
func (w *Watchdog) Begin(a *Activity) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if a.place == 0 {
		w.active = append(w.active, a)
		a.place = int32(len(w.active))
		w.arm()
	}
}

// Step records that a has made progress. It takes a lock only once after each sample.
func (w *Watchdog) Step(a *Activity) {
	if a.samples.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	a.samples.Store(0)
	w.arm() // the activity may have been reported
}

// End stops watching a, if a is in progress. The activity may be nil.
func (w *Watchdog) End(a *Activity) {
	if w == nil || a == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if a.place == 0 {
		return
	}
	last := len(w.active) - 1
	moved := w.active[last]
	w.active[a.place-1] = moved
	moved.place = a.place
	w.active[last] = nil
	w.active = w.active[:last]
	a.place = 0 // after the move, because moved may be a
	a.samples.Store(0)
}

// AfterDone watches a call of the named method of a plugin, from the time when its context is done until end is called. It does
// nothing in a simulation, which must know all goroutines.
func (w *Watchdog) AfterDone(ctx context.Context, method string) (end func()) {
	if w == nil || w.isSimulated {
		return func() {}
	}
	a := &Activity{Name: method, Hint: "the node may find no peers while the call hangs; make it return when its context is done"}
	begun := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		w.Begin(a)
		close(begun)
	})
	return func() {
		if !stop() {
			<-begun
			w.End(a)
		}
	}
}

// Tick takes a sample in a simulation, if one is due at the monotonic time now. Only the event loop may call it.
func (w *Watchdog) Tick(now int64) {
	if w != nil && w.isSimulated && now >= w.tickAt {
		w.tickAt = now + int64(interval)
		w.sample()
	}
}

// Close stops the timer for good.
func (w *Watchdog) Close() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isClosed = true
	if w.timer != nil {
		w.timer.Stop()
	}
}

// arm sets the timer for the next sample, unless it is set. The caller must hold w.mu.
func (w *Watchdog) arm() {
	if w.isArmed || w.isClosed || w.isSimulated {
		return
	}
	w.isArmed = true
	if w.timer == nil {
		w.timer = time.AfterFunc(interval, w.sample)
	} else {
		w.timer.Reset(interval)
	}
}

// sample reports the activities that have just become stuck. Those with the same hint share one warning, because one lock can
// block thousands of callbacks.
func (w *Watchdog) sample() {
	byHint := make(map[string][]string)
	for _, a := range w.findStuck() {
		if a.Tell != nil {
			a.Tell()
		} else {
			byHint[a.Hint] = append(byHint[a.Hint], a.Name)
		}
	}
	for _, hint := range slices.Sorted(maps.Keys(byHint)) {
		w.warn(List(byHint[hint]), hint)
	}
}

// findStuck counts a sample, and returns the activities that have just become stuck. It returns only the first of those that have
// one name, such as the calls of one handler, until none of them is stuck any longer.
func (w *Watchdog) findStuck() (found []*Activity) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isArmed = false
	if w.isClosed {
		return nil
	}
	w.active = shrink.Slice(w.active)

	reported := make(map[string]bool)
	for _, a := range w.active {
		if a.isStuck() {
			reported[a.Name] = true
		}
	}
	for _, a := range w.active {
		if a.isStuck() {
			continue
		}
		a.samples.Add(1)
		if !a.isStuck() {
			w.arm()
		} else if !reported[a.Name] {
			reported[a.Name] = true
			found = append(found, a)
		}
	}
	return found
}

// List joins the first few of the given names in sorted order, and counts the others.
func List(names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if more := len(names) - maxNamed; more > 0 {
		names = append(names[:maxNamed], fmt.Sprint("and ", more, " more"))
	}
	return strings.Join(names, ", ")
}

package main

import (
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	clocktesting "k8s.io/utils/clock/testing"
)

// KubernetesClock adapts the fake clock of k8s.io/utils, so that the nodes and your own code can share it in a test. Move it
// with gossiptest.Advance, which waits for the nodes to react. The real clock needs only clock.From(c.Now, c.AfterFunc).
//
// clock.From is not enough for the fake clock. It calls a timer's function while it holds its lock, so a function that
// reads the time deadlocks. And its Step blocks when a timer that was reset fires for the second time.
func KubernetesClock(c *clocktesting.FakeClock) clock.Manual { return kubernetesClock{c} }

type kubernetesClock struct{ fake *clocktesting.FakeClock }

func (c kubernetesClock) Now() time.Time          { return c.fake.Now() }
func (c kubernetesClock) Advance(d time.Duration) { c.fake.Step(d) }

func (c kubernetesClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	t := &kubernetesTimer{fake: c.fake, f: f}
	t.Reset(d)
	return t
}

// A kubernetesTimer starts a new timer of the fake clock for each Reset, and runs f on a goroutine of its own.
type kubernetesTimer struct {
	fake *clocktesting.FakeClock
	f    func()

	mu      sync.Mutex  // guards the fields below
	pending clock.Timer // nil once the timer has been stopped, or is about to call f
	resets  int         // identifies the call of Reset that has started pending
}

func (t *kubernetesTimer) Stop() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stopLocked()
}

func (t *kubernetesTimer) stopLocked() (wasPending bool) {
	if t.pending == nil {
		return false
	}
	t.pending.Stop() // if it has just fired, fire finds that it is no longer pending
	t.pending = nil
	return true
}

func (t *kubernetesTimer) Reset(d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	wasPending := t.stopLocked()
	t.resets++
	reset := t.resets
	t.pending = t.fake.AfterFunc(max(d, 0), func() { go t.fire(reset) })
	return wasPending
}

// fire calls f, unless the timer was stopped or reset after the given call of Reset.
func (t *kubernetesTimer) fire(reset int) {
	t.mu.Lock()
	isDue := t.resets == reset && t.stopLocked()
	t.mu.Unlock()
	if isDue {
		t.f()
	}
}

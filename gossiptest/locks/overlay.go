package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// edit is a text replacement in a Go source file. The old text must occur exactly once.
type edit struct{ old, new string }

// A change is the patch for one file: a list of edits and text to append. Edits must not add lines, so that line
// numbers in stack traces still match the original files.
type change struct {
	edits []edit
	add   string
}

// changes holds the patches, keyed by path relative to GOROOT/src.
var changes = map[string]change{
	// Make synctest treat a goroutine that waits for a mutex as idle, so that virtual time can advance.
	"runtime/runtime2.go": {edits: []edit{{
		"isIdleInSynctest = [len(waitReasonStrings)]bool{",
		"isIdleInSynctest = [len(waitReasonStrings)]bool{" +
			"waitReasonSyncMutexLock: true, waitReasonSyncRWMutexRLock: true, waitReasonSyncRWMutexLock: true,",
	}}},

	// Make synctest treat a goroutine in a select as idle even if one case receives from a chan struct{} that was
	// created outside the bubble. Libraries keep such channels in package variables, and close them at shutdown or
	// never.
	"runtime/select.go": {edits: []edit{{
		"allSynctest = false",
		"allSynctest = allSynctest && cas.c.elemtype.Size_ == 0 && i >= nsends",
	}}},

	// Run one bubble at a time, because a mutex does not record which bubble holds it.
	"runtime/synctest.go": {
		edits: []edit{{"bubble := &synctestBubble{", "semacquire(&bubbleTurn); defer semrelease(&bubbleTurn); bubble := &synctestBubble{"}},
		// The method lets package internal/sim/seeded detect the overlay.
		add: "\nvar bubbleTurn uint32 = 1\n\nfunc (*Frames) IdleOnLocks() {}\n",
	},

	// Hand a mutex to its waiters in arrival order; without this patch, the order depends on real time. After the
	// patch, only goroutines in a synctest bubble reach Mutex.lockSlow. If the holder is outside the bubble, they
	// spin instead of joining the wait queue.
	"internal/sync/mutex.go": {
		edits: []edit{
			{"import (", `import ("internal/synctest"; "runtime";`},
			{"mutexWaiterShift = iota", "mutexOutside; mutexWaiterShift = iota"},
			{"func (m *Mutex) Lock()", "func (m *Mutex) lock()"},
			{"func (m *Mutex) TryLock()", "func (m *Mutex) tryLock()"},
			{"func (m *Mutex) Unlock()", "func (m *Mutex) unlock()"},
			{"starving := false", "starving := true"},
			// Do not switch to starvation mode, in which the mutex is handed directly to the next waiter, while
			// another waiter is being woken.
			{"if starving && old&mutexLocked != 0", "if starving && old&mutexLocked != 0 && (awoke || old&mutexWoken == 0)"},
			{"new := old", "if old&mutexOutside != 0 { old = m.awaitOutside(); continue }; new := old"},
		},
		add: outsideLockCode,
	},
}

// outsideLockCode is the code appended to the standard library's mutex.go. When a goroutine that is not in a synctest
// bubble locks a mutex, this code sets a flag in the mutex. Goroutines in a bubble that see the flag spin until the
// mutex is released, which keeps virtual time from advancing. Goroutines outside a bubble always spin, so a goroutine
// in the wait queue is always waiting for another goroutine in its bubble.
const outsideLockCode = `
func (m *Mutex) Lock() {
	if synctest.IsInBubble() {
		m.lock()
		return
	}
	for !m.TryLock() {
		runtime.Gosched()
	}
}

func (m *Mutex) TryLock() bool {
	if synctest.IsInBubble() {
		return m.tryLock()
	}
	ok := atomic.CompareAndSwapInt32(&m.state, 0, mutexLocked|mutexOutside)
	if ok && race.Enabled {
		race.Acquire(unsafe.Pointer(m))
	}
	return ok
}

func (m *Mutex) Unlock() {
	if atomic.LoadInt32(&m.state)&mutexOutside == 0 {
		m.unlock()
		return
	}
	if race.Enabled {
		race.Release(unsafe.Pointer(m))
	}
	atomic.AddInt32(&m.state, -mutexLocked-mutexOutside)
}

// awaitOutside returns the state of m once no goroutine outside the bubble holds it.
func (m *Mutex) awaitOutside() int32 {
	for {
		if state := atomic.LoadInt32(&m.state); state&mutexOutside == 0 {
			return state
		}
		runtime.Gosched()
	}
}
`

// overlay applies changes to the source files of g and returns the patched files, keyed by path relative to GOROOT/src.
func overlay(g goInstallation, changes map[string]change) (map[string]string, error) {
	files := make(map[string]string)
	for path, c := range changes {
		data, err := os.ReadFile(filepath.Join(g.GOROOT, "src", filepath.FromSlash(path)))
		if err != nil {
			return nil, fmt.Errorf("%w: install Go with its sources", err)
		}
		text := string(data)
		for _, e := range c.edits {
			if n := strings.Count(text, e.old); n != 1 {
				return nil, fmt.Errorf("%s is not supported: %q occurs %d times in %s: use Go 1.27, or a newer gossiptest/locks", g.GOVERSION, e.old, n, path)
			}
			text = strings.Replace(text, e.old, e.new, 1)
		}
		files[path] = text + c.add
	}
	return files, nil
}

// key returns a directory name that is unique to this Go installation.
func (g goInstallation) key() string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(g.GOVERSION+" "+g.GOROOT)))[:16]
}

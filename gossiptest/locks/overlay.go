package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// edit replaces a text that must occur exactly once in a file of Go's sources.
type edit struct{ old, new string }

// change lists the edits of a file, and what is appended to it. Edits add no lines, so that stack traces fit the
// original files.
type change struct {
	edits []edit
	add   string
}

// changes holds what to change, by path below GOROOT/src.
var changes = map[string]change{
	// Count goroutines that wait for a mutex as idle.
	"runtime/runtime2.go": {edits: []edit{{
		"isIdleInSynctest = [len(waitReasonStrings)]bool{",
		"isIdleInSynctest = [len(waitReasonStrings)]bool{" +
			"waitReasonSyncMutexLock: true, waitReasonSyncRWMutexRLock: true, waitReasonSyncRWMutexLock: true,",
	}}},

	// Count a select as idle, too, if it receives from a chan struct{} that was made outside the bubble:
	// libraries keep such a channel in a package variable, and close it at the end or never.
	"runtime/select.go": {edits: []edit{{
		"allSynctest = false",
		"allSynctest = allSynctest && cas.c.elemtype.Size_ == 0 && i >= nsends",
	}}},

	// Run one bubble at a time: a mutex does not tell which of them holds it.
	"runtime/synctest.go": {
		edits: []edit{{"bubble := &synctestBubble{", "semacquire(&bubbleTurn); defer semrelease(&bubbleTurn); bubble := &synctestBubble{"}},
		add:   "\nvar bubbleTurn uint32 = 1\n",
	},

	// Give a mutex to those that wait for it in the order in which they came: otherwise real time decides. Only
	// goroutines of a bubble get to lockSlow, and none of them queues while the holder is outside.
	"internal/sync/mutex.go": {
		edits: []edit{
			{"import (", `import ("internal/synctest"; "runtime";`},
			{"mutexWaiterShift = iota", "mutexOutside; mutexWaiterShift = iota"},
			{"func (m *Mutex) Lock()", "func (m *Mutex) lock()"},
			{"func (m *Mutex) TryLock()", "func (m *Mutex) tryLock()"},
			{"func (m *Mutex) Unlock()", "func (m *Mutex) unlock()"},
			{"starving := false", "starving := true"},
			// A mutex that is just waking somebody cannot be handed over yet.
			{"if starving && old&mutexLocked != 0", "if starving && old&mutexLocked != 0 && (awoke || old&mutexWoken == 0)"},
			{"new := old", "if old&mutexOutside != 0 { old = m.awaitOutside(); continue }; new := old"},
		},
		add: outside,
	},
}

// outside has a mutex remember that its holder is outside any bubble. Goroutines of a bubble then keep running until
// it is released, which stops virtual time. Goroutines outside never queue, so whoever queues waits for the bubble.
const outside = `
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

// overlay returns the changed files of g by their path below GOROOT/src.
func overlay(g installed) (map[string]string, error) {
	files := make(map[string]string)
	for path, c := range changes {
		data, err := os.ReadFile(filepath.Join(g.GOROOT, "src", filepath.FromSlash(path)))
		if err != nil {
			return nil, fmt.Errorf("%w: install Go with its sources", err)
		}
		text := string(data)
		for _, e := range c.edits {
			if n := strings.Count(text, e.old); n != 1 {
				return nil, fmt.Errorf("%s is not supported: %q occurs %d times in %s: use Go 1.25, 1.26 or 1.27, or a newer gossiptest/locks", g.GOVERSION, e.old, n, path)
			}
			text = strings.Replace(text, e.old, e.new, 1)
		}
		files[path] = text + c.add
	}
	return files, nil
}

// key returns a name for the folder of g's overlay.
func (g installed) key() string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(g.GOVERSION+" "+g.GOROOT)))[:16]
}

package conformance

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// A socket is an open socket of this process. The suites connect only to addresses that they find among these, so they
// never disturb another program, whatever address a plugin reports.
type socket struct {
	fd            int
	network       string // "tcp", "udp" or "unix"
	local, remote string // remote is empty unless the socket is connected
}

// inBubble reports whether the caller runs in a synctest bubble, where real I/O would stop the clock.
func inBubble() bool { return goroutines.Bubble(goroutines.Own()) != "" }

const (
	notAlone    = "other tests are running in parallel; run the suite alone, without t.Parallel"
	releaseRule = "A call must release what it has acquired, whether or not it succeeds."
)

// isAlone reports whether the caller's test is the only one that is running. Only then may a case measure or restrict
// the whole process.
func isAlone() bool {
	running := 0
	for _, stack := range goroutines.All() {
		has := func(function string) bool { return strings.Contains(stack, "\n"+function+"(") }
		if has("testing.tRunner") && !has("testing.(*T).Run") && !has("testing.(*T).Parallel") && goroutines.Bubble(stack) == "" {
			running++
		}
	}
	return running == 1
}

// needProcess skips the case unless it can restrict the file descriptors of the process.
func (tr *trial) needProcess() {
	if !hasDescriptors || inBubble() {
		tr.skip("the case restricts the process; run it on a Unix system, outside a synctest bubble")
	}
	eventually(10*tick, isAlone) // on a busy machine, the goroutine of the previous test may not have exited yet
	if !isAlone() {
		tr.skip(notAlone)
	}
}

// cutConnections breaks the TCP connections that were opened after earlier was listed and have both of their ends in
// this process, as the restart of a server would. It reports whether there were any.
func cutConnections(earlier []socket) (found bool) { return prepareCut(earlier)() }

// prepareCut returns a function that acts like cutConnections, but needs no new file descriptor. It must be called once.
func prepareCut(earlier []socket) (cut func() (found bool)) {
	all := sockets()
	var shutdowns []func()
	for _, s := range all {
		isFarEnd := func(far socket) bool { return far.local == s.remote && far.remote == s.local }
		if s.network == "tcp" && !slices.Contains(earlier, s) && slices.ContainsFunc(all, isFarEnd) {
			shutdowns = append(shutdowns, s.hold())
		}
	}
	// Package net takes the shutdown of a socket that it is still dialing for a spurious wakeup, and waits forever. No
	// server can cause that, so let the dials of these sockets return first.
	isDialing := func(stack string) bool { return strings.Contains(stack, "net.(*netFD).connect(") }
	eventually(time.Second, func() bool { return len(shutdowns) == 0 || !slices.ContainsFunc(dump(), isDialing) })
	return func() bool {
		for _, shutdown := range shutdowns {
			shutdown()
		}
		return len(shutdowns) > 0
	}
}

// liveHeap returns the size of the reachable objects in bytes.
func liveHeap() int {
	runtime.GC()
	runtime.GC() // empties each sync.Pool
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// allocated returns the number of bytes that the process has allocated so far.
func allocated() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.TotalAlloc
}

// postponeGC lets the heap grow by 128 MiB before the next garbage collection, because that closes forgotten files and
// sockets, and so hides a leak that a quiet node would suffer from.
func postponeGC() (resume func()) {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	limit := debug.SetMemoryLimit(-1)
	debug.SetMemoryLimit(min(limit, int64(m.Sys-m.HeapReleased)+128<<20))
	percent := debug.SetGCPercent(-1)
	return sync.OnceFunc(func() {
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(limit)
	})
}

// watchLeaks notes the resources in use. The function that it returns fails the case under rule if they have since grown in
// proportion to n operations, which it calls what. Pools and caches stay below that, and a client gets the time to release what
// it holds until a timeout. The memory is measured only if bytesEach, the most that an operation may keep, is not zero.
func (tr *trial) watchLeaks(ctx context.Context, rule string, bytesEach int) (check func(n int, what string)) {
	stacks := func() []string { g := tr.goroutines(); return slices.Concat(g.waiting, g.locking, g.running) }
	wasAlone, started, open, heap := isAlone(), len(stacks()), len(descriptors()), 0
	if !wasAlone {
		tr.notChecked("leaks of memory and file descriptors, because " + notAlone)
	} else if bytesEach > 0 {
		heap = liveHeap()
	}
	resume := func() {}
	if wasAlone && !inBubble() {
		resume = postponeGC()
		tr.onTest(ctx, func() { tr.undo = resume })
	}
	return func(n int, what string) {
		defer resume()
		slack, measures := 40+n/10, wasAlone && isAlone()
		what = fmt.Sprintf("after %d %s", n, what)
		tr.mustFollow(rule, what, tr.retry(ctx, tr.recovery(), func() error {
			if left := stacks(); len(left)-started > slack {
				return fmt.Errorf("%d more goroutines exist:\n%s", len(left)-started, showStacks(left, left))
			}
			return nil
		}))
		if !measures {
			return
		}
		tr.mustFollow(rule, what, tr.retry(ctx, tr.recovery(), func() error {
			if more := len(descriptors()) - open; more > slack {
				return fmt.Errorf("%d more file descriptors are open", more)
			}
			if bytesEach > 0 {
				if more := liveHeap() - heap; more > 16<<20+n*bytesEach {
					return fmt.Errorf("%d MiB more memory is in use", more>>20)
				}
			}
			return nil
		}))
	}
}

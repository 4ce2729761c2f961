package gossiptest

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// checksPerLimit is the number of times that the watchdog checks for progress during one runner.hangTimeout. A
// goroutine that keeps running without blocking is assumed to be in an infinite loop after hangTimeout multiplied
// by endlessLimits.
const checksPerLimit, endlessLimits = 5, 6

// watch starts a watchdog that prints a diagnosis and exits the process if the run hangs. Exiting is the only option,
// because a hung bubble never returns to the test.
func (r *runner) watch(a attempt) (stop func()) {
	done := make(chan struct{})
	r.progress.Store(nil)
	go func() {
		period := r.hangTimeout / checksPerLimit
		last, st := -1, (*stall)(nil)
		for {
			select {
			case <-done:
				return
			case <-time.After(period):
			}
			p := r.progress.Load()
			// The run has not started yet, so skip this check. If the test was built with gossiptest/locks,
			// synctest bubbles run one at a time, and this run may be waiting for its turn.
			if p == nil {
				continue
			}
			if n := p.count(); n != last {
				last, st = n, newStall(p.bubble)
				continue
			}
			if why := st.check(period, r.hangTimeout); why != "" && p.count() == last {
				fmt.Fprint(os.Stderr, r.hangText(a, p.log.Steps(), why))
				os.Exit(2)
			}
		}
	}()
	return func() { close(done) }
}

// progress is what the watchdog knows about a run that has started.
type progress struct {
	bubble      string // the number of the run's synctest bubble
	log         *simhost.Log
	drainChecks atomic.Int64 // iterations of awaitGoroutines
}

// count returns a number that grows while the run makes progress.
func (p *progress) count() int { return p.log.Steps() + int(p.drainChecks.Load()) }

// A stall is a period in which a run executes no step. Its durations come from a Stopwatch, so they do not grow while
// the run is only waiting for a processor.
type stall struct {
	watch  *goroutines.Stopwatch
	bubble string
	// members holds the IDs of the goroutines that have been seen in the bubble. The runtime takes a goroutine out of
	// its bubble while it helps the garbage collector, and the goroutine may hold a mutex meanwhile.
	members map[string]bool

	total   time.Duration
	waits   string        // where the run's goroutines were blocked at the last check, or "" if any of them was active
	blocked time.Duration // how long waits has stayed the same
}

func newStall(bubble string) *stall {
	return &stall{watch: goroutines.NewStopwatch(), bubble: bubble, members: make(map[string]bool)}
}

// isMember reports whether a goroutine belongs to the run, and not, for example, to a parallel test.
func (st *stall) isMember(stack string) bool {
	id := goroutines.IDOf(stack)
	if goroutines.Bubble(stack) == st.bubble {
		st.members[id] = true
	}
	return st.members[id]
}

// check inspects the goroutines after the watchdog has slept for period, and returns the result of judge.
func (st *stall) check(period, limit time.Duration) string {
	setDebug()
	counted, all := st.watch.Lap(period, st.isMember)
	return st.judge(counted, limit, all)
}

// judge extends the stall by d, at the end of which the goroutines had the given stacks. It explains why the run hangs
// and what to do about it, or returns "" if the run may still continue. A run hangs if all of its goroutines have stayed
// blocked for limit, one of them on something outside the bubble, typically a mutex. It also hangs if it has executed no
// step for several times that long.
func (st *stall) judge(d, limit time.Duration, all []string) string {
	own := slices.DeleteFunc(slices.Clone(all), func(g string) bool { return !st.isMember(g) })
	stuck, busy := blocked(own)
	waits := ""
	if len(stuck) > 0 {
		waits = positions(own)
	}
	st.total += d
	st.blocked += d
	if waits == "" || waits != st.waits {
		st.waits, st.blocked = waits, 0
	}
	switch {
	case st.blocked >= limit-limit/checksPerLimit: // the first check only finds the positions
		return lookupHangAdvice(stuck, own) + describeBlocked(stuck, own, all)
	case st.total < limit*endlessLimits:
		return ""
	case strings.Contains(fmt.Sprint(own), "gossiptest.(*History).Check("):
		return "The function passed to History.Check is too slow. Each operation with an unknown outcome can double the time of a " +
			"linearizability check, so record fewer operations, or set ReadOnly in the Options of package linearizability.\n"
	case len(busy) > 0:
		return lookupHangAdvice(busy, own) + "These goroutines keep running, or are in a system call, and the run makes no progress:\n\n" + strings.Join(busy, "\n\n") + "\n"
	case len(stuck) > 0 && st.total >= 2*limit*endlessLimits: // a loop that spends nearly all of its time waiting
		return lookupHangAdvice(stuck, own) + describeBlocked(stuck, own, all)
	}
	return ""
}

// positions returns a text that stays the same for as long as none of the goroutines gets any further.
func positions(stacks []string) string {
	var b strings.Builder
	for _, g := range stacks {
		if heldOutside(g) { // it spins, so its position varies
			g, _, _ = strings.Cut(g, "\n")
		}
		b.WriteString(goroutines.Position(g))
	}
	return b.String()
}

// earlierFailures formats the failures that a hung run recorded before it hung, or returns "" if it recorded no
// failure. They may explain the hang, because a panic leaves a mutex locked unless the Unlock was deferred.
func (s *Sim) earlierFailures() string {
	if s == nil || !s.mu.TryLock() { // the hung goroutine may hold s.mu
		return ""
	}
	defer s.mu.Unlock()
	if len(s.failures) == 0 {
		return ""
	}
	return "\nThe run failed before it hung. A panic leaves a mutex locked unless the Unlock is deferred.\n" + failuresText(s.failures)
}

// overlayAdvice tells the user how to work around a hang in code that they cannot change.
const overlayAdvice = "use the overlay that lets time pass anyway: " +
	"overlay=$(go run github.com/grapevine-go/grapevine/gossiptest/locks) && export GOFLAGS=\"'-overlay=$overlay'\"\n"

// describeBlocked explains why the goroutines in stuck keep a run from making progress, and what to do about it. own
// holds the stacks of the run, and all those of the process.
func describeBlocked(stuck, own, all []string) string {
	// A goroutine that waits for one of Grapevine's locks is a consequence of the hang if anything else is stuck.
	causes := slices.DeleteFunc(slices.Clone(stuck), awaitsOwnLock)
	if len(causes) == 0 {
		return describeOwnLock(stuck, own)
	}
	first := causes[0]
	text := "A goroutine is blocked by something outside the bubble:\n\n" + strings.Join(causes, "\n\n")
	if heldOutside(first) {
		text += "\n\nA goroutine outside the run holds the mutex: release it before the run, or create it during the run.\n"
		if holders := holders(first, all); len(holders) > 0 {
			text += "These goroutines may hold it:\n\n" + strings.Join(holders, "\n\n") + "\n"
		}
		return text
	}
	if !goroutines.AwaitsMutex(first) {
		text += "\n\nIt may be waiting for a socket, a process, or a channel created before the run. Create that resource during the run, or use a fake. " +
			"If a library keeps this goroutine for the whole process, as metrics libraries do, make it start the goroutine before the run.\n"
		if strings.Contains(first, " [select") {
			text += "If a library keeps the channel in a package variable, as etcd's client does, " + overlayAdvice
		}
		if i := slices.IndexFunc(all, func(g string) bool { return goroutines.IDOf(g) == goroutines.Creator(first) }); i >= 0 {
			text += "It was started by this goroutine:\n\n" + all[i] + "\n"
		}
		return text
	}
	text += "\n\nDo not hold a mutex while waiting for something else: virtual time cannot advance while a goroutine is waiting for the mutex.\n" +
		"If you cannot change the code, " + overlayAdvice
	if holders := holders(first, all); len(holders) > 0 {
		text += "These goroutines are blocked and may hold the mutex:\n\n" + strings.Join(holders, "\n\n") + "\n"
	}
	return text
}

// describeOwnLock explains a hang in which all goroutines in stuck wait for locks of Grapevine. own holds the stacks of
// the run.
func describeOwnLock(stuck, own []string) string {
	for _, g := range own {
		if method := lockedCallback(g); method != "" {
			return "The function passed to " + method + " is called with the simulation locked, so it must not block or use the simulation:\n\n" + g + "\n"
		}
	}
	return "These goroutines are waiting for a lock inside Grapevine. This is a bug in Grapevine, not in your code; please report it:\n\n" +
		strings.Join(stuck, "\n\n") + "\n"
}

// lockedCallback returns the name of the method whose callback a goroutine is running with the simulation locked, or ""
// if it is not running one.
func lockedCallback(stack string) string {
	switch {
	case strings.Contains(stack, "/gossiptest.frameRules.apply("):
		return "Sim.Rule"
	case strings.Contains(stack, "/report.(*Frames).Record("):
		return "Sim.DescribeFrames"
	}
	return ""
}

// awaitsOwnLock reports whether a goroutine is waiting for a mutex that Grapevine's code locks.
func awaitsOwnLock(stack string) bool {
	if !goroutines.AwaitsMutex(stack) && !heldOutside(stack) {
		return false
	}
	lines := strings.Split(stack, "\n")
	for i := 1; i+1 < len(lines); i += 2 {
		function, file := lines[i], lines[i+1]
		if !strings.HasPrefix(function, "sync.") && !strings.HasPrefix(function, "internal/") && !strings.HasPrefix(function, "runtime.") {
			return goroutines.IsLibrary(function, file)
		}
	}
	return false
}

// setDebug adds two settings to GODEBUG. One re-enables rand.Seed, which does nothing by default. The other keeps goroutine labels in
// stack traces, including those of panics, because the runtime turns them off when the process changes GODEBUG. Every run calls
// setDebug, because a test may have changed GODEBUG.
func setDebug() {
	old := os.Getenv("GODEBUG")
	text := old
	for _, setting := range []string{"tracebacklabels=1", "randseednop=0"} {
		if name, _, _ := strings.Cut(setting, "="); !strings.Contains(text, name+"=") {
			text += "," + setting
		}
	}
	if text != old {
		os.Setenv("GODEBUG", strings.TrimPrefix(text, ","))
	}
}

// dump returns the stacks of all goroutines, with their labels, starting with the caller's.
func dump() []string {
	setDebug()
	return goroutines.All()
}

// blocked classifies the stacks of the goroutines of a run. If any of them are active, it returns their stacks in
// busyStacks. Otherwise stuckStacks holds the stacks of those that are blocked on something outside the bubble.
func blocked(own []string) (stuckStacks, busyStacks []string) {
	for _, g := range own {
		head, _, _ := strings.Cut(g, "\n")
		switch {
		case goroutines.IsDurablyBlocked(head), strings.Contains(head, "[synctest."):
		case goroutines.IsActive(g) && !heldOutside(g):
			busyStacks = append(busyStacks, g)
		default:
			stuckStacks = append(stuckStacks, g)
		}
	}
	if len(busyStacks) > 0 {
		return nil, busyStacks
	}
	return stuckStacks, nil
}

// heldOutside reports whether a goroutine is waiting for a mutex that is held outside its synctest bubble. This can
// be detected only if the test was built with the patched mutex from gossiptest/locks, where such a goroutine spins
// in awaitOutside.
func heldOutside(stack string) bool {
	return strings.Contains(stack, "\ninternal/sync.(*Mutex).awaitOutside(")
}

// holders takes the stack of a goroutine that is waiting for a mutex, and returns the stacks of the goroutines that
// may hold that mutex. It picks goroutines that are blocked in the same package as the waiter and on the same
// simulated host, or on any host if the waiter belongs to the test itself. If the mutex is held outside the
// synctest bubble, it picks that package's goroutines outside any bubble.
func holders(stuck string, all []string) (list []string) {
	head, _, _ := strings.Cut(stuck, "\n")
	_, host, _ := strings.Cut(head, ", synctest bubble ")
	pkg, outside := goroutines.Package(stuck), heldOutside(stuck)
	for _, g := range all {
		head, _, _ := strings.Cut(g, "\n")
		waits := goroutines.IsDurablyBlocked(head) && strings.HasSuffix(head, ", synctest bubble "+host)
		switch {
		case outside:
			waits = !strings.Contains(head, "synctest bubble") || strings.Contains(head, "[synctest.Run")
		case hostOf(stuck) == "":
			waits = goroutines.IsDurablyBlocked(head) && goroutines.Bubble(head) == goroutines.Bubble(stuck)
		}
		if waits && pkg != "" && goroutines.Package(g) == pkg {
			list = append(list, g)
		}
	}
	return list
}

// stacksOf formats the stacks of a host's goroutines for appending to a failure message. It returns "" if the host
// has no goroutines.
func stacksOf(host string) string {
	return stacks(func(stack string) bool { return hostOf(stack) == host })
}

// waitsText returns a report line that lists the functions in which the given hosts' goroutines are blocked, or ""
// if none are known.
func waitsText(hosts []int) string {
	count := map[string]int{}
	for _, g := range inBubble(goroutines.Bubble(goroutines.Own())) {
		ofHost := func(host int) bool { return simhost.Name(host) == hostOf(g) }
		if _, name := goroutines.TopFunction(g); name != "" && slices.ContainsFunc(hosts, ofHost) {
			count[name]++
		}
	}
	if len(count) == 0 {
		return ""
	}
	var places []string
	for _, name := range slices.Sorted(maps.Keys(count)) {
		places = append(places, fmt.Sprintf("%s (%d)", name, count[name]))
	}
	return fmt.Sprintf("  the goroutines of %s are blocked in: %s\n", names(hosts), strings.Join(places, ", "))
}

// hostOf returns the host name from the labels in a goroutine's stack, or "" if it has no host label. It strips
// the quotes that Go prints around some labels.
func hostOf(stack string) string {
	head, _, _ := strings.Cut(stack, "\n")
	_, host, _ := strings.Cut(strings.ReplaceAll(head, `"`, ""), "node: ")
	host, _, _ = strings.Cut(host, ".")
	return host
}

// testStack formats the stack of the test function for appending to a failure message.
func testStack() string {
	return stacks(func(stack string) bool {
		return strings.Contains(stack, "created by github.com/grapevine-go/grapevine/internal/sim/simhost.(*World).Run ")
	})
}

// cleanupStacks formats the stacks of the cleanups that finishCleanups has started, for appending to a failure message.
func cleanupStacks() string {
	return stacks(func(stack string) bool {
		return strings.Contains(stack, "created by github.com/grapevine-go/grapevine/gossiptest.(*Sim).finishCleanups ")
	})
}

// stacks formats the stacks of the goroutines in the caller's synctest bubble for which the predicate returns true.
// The result begins with a colon and a newline, or is "" if no stack matches.
func stacks(wanted func(stack string) bool) string {
	list := slices.DeleteFunc(inBubble(goroutines.Bubble(goroutines.Own())), func(g string) bool { return !wanted(g) })
	if len(list) == 0 {
		return ""
	}
	text := ":\n" + strings.Join(list, "\n\n")
	if strings.Contains(text, "Lock (durable)") { // only the runtime patched by gossiptest/locks prints this goroutine state
		text += "\nThe lock is never released. If it is a sync.RWMutex, a goroutine outside the run may hold it."
	}
	return text
}

// describeLeaks describes the goroutines that remain in a synctest bubble, grouped by stack. The result is "" if all of
// them belong to allowedPackages.
func describeLeaks(bubble string, allowedPackages []string) string {
	const shown = 5
	stacks, count := inBubble(bubble), map[string]int{}
	stacks = slices.DeleteFunc(stacks, func(g string) bool { return slices.Contains(allowedPackages, goroutines.Package(g)) })
	if len(stacks) == 0 {
		return ""
	}
	libraries := map[string]bool{}
	for _, g := range stacks {
		count[goroutines.Functions(g)]++
		if pkg := goroutines.Package(g); pkg != "" && strings.Contains(g, "@v") { // "@v" in a file path indicates a dependency in the module cache
			libraries[fmt.Sprintf("%q", pkg)] = true
		}
	}
	text := fmt.Sprintf("goroutines leaked by the run: %d", len(stacks))
	places := 0
	for _, g := range stacks {
		place := goroutines.Functions(g)
		if n := count[place]; n > 0 {
			places++
			if places <= shown {
				text += fmt.Sprintf("\n\n%d of them:\n%s", n, g)
			}
			count[place] = 0
		}
	}
	if places > shown {
		text += fmt.Sprintf("\nand %d more stacks", places-shown)
	}
	if len(libraries) > 0 {
		text += fmt.Sprintf("\n\nIf a library leaks them even though you closed everything it returned, call Sim.AllowLeaks(%s).",
			strings.Join(slices.Sorted(maps.Keys(libraries)), ", "))
	}
	return text
}

// inBubble returns the stacks of the goroutines in a bubble, except the one that synctest uses to run it.
func inBubble(bubble string) (stacks []string) {
	for _, g := range dump() {
		if head, _, _ := strings.Cut(g, "\n"); goroutines.Bubble(head) == bubble && !strings.Contains(head, "synctest.Run") {
			stacks = append(stacks, g)
		}
	}
	return stacks
}

// awaitGoroutines advances virtual time, for up to about leakTimeout, so that goroutines waiting on timers can
// exit. It returns as soon as the synctest bubble contains only the two goroutines that synctest.Test itself
// starts. Goroutines outside the bubble are not counted, because other tests may start or stop them meanwhile.
// awaitGoroutines must be called inside the bubble, because virtual time stops once the bubble's function returns.
func (r *runner) awaitGoroutines() {
	bubble := goroutines.Bubble(goroutines.Own())
	for wait := 10 * time.Millisecond; wait < leakTimeout && len(inBubble(bubble)) > 2; wait += wait / 4 {
		time.Sleep(wait / 4)
		r.progress.Load().drainChecks.Add(1)
	}
}

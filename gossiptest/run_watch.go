package gossiptest

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// checksPerLimit is the number of times that the watchdog checks for progress during one runner.hangTimeout. A
// goroutine that keeps running without blocking is assumed to be in an infinite loop after hangTimeout multiplied
// by endlessLimits.
const checksPerLimit, endlessLimits = 5, 6

// watch starts a watchdog that prints a diagnosis and exits the process if the run hangs. A run counts as hung if
// the simulator has executed no event for r.hangTimeout while a goroutine in the synctest bubble is blocked on
// something outside it, typically a mutex. It also counts as hung if a goroutine runs for several times that long
// without blocking. Exiting is the only option, because a hung bubble never returns to the test.
func (r *runner) watch(a attempt) (stop func()) {
	done := make(chan struct{})
	r.progress.Store(nil)
	go func() {
		tick := time.NewTicker(r.hangTimeout / checksPerLimit)
		defer tick.Stop()
		last, still := -1, 0
		for {
			select {
			case <-done:
				return
			case <-tick.C:
			}
			log := r.progress.Load()
			// The run has not started yet, so skip this check. If the test was built with gossiptest/locks,
			// synctest bubbles run one at a time, and this run may be waiting for its turn.
			if log == nil {
				continue
			}
			steps := log.Steps()
			if n := steps + int(r.drainChecks.Load()); n != last {
				last, still = n, 0
				continue
			}
			if still++; still < checksPerLimit {
				continue
			}
			if why := describeHang(still >= checksPerLimit*endlessLimits); why != "" {
				fmt.Fprint(os.Stderr, r.hangText(a, steps, why))
				os.Exit(2)
			}
		}
	}()
	return func() { close(done) }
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
	"overlay=$(go run github.com/grapevine-go/grapevine/gossiptest/locks) && go test -overlay \"$overlay\" .\n"

// describeHang explains why a run is making no progress and what to do about it. It returns "" if the run may still
// continue. overdue is true once the run has stalled for so long that even goroutines that are still running should be
// reported as hung.
func describeHang(overdue bool) string {
	all := dump()
	stuck, busy := blocked(all)
	switch {
	case len(stuck) > 0:
		text := "A goroutine is blocked by something outside the bubble:\n\n" + strings.Join(stuck, "\n\n")
		if heldOutside(stuck[0]) {
			text += "\n\nA goroutine outside the run holds the mutex: release it before the run, or create it during the run.\n"
			if holders := holders(stuck[0]); len(holders) > 0 {
				text += "These goroutines may hold it:\n\n" + strings.Join(holders, "\n\n") + "\n"
			}
			return text
		}
		if !strings.Contains(stuck[0], " [sync.") {
			text += "\n\nIt may be waiting for a socket, a process, or a channel created before the run. Create that resource during the run, or use a fake. " +
				"If a library keeps this goroutine for the whole process, as metrics libraries do, make it start the goroutine before the run.\n"
			if strings.Contains(stuck[0], " [select") {
				text += "If a library keeps the channel in a package variable, as etcd's client does, " + overlayAdvice
			}
			if starter := creatorStack(stuck[0]); starter != "" {
				text += "It was started by this goroutine:\n\n" + starter + "\n"
			}
			return text
		}
		text += "\n\nDo not hold a mutex while waiting for something else: virtual time cannot advance while a goroutine is waiting for the mutex.\n" +
			"If you cannot change the code, " + overlayAdvice
		if holders := holders(stuck[0]); len(holders) > 0 {
			text += "These goroutines are blocked and may hold the mutex:\n\n" + strings.Join(holders, "\n\n") + "\n"
		}
		return text
	case overdue && strings.Contains(fmt.Sprint(all), "gossiptest.(*History).Check("):
		return "The function passed to History.Check is too slow. Each operation with an unknown outcome can double the time of a " +
			"linearizability check, so record fewer operations, or set ReadOnly in the Options of package linearizability.\n"
	case overdue && len(busy) > 0:
		return "These goroutines keep running, or are in a system call, and the run makes no progress:\n\n" + strings.Join(busy, "\n\n") + "\n"
	}
	return ""
}

// setDebug adds two settings to GODEBUG. One makes stack traces, including those of panics, show goroutine labels.
// The other re-enables rand.Seed, which has been a no-op since Go 1.24. Every run calls setDebug, because a test
// may have changed GODEBUG.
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

// blocked classifies the stacks of the goroutines that are in a synctest bubble. If any of them are running, it
// returns their stacks in busyStacks. Otherwise stuckStacks holds the stacks of those that are blocked on something
// outside the bubble.
func blocked(all []string) (stuckStacks, busyStacks []string) {
	for _, g := range all {
		head, _, _ := strings.Cut(g, "\n")
		switch {
		case !strings.Contains(head, "synctest bubble"), strings.Contains(head, "(durable)"), strings.Contains(head, "synctest.Wait"):
		case strings.Contains(g, "gossiptest.dump("): // skip awaitGoroutines, which is only waiting for the watchdog's stack dump to finish
		case heldOutside(g):
			stuckStacks = append(stuckStacks, g)
		case strings.Contains(head, "[running"), strings.Contains(head, "[runnable"),
			strings.Contains(head, "[syscall"): // count a system call as running, because a slow disk is not a hang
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

// creatorStack returns the stack of the goroutine that started the one with the given stack, or "" if the creator
// has exited.
func creatorStack(stack string) string {
	_, id, _ := strings.Cut(stack, " in goroutine ")
	id, _, _ = strings.Cut(id, "\n")
	return goroutines.Stack(id)
}

// holders takes the stack of a goroutine that is waiting for a mutex, and returns the stacks of the goroutines that
// may hold that mutex. It picks goroutines that are blocked in the same package as the waiter and on the same
// simulated host, or on any host if the waiter belongs to the test itself. If the mutex is held outside the
// synctest bubble, it picks that package's goroutines outside any bubble.
func holders(stuck string) (list []string) {
	head, _, _ := strings.Cut(stuck, "\n")
	_, host, _ := strings.Cut(head, ", synctest bubble ")
	pkg, outside := goroutines.Package(stuck), heldOutside(stuck)
	for _, g := range dump() {
		head, _, _ := strings.Cut(g, "\n")
		waits := strings.Contains(head, "(durable)") && strings.HasSuffix(head, ", synctest bubble "+host)
		switch {
		case outside:
			waits = !strings.Contains(head, "synctest bubble") || strings.Contains(head, "[synctest.Run")
		case hostOf(stuck) == "":
			waits = strings.Contains(head, "(durable)") && goroutines.Bubble(head) == goroutines.Bubble(stuck)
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
// the quotes that Go 1.26 prints around labels.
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
			if places++; places <= shown {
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
		r.drainChecks.Add(1)
	}
}

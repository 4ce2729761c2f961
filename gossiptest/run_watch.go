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

// checksPerLimit is how often watch checks for progress within the permitted time. endless is how
// many times that time must pass before a running goroutine counts as an endless loop.
const checksPerLimit, endlessLimits = 5, 6

// watch ends the process if a run makes no progress: there has been no step for a while, and a
// goroutine of the bubble waits for something outside it, typically a mutex. It also ends the
// process if a goroutine has been running for much longer. The test cannot end in these cases.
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
			if log == nil { // the bubble has not begun: with the overlay of gossiptest/locks, it awaits its turn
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
				fmt.Fprintf(os.Stderr, "gossiptest: %s hangs with seed %d after %d steps. %s%s\nreplay: GOSSIPTEST_SEED=%d go test %s-run '%s' .\n",
					r.name, a.seed, steps, why, r.current.Load().earlierFailures(), a.seed, tags(), pattern(r.name))
				os.Exit(2)
			}
		}
	}()
	return func() { close(done) }
}

// failedBefore describes the failures of a run that hangs, "" if there are none. They may be the
// cause: a panic leaves a mutex locked that is not unlocked by a defer.
func (s *Sim) earlierFailures() string {
	if s == nil || !s.mu.TryLock() { // the goroutine that hangs may hold it
		return ""
	}
	defer s.mu.Unlock()
	if len(s.failures) == 0 {
		return ""
	}
	return "\nThe run failed before it hung. A panic leaves mutexes locked, except those that a defer unlocks.\n" + failuresText(s.failures)
}

// letTimePass names the cure for code that cannot be changed.
const overlayAdvice = "let time pass: go test -overlay \"$(go run github.com/grapevine-go/grapevine/gossiptest/locks)\" .\n"

// hang describes what blocks a run without progress, "" if the run may still continue. late says
// that a running goroutine has used up its time.
func describeHang(late bool) string {
	stuck, busy := blocked(dump())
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
			text += "\n\nIt waits for something outside the bubble: a socket, a process, or a channel created before the run. Create it during the run, or use a fake. " +
				"If a library keeps this goroutine for the whole process, as metrics do, have it start the goroutine before the run.\n"
			if strings.Contains(stuck[0], " [select") {
				text += "If a library keeps the channel in a package variable, as etcd's client does, " + overlayAdvice
			}
			if starter := creatorStack(stuck[0]); starter != "" {
				text += "This goroutine has started it:\n\n" + starter + "\n"
			}
			return text
		}
		text += "\n\nDo not hold a mutex while waiting for something else: virtual time stands still as long as a goroutine waits for the mutex.\n" +
			"If you cannot change the code, " + overlayAdvice
		if holders := holders(stuck[0]); len(holders) > 0 {
			text += "These goroutines are waiting, and may hold the mutex:\n\n" + strings.Join(holders, "\n\n") + "\n"
		}
		return text
	case late && len(busy) > 0:
		return "These goroutines keep running, or are in a system call, and the run makes no progress:\n\n" + strings.Join(busy, "\n\n") + "\n"
	}
	return ""
}

// setDebug makes stack traces show the labels of goroutines, especially those of panics. It also makes
// rand.Seed work, which has no effect since Go 1.24 otherwise. Each run calls it: a test may set GODEBUG.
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

// dump returns the stacks of all goroutines with their labels, the calling one first.
func dump() []string {
	setDebug()
	return goroutines.All()
}

// blocked returns, of all stacks, those of a bubble's goroutines that are blocked by something outside the
// bubble. If any goroutines are running, it returns those instead.
func blocked(all []string) (stuck, busy []string) {
	for _, g := range all {
		head, _, _ := strings.Cut(g, "\n")
		switch {
		case !strings.Contains(head, "synctest bubble"), strings.Contains(head, "(durable)"), strings.Contains(head, "synctest.Wait"):
		case strings.Contains(g, "gossiptest.dump("): // awaitGoroutines waits for this very dump
		case heldOutside(g):
			stuck = append(stuck, g)
		case strings.Contains(head, "[running"), strings.Contains(head, "[runnable"),
			strings.Contains(head, "[syscall"): // a slow disk is no hang
			busy = append(busy, g)
		default:
			stuck = append(stuck, g)
		}
	}
	if len(busy) > 0 {
		return nil, busy
	}
	return stuck, nil
}

// heldOutside reports whether a goroutine waits for a mutex that is held outside its bubble. Only the overlay of
// gossiptest/locks can tell. The goroutine keeps running then.
func heldOutside(stack string) bool {
	return strings.Contains(stack, "\ninternal/sync.(*Mutex).awaitOutside(")
}

// starter returns the stack of the goroutine that has started another one, "" if it has ended.
func creatorStack(stack string) string {
	_, id, _ := strings.Cut(stack, " in goroutine ")
	id, _, _ = strings.Cut(id, "\n")
	return goroutines.Stack(id)
}

// holders returns the stacks of goroutines that may hold the mutex for which another one waits: they wait in
// the same package on the same host, or are in that package outside any bubble if the mutex is held there.
// The test belongs to no host, and may wait for any.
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

// stacksOf returns the stacks of a host's goroutines after a line break, "" if there are none.
func stacksOf(host string) string {
	return stacks(func(stack string) bool { return hostOf(stack) == host })
}

// waitsText says in which functions the goroutines of hosts wait, "" if that is unknown.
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
	return fmt.Sprintf("  the goroutines of %s wait in: %s\n", names(hosts), strings.Join(places, ", "))
}

// hostOf returns the host in the labels of a goroutine's stack, "" if there is none. Labels are in quotes up
// to Go 1.26.
func hostOf(stack string) string {
	head, _, _ := strings.Cut(stack, "\n")
	_, host, _ := strings.Cut(strings.ReplaceAll(head, `"`, ""), "node: ")
	host, _, _ = strings.Cut(host, ".")
	return host
}

// testStack returns the stack of the test function in the same form.
func testStack() string {
	return stacks(func(stack string) bool {
		return strings.Contains(stack, "created by github.com/grapevine-go/grapevine/internal/sim/simhost.(*World).Run ")
	})
}

// stacks returns the stacks that are wanted, of goroutines in the caller's bubble.
func stacks(wanted func(stack string) bool) string {
	list := slices.DeleteFunc(inBubble(goroutines.Bubble(goroutines.Own())), func(g string) bool { return !wanted(g) })
	if len(list) == 0 {
		return ""
	}
	text := ":\n" + strings.Join(list, "\n\n")
	if strings.Contains(text, "Lock (durable)") { // only with the overlay of gossiptest/locks
		text += "\nNobody releases the lock. If it is a sync.RWMutex, a goroutine outside the run may hold it."
	}
	return text
}

// describeLeaks describes the goroutines that are left in a bubble, grouped by their stacks, "" if all of
// them belong to the packages that may leave some.
func describeLeaks(bubble string, may []string) string {
	const shown = 5
	stacks, count := inBubble(bubble), map[string]int{}
	stacks = slices.DeleteFunc(stacks, func(g string) bool { return slices.Contains(may, goroutines.Package(g)) })
	if len(stacks) == 0 {
		return ""
	}
	libraries := map[string]bool{}
	for _, g := range stacks {
		count[goroutines.Functions(g)]++
		if pkg := goroutines.Package(g); pkg != "" && strings.Contains(g, "@v") { // in the path of a file
			libraries[fmt.Sprintf("%q", pkg)] = true
		}
	}
	text := fmt.Sprintf("goroutines are left after the end of the run: %d", len(stacks))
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
		text += fmt.Sprintf("\nand %d places more", places-shown)
	}
	if len(libraries) > 0 {
		text += fmt.Sprintf("\n\nIf a library leaves them although you have closed all that it gave you, call Sim.AllowLeaks(%s).",
			strings.Join(slices.Sorted(maps.Keys(libraries)), ", "))
	}
	return text
}

// inBubble returns the stacks of the goroutines in a bubble, except that of synctest itself.
func inBubble(bubble string) (stacks []string) {
	for _, g := range dump() {
		if head, _, _ := strings.Cut(g, "\n"); goroutines.Bubble(head) == bubble && !strings.Contains(head, "synctest.Run") {
			stacks = append(stacks, g)
		}
	}
	return stacks
}

// awaitGoroutines lets virtual time pass so that goroutines can end by themselves. It is called inside the
// bubble, since no time passes after the bubble's function has returned. It stops early if only the two
// goroutines of synctest.Test are left in the bubble. Others of the process may end or begin meanwhile.
func (r *runner) awaitGoroutines() {
	bubble := goroutines.Bubble(goroutines.Own())
	for wait := 10 * time.Millisecond; wait < leakTimeout && len(inBubble(bubble)) > 2; wait += wait / 4 {
		time.Sleep(wait / 4)
		r.drainChecks.Add(1)
	}
}

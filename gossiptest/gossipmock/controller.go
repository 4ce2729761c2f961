package gossipmock

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/golang/mock/gomock"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// T is the subset of a test's methods that a controller needs. Both *testing.T, inside or outside a
// testing/synctest bubble, and *gossiptest.Sim implement it.
type T interface {
	gomock.TestHelper         // reports failures
	FailNow()                 // exits the calling goroutine
	Cleanup(func())           // registers a function to call when the test is over
	Context() context.Context // canceled when the test function returns
	Name() string             // returns the name of the test
}

// NewController returns a controller for the mocks in this package and for mocks that mockgen generates for your
// own interfaces. When the test finishes, it fails if an expected call is missing; you do not need to call Finish.
//
// It differs from gomock.NewController when an unexpected call comes from a goroutine other than the test's, as a
// node's calls do. golang/mock exits only that goroutine, so a test that waits for the goroutine's work hangs
// forever. This controller gives the test half a second to finish, or longer if the machine is busy. After that, it prints the
// unexpected call and the stack of the goroutine that called NewController, which shows what the test is waiting
// for, and exits the process. The package's remaining tests then do not run. This also works in a testing/synctest
// bubble, even if its virtual time has stopped.
//
// Only the first unexpected call is reported. Later unexpected calls on the same controller exit their goroutines
// silently.
func NewController(t T) *gomock.Controller {
	t.Helper()
	return newController(t, testTimeout, cleanupTimeout)
}

func newController(t T, testTimeout, cleanupTimeout time.Duration) *gomock.Controller {
	r := &reporter{T: t, creator: goroutines.ID(), testTimeout: testTimeout, cleanupTimeout: cleanupTimeout}
	context.AfterFunc(t.Context(), func() { r.returned.Store(true) })
	t.Cleanup(func() { r.over.Store(true) })
	return gomock.NewController(r)
}

// After a failure, the test function must return within testTimeout and its cleanups must finish within
// cleanupTimeout, both as a goroutines.Stopwatch measures them. Cleanups are given more time because they may stop a
// node that is waiting for a peer to time out.
const (
	testTimeout    = 500 * time.Millisecond
	cleanupTimeout = 10 * time.Second
	pollInterval   = 100 * time.Millisecond
)

// reporter is the gomock.TestReporter of a controller. After a failure, it checks that the test finishes.
type reporter struct {
	T
	creator string // ID of the goroutine that called NewController

	testTimeout, cleanupTimeout time.Duration

	failed   atomic.Bool // Fatalf was called
	returned atomic.Bool // the test function has returned
	over     atomic.Bool // the cleanups registered after NewController have returned
}

// Fatalf reports a failure and exits the calling goroutine.
func (r *reporter) Fatalf(format string, args ...any) {
	r.Helper()
	if r.failed.Swap(true) {
		r.FailNow()
	}
	text := fmt.Sprintf(format, args...)
	runOutsideBubble(func() { r.watch(text) })
	r.T.Fatalf("%s", text)
}

// watch exits the process if the test does not finish in time.
func (r *reporter) watch(text string) {
	if !endsWithin(&r.returned, r.testTimeout) {
		r.exit(text, r.testTimeout)
	}
	if !endsWithin(&r.over, r.cleanupTimeout) {
		r.exit(text, r.testTimeout+r.cleanupTimeout)
	}
}

// endsWithin reports whether isOver becomes true within the timeout. It polls, because the test may be in a bubble,
// whose channels cannot be used from outside.
func endsWithin(isOver *atomic.Bool, timeout time.Duration) bool {
	ctx, cancel := goroutines.WithTimeout(context.Background(), timeout)
	defer cancel()
	for ctx.Err() == nil && !isOver.Load() {
		time.Sleep(pollInterval)
	}
	return isOver.Load()
}

func (r *reporter) exit(text string, waited time.Duration) {
	place := cmp.Or(goroutines.Stack(r.creator), "(the goroutine that called NewController has exited)")
	fmt.Fprintf(os.Stderr, "gossipmock: %s: %s\nThe test did not finish within %v of this failure. It is waiting here:\n\n%s\n", r.Name(), text, waited, place)
	os.Exit(2)
}

// runOutsideBubble runs f on a goroutine that is not in any synctest bubble, so that f sees real time and the bubble
// does not wait for it. To get such a goroutine, it registers a cleanup with runtime.AddCleanup and forces a garbage
// collection; the runtime runs cleanups outside all bubbles.
func runOutsideBubble(f func()) {
	runtime.AddCleanup(new(*int), func(f func()) { go f() }, f)
	runtime.GC()
}

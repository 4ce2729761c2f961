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

// T is the part of a test that a controller needs: a *testing.T, also in a testing/synctest bubble,
// or a *gossiptest.Sim.
type T interface {
	gomock.TestHelper         // receives failures
	FailNow()                 // ends the calling goroutine
	Cleanup(func())           // registers a function to call when the test is over
	Context() context.Context // ends with the test function
	Name() string             // name of the test
}

// NewController returns a controller for the mocks of this package, and for those that mockgen
// generates for your interfaces. At the end of the test, the test fails if an expected call is
// missing; you need not call Finish.
//
// It differs from gomock.NewController if an unexpected call comes from another goroutine than the test's, as
// the calls of a node do. golang/mock only ends that goroutine, so a test that waits for the goroutine's work
// waits for ever. This controller gives the test half a second of real time to end by itself. Then it ends
// the process, and prints the unexpected call and the stack of the goroutine that called NewController, which
// shows what the test is waiting for. Other tests of the package do not run in that case. All this also works
// in testing/synctest bubbles, even if their time stands still.
//
// Only the first unexpected call is reported. Later ones on the same controller end their
// goroutines silently.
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

// Real time that a test has to end after a failure: first its function, and then its cleanups,
// which may wait for a node that is giving up on a peer.
const (
	testTimeout    = 500 * time.Millisecond
	cleanupTimeout = 10 * time.Second
)

// reporter is the T of a controller. After a failure it checks that the test ends.
type reporter struct {
	T
	creator string // ID of the goroutine that called NewController

	testTimeout, cleanupTimeout time.Duration

	failed   atomic.Bool // Fatalf was called
	returned atomic.Bool // the test function has returned
	over     atomic.Bool // the cleanups have returned as well, except those registered before NewController
}

// Fatalf reports a failure and ends the calling goroutine.
func (r *reporter) Fatalf(format string, args ...any) {
	r.Helper()
	if r.failed.Swap(true) {
		r.FailNow()
	}
	text := fmt.Sprintf(format, args...)
	outside(func() { r.watch(text) })
	r.T.Fatalf("%s", text)
}

// watch ends the process if the test does not end in time.
func (r *reporter) watch(text string) {
	time.Sleep(r.testTimeout)
	if !r.returned.Load() {
		r.exit(text, r.testTimeout)
	}
	time.Sleep(r.cleanupTimeout)
	if !r.over.Load() {
		r.exit(text, r.testTimeout+r.cleanupTimeout)
	}
}

func (r *reporter) exit(text string, waited time.Duration) {
	place := cmp.Or(goroutines.Stack(r.creator), "(the goroutine that called NewController has exited)")
	fmt.Fprintf(os.Stderr, "gossipmock: %s: %s\nThe test did not finish within %v of this failure. It is waiting here:\n\n%s\n", r.Name(), text, waited, place)
	os.Exit(2)
}

// outside calls f on a goroutine outside any bubble, so that f sees real time and the bubble does
// not wait for it. It uses a runtime cleanup, which runs on such a goroutine.
func outside(f func()) {
	runtime.AddCleanup(new(*int), func(f func()) { go f() }, f)
	runtime.GC()
}

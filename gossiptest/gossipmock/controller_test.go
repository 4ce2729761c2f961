package gossipmock_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang/mock/gomock"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/gossiptest/gossipmock"
	"github.com/grapevine-go/grapevine/storage"
)

// child is the environment variable that tells a child process which test in children to run.
const child = "GOSSIPMOCK_CHILD"

// forgetful returns a mock store that expects no calls, as if the test's author had forgotten that a node writes to
// it.
func forgetful(t gossipmock.T) storage.Store { return forgetfulOf(gossipmock.NewController(t)) }

func forgetfulOf(ctrl *gomock.Controller) storage.Store {
	s := gossipmock.NewMockStore(ctrl)
	s.EXPECT().Get(gomock.Any(), gomock.Any()).Return(nil, storage.ErrNotFound).AnyTimes()
	return s
}

// waiting waits for the result of a goroutine that an unexpected call has terminated.
func waiting(t *testing.T, s storage.Store) {
	done := make(chan struct{})
	go func() {
		_ = s.Put(context.Background(), "k", nil)
		close(done)
	}()
	<-done
}

// node starts a node and waits for an entry that is never written.
func node(t *testing.T) {
	// A node that cannot write during its start fails the test by itself, so only the next write reaches the mock.
	var memory storage.Memory
	var hasStarted atomic.Bool
	mock := forgetful(t)
	store := &gossipfake.Store{Base: &memory, PutFunc: func(ctx context.Context, key string, value []byte) error {
		if hasStarted.Swap(false) {
			return mock.Put(ctx, key, value)
		}
		return memory.Put(ctx, key, value)
	}}
	n := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: func(c *gossip.Config) { c.Store, c.KeepInfos = store, []string{"order:"} }})
	hasStarted.Store(true)
	_ = n.Put(t.Context(), "order:1", nil, nil)
	_, _ = n.WaitFor(t.Context(), "feature:dark", nil)
}

// children are tests that make an unexpected call, each with its expected exit status and output.
var children = map[string]struct {
	test  func(t *testing.T)
	code  int // exit status: 1 if the test finishes, 2 if the controller exits the process
	lines []string
	not   string // text that must not appear in the output
}{
	"on the test's own goroutine": {
		test: func(t *testing.T) {
			s := forgetfulOf(gossipmock.NewLongTimeoutController(t))
			t.Cleanup(func() { t.Log("the cleanup is called") })
			_ = s.Put(t.Context(), "k", nil)
		},
		code: 1, lines: []string{"--- FAIL: TestChild", "the cleanup is called"},
	},
	"beside a test that ends": {
		test: func(t *testing.T) {
			s := forgetfulOf(gossipmock.NewLongTimeoutController(t))
			var wg sync.WaitGroup
			wg.Go(func() { _ = s.Put(t.Context(), "k", nil) })
			wg.Go(func() { _ = s.Put(t.Context(), "k again", nil) })
			wg.Wait()
			t.Log("the test goes on")
		},
		code: 1, lines: []string{"--- FAIL: TestChild", "the test goes on"}, not: "did not finish",
	},
	"while the test waits": {
		test: func(t *testing.T) { waiting(t, forgetful(t)) },
		code: 2, lines: []string{"gossipmock: TestChild: Unexpected call", "did not finish within 500ms of this failure. It is waiting here:\n\ngoroutine", "chan receive", "gossipmock_test.waiting("},
	},
	"while a cleanup waits": {
		test: func(t *testing.T) {
			s := forgetfulOf(gossipmock.NewShortTimeoutController(t))
			t.Cleanup(func() { waiting(t, s) })
		},
		code: 2, lines: []string{"gossipmock: TestChild: Unexpected call", "did not finish within 1s of this failure", "gossipmock_test.waiting("},
	},
	"of a node": {
		test: node,
		code: 2, lines: []string{"gossipmock: TestChild: Unexpected call", "gossipmock_test.node("},
	},
	"in a bubble": {
		test: func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { waiting(t, forgetfulOf(gossipmock.NewLongTimeoutController(t))) })
		},
		code: 2, lines: []string{"--- FAIL: TestChild", "deadlock"}, not: "did not finish",
	},
	"of a node in a bubble, whose time goes on": {
		test: func(t *testing.T) { synctest.Test(t, node) },
		code: 2, lines: []string{"gossipmock: TestChild: Unexpected call", "gossipmock_test.node("},
	},
	"in a bubble whose time stands still": {
		test: func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := forgetful(t)
				var mu sync.Mutex
				go func() {
					mu.Lock()
					_ = s.Put(context.Background(), "k", nil)
					mu.Unlock()
				}()
				synctest.Wait()
				mu.Lock()
			})
		},
		code: 2, lines: []string{"gossipmock: TestChild: Unexpected call", "sync.Mutex.Lock"},
	},
	"on a host of a Sim": {
		test: func(t *testing.T) {
			gossiptest.Run(t, func(s *gossiptest.Sim) {
				store := forgetfulOf(gossipmock.NewLongTimeoutController(s))
				gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *gossip.Gossip {
					cfg := h.Config()
					cfg.Store = store
					g, err := gossip.New(cfg)
					if err != nil {
						s.Fatal(err)
					}
					return g
				})
				s.RunFor(time.Hour)
			})
		},
		code: 1, lines: []string{"--- FAIL: TestChild", "seed ", "replay: GOSSIPTEST_SEED="}, not: "FailNow",
	},
}

// TestChild does nothing unless it runs in a child process of TestUnexpectedCallEndsTest.
func TestChild(t *testing.T) {
	if c, ok := children[os.Getenv(child)]; ok {
		c.test(t)
	}
}

// advanceNotice matches the failure that a simulation prints before it replays the run for its report.
var advanceNotice = regexp.MustCompile(`and replays that run for its report:\n.*\n`)

// TestUnexpectedCallEndsTest checks that an unexpected call on any goroutine is reported, and that the test then
// finishes promptly.
func TestUnexpectedCallEndsTest(t *testing.T) {
	for name, c := range children {
		if testing.Short() && name != "on a host of a Sim" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestChild$", "-test.timeout=50s")
			cmd.Env = append(os.Environ(), child+"="+name, "GOSSIPTEST_SAVE=0", "GOSSIPTEST_RUNS=1")
			out, err := cmd.CombinedOutput()
			text := string(out)
			if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != c.code {
				t.Errorf("the process ends with %v, want status %d", err, c.code)
			}
			report := advanceNotice.ReplaceAllString(text, "")
			if n := strings.Count(report, "Unexpected call to *gossipmock.MockStore.Put("); n != 1 {
				t.Errorf("the unexpected call is reported %d times, want once", n)
			}
			for _, line := range c.lines {
				if !strings.Contains(text, line) {
					t.Errorf("no %q", line)
				}
			}
			if c.not != "" && strings.Contains(text, c.not) {
				t.Errorf("%q is printed", c.not)
			}
			if t.Failed() {
				t.Logf("output:\n%s", text)
			}
		})
	}
}

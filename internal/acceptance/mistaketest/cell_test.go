package mistaketest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	callTimeout  = 10 * time.Second
	closeTimeout = 8 * time.Second // the limit that grapevine.Node.Close documents
	maxWarnings  = 200
)

// A trial is the state of one cell: a cluster with a healthy node, and a victim whose plugins have a fault.
type trial struct {
	*fault
	t       *testing.T
	net     *gossiptest.Network
	healthy *grapevine.Node
	store   storage.Memory // the victim's
	log     nodetest.Log   // the victim's
	starts  int

	mu     sync.Mutex // guards errors
	errors []string   // what the calls have returned
}

// run lets the victim start, work through a partition, stop and start again with the fault, and finally without it.
func (c cell) run(t *testing.T) {
	x := &trial{fault: &fault{cell: c, release: make(chan struct{})}, t: t, net: gossiptest.NewNetwork(nil, nil)}
	stderr := captureStderr(t)
	x.healthy = x.startHealthy("a", "cluster")

	x.isArmed.Store(c.onset == always)
	if v := x.startVictim(); v != nil {
		x.isArmed.Store(true)
		_ = v.work(x)
		if c.called == "Store.Delete" {
			time.Sleep(90 * time.Second) // a node keeps the values that it has replaced for a minute
		}
		x.disturb(v)
		err := v.work(x)
		if v.hasStopped() && !c.mayStopNode() {
			t.Errorf("the node has stopped: %v", v.Close())
		}
		if err != nil && c.onset == lateOnce && c.kind != blocks && !c.mayStopNode() {
			t.Errorf("the node has not recovered from one mistake: %v", err)
		}
		x.stop(v)
	}
	if v := x.startVictim(); v != nil {
		x.stop(v)
	}

	x.isArmed.Store(false)
	close(x.release)
	time.Sleep(time.Minute)
	evidence := x.evidence() + stderr()
	warnings := len(x.log.Records("", slog.LevelWarn))
	if v := x.startVictim(); v == nil {
		t.Errorf("the node does not start without the fault:\n%s", x.evidence())
	} else {
		if err := v.work(x); err != nil {
			t.Errorf("the node does not work without the fault: %v", err)
		}
		x.stop(v)
	}
	nodetest.Must(t, x.healthy.Close())
	time.Sleep(time.Minute)
	checkLeaks(t)

	result, texts := c.want()
	if hits := x.hits.Load(); (hits == 0) != (result == unused) || hits > maxHits || warnings > maxWarnings {
		t.Errorf("%d faulty calls and %d warnings, in a cell that is to be %s", hits, warnings, result)
	}
	if len(texts) > 0 && !hasLineWith(evidence, texts) {
		t.Errorf("no warning or error contains %q:\n%.3000s", texts, evidence)
	}
}

func hasLineWith(text string, parts []string) bool {
	for line := range strings.Lines(text) {
		found := 0
		for _, part := range parts {
			if strings.Contains(line, part) {
				found++
			}
		}
		if found == len(parts) {
			return true
		}
	}
	return false
}

// evidence returns the errors of the calls and the victim's warnings, without stack traces, which would name any method.
func (x *trial) evidence() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	var b strings.Builder
	for _, text := range x.errors {
		fmt.Fprintln(&b, withoutStack(text))
	}
	for _, r := range x.log.Records("", slog.LevelWarn) {
		fmt.Fprintln(&b, r.Message, withoutStack(r.Attrs["err"].String()))
	}
	return b.String()
}

func withoutStack(text string) string {
	text, _, _ = strings.Cut(text, "\ngoroutine ")
	return strings.ReplaceAll(text, "\n", "; ")
}

// captureStderr redirects standard error until the test ends, and returns a function that reads what was written to it.
func captureStderr(t *testing.T) func() string {
	path := filepath.Join(t.TempDir(), "stderr")
	file, err := os.Create(path)
	nodetest.Must(t, err)
	original := os.Stderr
	os.Stderr = file
	t.Cleanup(func() {
		os.Stderr = original
		file.Close()
	})
	return func() string {
		text, err := os.ReadFile(path)
		nodetest.Must(t, err)
		return withoutStack(string(text))
	}
}

func checkLeaks(t *testing.T) {
	all := goroutines.All()
	for _, stack := range all[1:] {
		if goroutines.Bubble(stack) == goroutines.Bubble(all[0]) && strings.Contains(stack, "grapevine-go") && !strings.Contains(stack, "synctest.Test(") {
			t.Errorf("a goroutine is left:\n%s", stack)
		}
	}
}

var errUnfinished = errors.New("the call has not returned")

// call runs f with a deadline, on a new goroutine, and records its error. It fails the test if f panics, ends its goroutine or
// outlasts its deadline by more than grace, unless the mistake is made on that goroutine.
func (x *trial) call(what string, grace time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	type result struct {
		err      error
		panicked any
	}
	results := make(chan result, 1)
	go func() {
		r := result{err: errUnfinished}
		defer func() {
			r.panicked = recover()
			results <- r
		}()
		r.err = f(ctx)
	}()

	var r result
	select {
	case r = <-results:
		switch {
		case r.panicked != nil && !x.passesPanic:
			x.t.Errorf("%s panics: %v", what, r.panicked)
		case r.err == errUnfinished && !x.isOnCaller && !x.isClock:
			x.t.Errorf("%s ends its goroutine", what)
		}
	case <-time.After(callTimeout + grace + time.Millisecond):
		r.err = errUnfinished
		if !x.isOnCaller || x.kind != blocks {
			x.t.Errorf("%s hangs", what)
		}
	}
	if r.err == nil {
		return nil
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.errors = append(x.errors, fmt.Sprint(r.err))
	return fmt.Errorf("%s: %v", what, r.err)
}

// disturb makes the victim refuse a stranger, lose its links, and open new ones in both directions.
func (x *trial) disturb(v *victim) {
	stranger := x.startHealthy(fmt.Sprint("stranger", x.starts), "other")
	_, _ = stranger.Gossip.Join(within(x.t, time.Second), v.addr)
	_ = x.call("Join", 0, func(ctx context.Context) error {
		_, _ = v.Gossip.Join(ctx, transport.MakeAddr("mem", stranger.Addr()))
		return nil
	})
	nodetest.Must(x.t, stranger.Close())

	x.net.Partition([]transport.Addr{v.addr})
	time.Sleep(8 * time.Second)
	x.net.Heal()
	b := x.startHealthy("b", "cluster")
	_, _ = b.Gossip.Join(within(x.t, time.Second), v.addr)
	time.Sleep(20 * time.Second)
	nodetest.Must(x.t, b.Close())
}

// stop ends the victim with Shutdown or Stop, and then with Close.
func (x *trial) stop(v *victim) {
	_ = x.call("Shutdown or Stop", time.Second/10, []func(context.Context) error{v.Shutdown, v.Stop}[x.starts%2])
	_ = x.call("Close", closeTimeout-callTimeout, func(context.Context) error { return v.Close() })
	x.node.Store(nil)
}

func (x *trial) startHealthy(name, cluster string) *grapevine.Node {
	n, err := grapevine.Start(x.t.Context(), grapevine.Config{
		Cluster: cluster, Name: name, Transport: x.net.Listen(name), Logger: slog.New(slog.DiscardHandler),
		Configure: func(c *gossip.Config) { c.Seed = uint64(name[0]) },
		Setup:     func(n *grapevine.Node) error { return n.Handle("echo", echo, nil) },
	})
	nodetest.Must(x.t, err)
	return n
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

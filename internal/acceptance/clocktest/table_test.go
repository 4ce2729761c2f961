package clocktest_test

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// An action is the part of an operation that takes the cell's context.
type action = func(context.Context) error

// An operation is a row of the table.
type operation struct {
	name    string
	prepare func(*cluster) action
	drive   driver // the default is standStill

	timeout time.Duration   // of the context; the default is generous
	want    string          // the outcome in a bubble; the default is succeeds
	only    func(cell) bool // selects the cells; the default is all of them
	sample  []cell          // the cells that run with -short, besides one that the row's position selects
	listed  string          // the row of the list in docs/testing.md, if the operation needs time to pass
}

// A driver runs an action, moves the clock as necessary, and returns the outcome.
type driver func(e *cluster, act action, timeout time.Duration) string

const (
	succeeds    = "success"
	timesOut    = "deadline exceeded"
	endsWithCtx = "the error of the context"
)

func outcomeOf(err error) string {
	switch {
	case err == nil:
		return succeeds
	case errors.Is(err, context.DeadlineExceeded):
		return timesOut
	}
	return err.Error()
}

func launch(ctx context.Context, act action) <-chan error {
	result := make(chan error, 1)
	go func() { result <- act(ctx) }()
	return result
}

// standStill drives an action that must finish while a manual clock stands still.
func standStill(e *cluster, act action, timeout time.Duration) string {
	ctx, _ := e.newContext(timeout)
	return outcomeOf(receive(e.t, launch(ctx, act), "the operation, which docs/testing.md does not list as needing time"))
}

// needs returns a driver for an action that waits until a manual clock has advanced, by at most d.
func needs(d time.Duration) driver {
	return func(e *cluster, act action, timeout time.Duration) string {
		ctx, _ := e.newContext(timeout)
		result := launch(ctx, act)
		e.settle()
		if len(result) > 0 && e.clock != inBubble {
			return "an end without Advance, although docs/testing.md lists the operation as needing time"
		}
		e.advance(d)
		return outcomeOf(receive(e.t, result, "the operation"))
	}
}

// during returns a driver that lets d pass while the action runs.
func during(d time.Duration) driver {
	return func(e *cluster, act action, timeout time.Duration) string {
		ctx, _ := e.newContext(timeout)
		result := launch(ctx, act)
		e.advance(d)
		return outcomeOf(receive(e.t, result, "the operation"))
	}
}

// endContext drives an action that cannot succeed. It must return when its context is done, and no earlier.
func endContext(e *cluster, act action, timeout time.Duration) string {
	ctx, cancel := e.newContext(timeout)
	result := launch(ctx, func(ctx context.Context) error {
		err := act(ctx)
		if contexts.Err(ctx) == nil {
			return errors.New("an early end: " + outcomeOf(err))
		}
		return err
	})
	e.settle()
	switch e.context {
	case noDeadline:
		cancel()
	case mockDeadline:
		e.advance(timeout)
	}
	receive(e.t, ctx.Done(), "the end of the context")
	if err := receive(e.t, result, "the operation, whose context is done"); !errors.Is(err, ctx.Err()) {
		return outcomeOf(err)
	}
	return endsWithCtx
}

// scripted drives an action that moves the clock itself.
func scripted(e *cluster, act action, timeout time.Duration) string {
	ctx, _ := e.newContext(timeout)
	return outcomeOf(act(ctx))
}

func (o *operation) run(t *testing.T, c cell) string {
	e := newCluster(t, c)
	drive := o.drive
	if drive == nil {
		drive = standStill
	}
	return drive(e, o.prepare(e), cmp.Or(o.timeout, generous))
}

// cells returns the cells of o, which is at the given position in the table.
func (o *operation) cells(position int) (all []cell) {
	for _, clk := range []string{in1970, wrapped, hoursAgo, today, in2040, kitClock} {
		for _, ctx := range []string{noDeadline, realDeadline, mockDeadline} {
			if c := (cell{clk, ctx}); o.only == nil || o.only(c) {
				all = append(all, c)
			}
		}
	}
	if !testing.Short() {
		return all
	}
	// Every row gets a Mock's context, which is the kind that the library can mistake.
	mocked := slices.DeleteFunc(all, func(c cell) bool { return c.context != mockDeadline || slices.Contains(o.sample, c) })
	return append(slices.Clone(o.sample), mocked[position%len(mocked)])
}

func table() []operation {
	return slices.Concat(immediateOperations(), waitingOperations(), blockedOperations(), scenarios())
}

// TestTable compares each operation on each manual clock, and with each kind of context, with the operation in a bubble.
func TestTable(t *testing.T) {
	for i, o := range table() {
		t.Run(o.name, func(t *testing.T) {
			if i%5 != 0 && len(o.sample) == 0 {
				shortrun.Skip(t, "every fifth row stands for the others")
			}
			var oracle string
			synctest.Test(t, func(t *testing.T) { oracle = o.run(t, cell{inBubble, realDeadline}) })
			if want := cmp.Or(o.want, succeeds); oracle != want {
				t.Fatalf("in a bubble: got %s, want %s", oracle, want)
			}
			for _, c := range o.cells(i) {
				t.Run(c.String(), func(t *testing.T) {
					if got := o.run(t, c); got != oracle {
						t.Errorf("got %s, want %s as in a bubble", got, oracle)
					}
				})
			}
		})
	}
}

// TestManualListsWaits checks that the list of what needs time to pass has the rows that TestTable confirms, and no others.
func TestManualListsWaits(t *testing.T) {
	page := string(must(os.ReadFile("../../../docs/testing.md")))
	_, rest, _ := strings.Cut(strings.ReplaceAll(page, "\r", ""), "| Needs `Advance` | By |\n|---|---|\n")
	rows, _, _ := strings.Cut(rest, "\n\n")
	listed := make(map[string]int)
	for row := range strings.Lines(rows) {
		listed[strings.TrimSpace(strings.Split(row, "|")[1])]++
	}

	tested := make(map[string]bool)
	for _, o := range table() {
		if o.listed != "" {
			tested[o.listed] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(tested)) {
		if listed[name] != 1 {
			t.Errorf("docs/testing.md has %d rows for %q, want 1", listed[name], name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if !tested[name] {
			t.Errorf("docs/testing.md lists %q, which TestTable does not confirm", name)
		}
	}
}

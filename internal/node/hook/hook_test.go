package hook_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
)

func TestAttachCreatesOneValuePerType(t *testing.T) {
	var n hook.Node
	for i := range 2 {
		number := hook.Attach(&n, func(c *hook.Callbacks) int { c.Stop = func() {}; return i })
		isFirst := hook.Attach(&n, func(*hook.Callbacks) bool { return i == 0 })
		if hasStop := n.Callbacks().Stop != nil; number != 0 || !isFirst || !hasStop {
			t.Errorf("round %d: Attach = %d and %t, Stop is set: %t; want 0, true and true", i, number, isFirst, hasStop)
		}
	}
}

func TestGoRunsNothingAfterClose(t *testing.T) {
	n := hook.Node{Goroutines: new(tasks.Group)}
	var ranBefore, ranAfter bool
	before := n.Go("before", func() { ranBefore = true })
	n.Close()
	after := n.Go("after", func() { ranAfter = true })
	n.Goroutines.Wait(nil)
	if !before || !ranBefore || after || ranAfter {
		t.Errorf("Go = %t (ran: %t) before Close and %t (ran: %t) after it, want true and false", before, ranBefore, after, ranAfter)
	}
}

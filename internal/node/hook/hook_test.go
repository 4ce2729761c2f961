package hook_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
)

func TestAttachCreatesOneValuePerType(t *testing.T) {
	var n hook.Node
	for i := range 2 {
		number := hook.Attach(&n, func() (int, hook.Extension) { return i, hook.Extension{} })
		isFirst := hook.Attach(&n, func() (bool, hook.Extension) { return i == 0, hook.Extension{} })
		if got := len(n.Extensions()); number != 0 || !isFirst || got != 2 {
			t.Errorf("round %d: got %d, %t and %d extensions, want 0, true and 2", i, number, isFirst, got)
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

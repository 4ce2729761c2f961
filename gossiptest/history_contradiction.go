package gossiptest

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// explainLimit is the maximum real time spent searching for a minimal set of contradictory operations.
const explainLimit = 5 * time.Second

// A numberedOperation is an Operation together with its position n among all operations of the run.
type numberedOperation struct {
	Operation
	n int
}

// A contradiction is a history that failed History.Check.
type contradiction struct {
	all []numberedOperation // in call order
	ok  func([]Operation) bool

	hasResult bool
	result    []numberedOperation // cached result of findMinimal; valid if hasResult is true
}

// minimal returns a minimal set of operations that contradict each other. It returns nil if c is nil or no such set
// was found in time.
func (c *contradiction) minimal() []numberedOperation {
	if c == nil {
		return nil
	}
	if !c.hasResult {
		c.hasResult, c.result = true, c.findMinimal()
	}
	return c.result
}

// findMinimal returns a small set of operations that explains why the checker c.ok rejects the history. The last operation
// in the result is the earliest one whose response is rejected. The operations before it would allow that response,
// except for the second to last, which makes the response impossible. findMinimal returns nil if the search takes
// longer than explainLimit.
func (c *contradiction) findMinimal() []numberedOperation {
	end := time.Now().Add(explainLimit)
	fits := func(list []numberedOperation) bool { return time.Now().Before(end) && c.ok(plain(list)) }

	returns := slices.DeleteFunc(slices.Clone(c.all), func(o numberedOperation) bool { return o.Return == math.MaxInt64 })
	slices.SortFunc(returns, func(a, b numberedOperation) int { return cmp.Compare(a.Return, b.Return) })
	i := sort.Search(len(returns), func(i int) bool { return !fits(c.historyAt(returns[i].Return)) })
	if i == len(returns) {
		return nil
	}
	wrong := returns[i]
	before := slices.DeleteFunc(c.historyAt(wrong.Return), func(o numberedOperation) bool { return o.n == wrong.n })
	possible := func(list []numberedOperation, more ...numberedOperation) bool {
		list = append(slices.Concat(list, more), wrong)
		slices.SortFunc(list, func(a, b numberedOperation) int { return cmp.Compare(a.Call, b.Call) })
		return fits(list)
	}
	k := len(before) - 1
	for k >= 0 && !possible(before[:k]) {
		k--
	}
	if time.Now().After(end) {
		return nil
	}
	if k < 0 {
		return []numberedOperation{wrong} // no prefix of the history makes this response valid
	}
	few := fault.Minimize(before[:k], func(some []numberedOperation) bool {
		return possible(some) && !possible(some, before[k]) && time.Now().Before(end)
	})
	return append(slices.Clone(few), before[k], wrong)
}

// historyAt returns the history as it was at the given time. Operations that started later are omitted, and operations
// that returned later have an unknown outcome.
func (c *contradiction) historyAt(at time.Duration) (list []numberedOperation) {
	for _, o := range c.all {
		if o.Call > at {
			break
		}
		if o.Return > at {
			o.Output, o.Return = nil, math.MaxInt64
		}
		list = append(list, o)
	}
	return list
}

// plain converts recorded operations to Operations by dropping their position numbers.
func plain(list []numberedOperation) []Operation {
	operations := make([]Operation, len(list))
	for i, o := range list {
		operations[i] = o.Operation
	}
	return operations
}

// format describes the minimal set of contradictory operations. total is the number of operations in the run. The
// result is "" if the set is unknown, or if it contains every operation, because the report lists those anyway.
func (c *contradiction) format(total int) string {
	few := c.minimal()
	if len(few) == 0 || len(few) == total {
		return ""
	}
	var b strings.Builder
	headline := "minimal set of contradictory operations"
	if len(few) == 1 {
		headline = "no ordering of the earlier operations allows this answer"
	}
	fmt.Fprintf(&b, "  %s:\n", headline)
	for _, o := range few {
		fmt.Fprintf(&b, "    %v\n", o.Operation)
	}
	return b.String()
}

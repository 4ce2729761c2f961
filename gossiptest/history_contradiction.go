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

// explainLimit is the real time for finding the operations of a contradiction.
const explainLimit = 5 * time.Second

// recorded is an operation of a History with its number among all operations of the run.
type recorded struct {
	Operation
	n int
}

// contradiction is a failed Check of a History.
type contradiction struct {
	all []recorded // in the order of their calls
	ok  func([]Operation) bool

	explained bool
	result    []recorded // that contradict each other; nil: unknown
}

// fewest returns the few operations that contradict each other, nil if they are unknown.
func (c *contradiction) minimal() []recorded {
	if c == nil {
		return nil
	}
	if !c.explained {
		c.explained, c.result = true, c.find()
	}
	return c.result
}

// find returns the first answer that does not fit as the last operation. Before it come those that make the
// answer possible, and one that rules it out.
func (c *contradiction) find() []recorded {
	end := time.Now().Add(explainLimit)
	fits := func(list []recorded) bool { return time.Now().Before(end) && c.ok(plain(list)) }

	returns := slices.DeleteFunc(slices.Clone(c.all), func(o recorded) bool { return o.Return == math.MaxInt64 })
	slices.SortFunc(returns, func(a, b recorded) int { return cmp.Compare(a.Return, b.Return) })
	i := sort.Search(len(returns), func(i int) bool { return !fits(c.until(returns[i].Return)) })
	if i == len(returns) {
		return nil
	}
	wrong := returns[i]
	before := slices.DeleteFunc(c.until(wrong.Return), func(o recorded) bool { return o.n == wrong.n })
	possible := func(list []recorded, more ...recorded) bool {
		list = append(slices.Concat(list, more), wrong)
		slices.SortFunc(list, func(a, b recorded) int { return cmp.Compare(a.Call, b.Call) })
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
		return []recorded{wrong} // which is never possible
	}
	few := fault.Minimize(before[:k], func(some []recorded) bool {
		return possible(some) && !possible(some, before[k]) && time.Now().Before(end)
	})
	return append(slices.Clone(few), before[k], wrong)
}

// until returns the operations as they were at the given time.
func (c *contradiction) until(at time.Duration) (list []recorded) {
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

// plain returns the operations as a test sees them.
func plain(list []recorded) []Operation {
	operations := make([]Operation, len(list))
	for i, o := range list {
		operations[i] = o.Operation
	}
	return operations
}

// text lists the operations that contradict each other, "" if they are unknown or all of the run.
func (c *contradiction) text(all int) string {
	few := c.minimal()
	if len(few) == 0 || len(few) == all {
		return ""
	}
	var b strings.Builder
	headline := "the fewest that do"
	if len(few) == 1 {
		headline = "no order of the operations before it allows this answer"
	}
	fmt.Fprintf(&b, "  %s:\n", headline)
	for _, o := range few {
		fmt.Fprintf(&b, "    %v\n", o.Operation)
	}
	return b.String()
}

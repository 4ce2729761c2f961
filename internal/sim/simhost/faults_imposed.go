package simhost

import "github.com/grapevine-go/grapevine/gossiptest/fault"

// Impose begins the fault f, which must neither stop hosts nor flap, immediately, and returns a function that ends it.
// It ignores the duration of f.
func (w *World) Impose(f fault.Fault) (end func()) {
	var i int
	w.Locked(func() {
		i = w.faults.Add(f)
		w.faults.Begin(i, 0)
	})
	return func() { w.Locked(func() { w.faults.End(i) }) }
}

package gossiptest

// This file detects checks that have done nothing, whatever the code under test is. It takes no lock
// during a run, because that would change the schedule of a seed under the runtime overlay.

import (
	"fmt"
	"reflect"
	"sync/atomic"
	"time"
)

// A callSite stands for all calls of a method of a Sim that come from the same code. It is no mistake if some of the calls in
// a loop have no effect.
type callSite struct {
	firstCall
	hasRun  atomic.Bool // whether the function of any call has run
	earlier *callSite
}

type firstCall struct {
	key    any // identifies the code
	called time.Duration
	due    time.Duration // the argument of At
	what   string        // the argument of Always
}

// A siteList is a set of call sites, latest first. It is safe for concurrent use.
type siteList struct{ head atomic.Pointer[callSite] }

// find returns the site with the key of call, which it adds if the call is indeed the first.
func (l *siteList) find(call firstCall) *callSite {
	for {
		head := l.head.Load()
		for site := head; site != nil; site = site.earlier {
			if site.key == call.key {
				return site
			}
		}
		l.head.CompareAndSwap(head, &callSite{firstCall: call, earlier: head})
	}
}

// earliest returns the first site for which isIdle returns true, or nil.
func (l *siteList) earliest(isIdle func(*callSite) bool) (found *callSite) {
	for site := l.head.Load(); site != nil; site = site.earlier {
		if isIdle(site) {
			found = site
		}
	}
	return found
}

// idleSteps returns the warnings about the checks of a run that has ended. s.mu must be held.
func (s *Sim) idleSteps() (list []warning) {
	end := s.coverage.returned
	add := func(what, format string, args ...any) {
		list = append(list, warning{what: what, detail: fmt.Sprintf(format, args...), advisory: true, needsAllRuns: true})
	}

	if site := s.invariants.earliest(func(site *callSite) bool { return site.called == end }); site != nil {
		add("an invariant was checked at only one instant", "%v%q was added at %v, when the test returned; "+
			"Always and Never cover only the time that passes after the call", site.key, site.what, end)
	}
	if place := s.views.place.Load(); place != nil && !s.views.hadContents.Load() {
		add("Converged compared only empty views", "%sif they should have contents, check the view function, and that the writes "+
			"precede the call; if they should be empty, let the function return their length", *place)
	}
	return list
}

// A viewLog records what the calls of Converged in a run have seen. One view with contents is enough, because a test may go on
// to delete them. It is safe for concurrent use.
type viewLog struct {
	place       atomic.Pointer[string] // of the last call that has succeeded, or nil
	hadContents atomic.Bool
}

func (l *viewLog) note(view any) {
	if !l.hadContents.Load() && !isEmpty(reflect.Indirect(reflect.ValueOf(view))) {
		l.hadContents.Store(true)
	}
}

// isEmpty reports whether v is a map, slice or string without elements, a []any of such values, or a struct that has such a field
// and otherwise only zero values. A bare number, boolean or nil does not count, because zero is often the value that a test waits for.
func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Map, reflect.String:
		return v.Len() == 0
	case reflect.Slice:
		for _, element := range v.Seq2() {
			if element.Kind() != reflect.Interface || !isEmpty(element.Elem()) {
				return false
			}
		}
		return true
	case reflect.Struct:
		hasEmpty := false
		for _, f := range v.Fields() {
			if isEmpty(f) {
				hasEmpty = true
			} else if !f.IsZero() {
				return false
			}
		}
		return hasEmpty
	}
	return false
}

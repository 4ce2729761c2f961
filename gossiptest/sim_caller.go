package gossiptest

import (
	"fmt"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"sync"
)

// Helper marks the calling function as a test helper, like testing.T.Helper. The file and line of a failure are
// those of the first caller that is not a helper.
func (s *Sim) Helper() {
	var pc [1]uintptr
	runtime.Callers(2, pc[:])
	f, _ := runtime.CallersFrames(pc[:]).Next()
	s.helpers.names.Store(f.Function, true)
}

// A helperSet holds the functions that have called Sim.Helper. It is safe for concurrent use.
type helperSet struct{ names sync.Map }

// caller returns the place from which the test called this package, as in "orders_test.go:12: ". It returns "" if
// the goroutine is not running any code of the test.
func (h *helperSet) caller() string {
	pcs := make([]uintptr, 64)
	return h.placeOf(pcs[:runtime.Callers(2, pcs)])
}

// placeOf is like caller for a call stack that runtime.Callers has recorded.
func (h *helperSet) placeOf(pcs []uintptr) (place string) {
	frames := runtime.CallersFrames(pcs)
	for more := true; more; {
		var f runtime.Frame
		if f, more = frames.Next(); isHarness(f) {
			continue
		}
		place = fmt.Sprintf("%s:%d: ", filepath.Base(f.File), f.Line)
		if _, helper := h.names.Load(f.Function); !helper {
			break
		}
	}
	return place
}

// isHarness reports whether f belongs to the code that runs a test, as opposed to the test or the code under test.
func isHarness(f runtime.Frame) bool {
	if strings.HasSuffix(f.File, "_test.go") {
		return false
	}
	// A function of this package that the compiler has inlined can carry the name of the test that calls it, so
	// compare directories as well as names.
	_, self, _, _ := runtime.Caller(0)
	if filepath.Dir(f.File) == filepath.Dir(self) {
		return true
	}
	kit := reflect.TypeFor[Sim]().PkgPath()
	for _, prefix := range []string{
		kit + "/", strings.TrimSuffix(kit, "gossiptest") + "internal/sim/",
		"runtime.", "runtime/", "sync.", "testing.", "testing/", "internal/",
	} {
		if strings.HasPrefix(f.Function, prefix) {
			return true
		}
	}
	return false
}

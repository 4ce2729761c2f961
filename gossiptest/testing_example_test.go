package gossiptest_test

import (
	"context"
	"fmt"
	"log"
	"slices"
	"testing"
)

// exampleT replaces *testing.T in examples. It has a file of its own, because the documentation shows the whole file of an
// example that is alone with other declarations.
type exampleT struct {
	testing.TB
	cleanups []func()
}

func (t *exampleT) Helper()                   {}
func (t *exampleT) Context() context.Context  { return context.Background() }
func (t *exampleT) Cleanup(f func())          { t.cleanups = append(t.cleanups, f) }
func (t *exampleT) Logf(s string, a ...any)   { log.Printf(s, a...) }
func (t *exampleT) Errorf(s string, a ...any) { fmt.Printf(s+"\n", a...) } // unexpected output fails the example
func (t *exampleT) Fatal(a ...any)            { log.Panic(a...) }
func (t *exampleT) Fatalf(s string, a ...any) { log.Panicf(s, a...) }

// end runs the cleanups, as the end of a test does.
func (t *exampleT) end() {
	for _, f := range slices.Backward(t.cleanups) {
		f()
	}
}

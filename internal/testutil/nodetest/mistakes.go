package nodetest

import (
	"net"
	"runtime"
	"strings"
	"testing"
)

// A Mistake is a way in which a method that returns an error can break its contract.
type Mistake struct {
	Name string
	Make func() error // the body of the method
	Rule string       // what the message says after the name of the method
}

// Mistakes returns the mistakes that any method can make. A method without an error can make only the first two.
func Mistakes() []Mistake {
	return []Mistake{
		{Name: "panic", Make: func() error { panic("bug") }, Rule: "must not panic: bug"},
		{Name: "Goexit", Make: func() error { runtime.Goexit(); return nil }, Rule: "must not call runtime.Goexit"},
		{Name: "nil pointer", Make: func() error { return (*net.OpError)(nil) }, Rule: "must return a nil error for success"},
	}
}

// NoConn returns the mistake of a method that returns neither a connection nor an error.
func NoConn() Mistake {
	return Mistake{Name: "no connection", Make: func() error { return nil }, Rule: "returned neither a connection nor an error"}
}

// Want fails the test unless err names the method, and the rule that m breaks.
func (m Mistake) Want(t testing.TB, method string, err error) {
	t.Helper()
	if want := method + " " + m.Rule; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("the error is %v, want %q in it", err, want)
	}
}

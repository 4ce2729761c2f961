package gossiptest

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestCleanupsRunWhenTheTestIsBlocked(t *testing.T) {
	block := func() { <-make(chan struct{}) }
	for name, tt := range map[string]struct {
		body func(s *Sim, note func(string))
		want string // part of the report
	}{
		"body": {func(*Sim, func(string)) { block() }, "the test function did not return"},
		"body with hosts": {func(s *Sim, _ func(string)) {
			NewCluster(s, 2, newIdle)
			block()
		}, "the test function did not return"},
		"cleanup": {func(s *Sim, _ func(string)) { s.Cleanup(block) }, "the test function did not return"},
		"body and cleanup": {func(s *Sim, _ func(string)) {
			s.Cleanup(block)
			block()
		}, "a function passed to Cleanup did not return within 1m0s:\n  goroutine "},
		"cleanup panics": {func(s *Sim, _ func(string)) {
			s.Cleanup(func() { panic("no file") })
			block()
		}, "a function passed to Cleanup panics: no file"},
		"cleanup waits for the simulation": {func(s *Sim, _ func(string)) {
			s.Cleanup(func() { s.RunFor(time.Second) })
			block()
		}, "the test function did not return"},
		"cleanup unblocks the body": {func(s *Sim, note func(string)) {
			release, hasReturned := make(chan struct{}), false
			s.Cleanup(func() {
				if !hasReturned {
					note("too early")
				}
			})
			s.Cleanup(func() {
				close(release)
				time.Sleep(time.Second)
				hasReturned = true
			})
			<-release
		}, "the test function did not return"},
	} {
		t.Run(name, func(t *testing.T) {
			var runs int
			var got []string
			note := func(name string) { got = append(got, name) }
			text := failing(t, func(s *Sim) {
				runs++
				s.Cleanup(func() { note("first") })
				s.Cleanup(func() { note("second") })
				tt.body(s, note)
			})
			if want := slices.Repeat([]string{"second", "first"}, runs); !slices.Equal(got, want) {
				t.Errorf("the cleanups ran as %q, want %q", got, want)
			}
			if !strings.Contains(text, tt.want) {
				t.Errorf("no %q in\n%s", tt.want, text)
			}
		})
	}
}

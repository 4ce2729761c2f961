package gossiptest

import (
	"context"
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

// TestCleanupAfterHosts closes a database whose goroutine would otherwise count as leaked.
func TestCleanupAfterHosts(t *testing.T) {
	const want = "cleanup, host, second, first"
	for name, end := range map[string]func(*Sim){"return": func(*Sim) {}, "Fatal": func(s *Sim) { s.Fatal("wrong") }} {
		t.Run(name, func(t *testing.T) {
			var got []string
			o := newRunner(t, readSettings(t, 1), func(s *Sim) {
				closed, hasCleanedUp := make(chan struct{}), make(chan struct{})
				go func() { <-closed }()
				s.Cleanup(func() {
					got = append(got, "cleanup")
					close(hasCleanedUp)
				})
				s.CleanupAfterHosts(func() {
					got = append(got, "first")
					close(closed)
				})
				s.CleanupAfterHosts(func() { got = append(got, "second") })
				NewCluster(s, 1, func(*Host) appFunc {
					return func(ctx context.Context) error {
						<-ctx.Done()
						<-hasCleanedUp
						time.Sleep(time.Second) // saves its last writes
						got = append(got, "host")
						return nil
					}
				})
				end(s)
			}).run(attempt{seed: 1})
			if got := strings.Join(got, ", "); got != want || o.leaked || o.failed() != (name == "Fatal") {
				t.Errorf("the order is %q, want %q; the failures are %v", got, want, o.failures)
			}
		})
	}
}

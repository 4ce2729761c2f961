package gossiptest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// failing runs body as Run does, and returns the failure.
func failing(t *testing.T, body func(*Sim)) (text string) {
	t.Helper()
	r := &runner{
		t: t, name: "TestOfUser", body: body, settings: settings{runs: defaultRuns, shrink: true, shrinkFor: 10 * time.Minute, save: true}, dir: filepath.Join(t.TempDir(), "kept"), hangTimeout: defaultHangTimeout,
		fail: func(s string) { text += s },
	}
	r.runAll()
	return withoutPlaces(text)
}

// withoutPlaces removes the file and line from the failures in a report. TestFailurePlace checks them.
func withoutPlaces(report string) string {
	return regexp.MustCompile(`\w+\.go:\d+: at `).ReplaceAllString(report, "at ")
}

func buggy(s *Sim) {
	c := NewCluster(s, 5, newOrders(5))
	s.Network(NetworkModel{Latency: 10 * time.Millisecond, Jitter: 0.8, Loss: 0.02})
	s.Chaos(fault.Chaos{Count: 12, Kinds: []fault.Kind{fault.Partition, fault.OneWay, fault.Crash, fault.Pause}})
	for i := range 10 {
		s.At(time.Duration(i)*2*time.Second, func() { c.App(i%5).Put(fmt.Sprint("order/", i), "paid") })
	}
	s.RunFor(30 * time.Second)
	c.Converged(10*time.Second, func(o *orders) any { return o.Snapshot() })
}

// TestFailureExplainsItself checks that a failure has all its parts, and is the same every time
// except for real times.
func TestFailureExplainsItself(t *testing.T) {
	if testing.Short() {
		t.Skip("shrinks a failure with 12 faults twice")
	}
	text := failing(t, buggy)
	for _, part := range []string{
		`^seed \d+ \(run 1 of 10\), \d+ steps, trace [0-9a-f]{16}\n`,
		`not converged within 10s: 2 different states on 5 hosts`,
		`reference state: n0 n1 n4\n`,
		`diff for n2 n3 \(-n\d \+n2\):\n`,
		`- \t"order/6": "paid",\n`,
		`all hosts last agreed at 11\.99s\n`,
		`the last 6 of \d+ frames to n2 until then, omitting duplicates, and the next 3:\n`,
		`ms  recv  n\d -> n2  "order/9=paid"\n`,
		`minimal faults that reproduce the failure \(1 of 12 kept, \d+ replays in `,
		`\n    oneway at 11.84s for 2.48s nodes 2,3 to 0,1,4\n`,
		`s\.Faults\(fault\.Fault\{Kind: fault\.OneWay, At: 11840\*time\.Millisecond, For: 2480\*time\.Millisecond, Nodes: \[\]int\{2, 3\}, To: \[\]int\{0, 1, 4\}\}\)`,
		`replay: GOSSIPTEST_SEED=\d+ go test (-short )?-run '\^TestOfUser\$' \S+/gossiptest\b`,
		`saved, and replayed first from now on: .*TestOfUser-[0-9a-f]{16}\.json\n`,
	} {
		if !regexp.MustCompile(part).MatchString(text) {
			t.Errorf("no %s in\n%s", part, text)
		}
	}
	vary := regexp.MustCompile(`replays in .*\)|from now on: .*`)
	if again := failing(t, buggy); vary.ReplaceAllString(again, "") != vary.ReplaceAllString(text, "") {
		t.Errorf("the second time:\n%s\nthe first time:\n%s", again, text)
	}
}

// TestSavedFailureIsReplayedFirst checks that a saved failure is replayed first until it passes.
func TestSavedFailureIsReplayedFirst(t *testing.T) {
	var texts []string
	runs, bug := 0, true
	r := &runner{
		t: t, name: "TestOfUser", settings: settings{runs: 3, shrink: true, save: true}, dir: filepath.Join(t.TempDir(), "kept"), hangTimeout: defaultHangTimeout,
		body: func(s *Sim) {
			runs++
			s.AllowNoEffect()
			s.Faults(fault.Fault{Kind: fault.Loss, At: time.Second, For: time.Second, Amount: 0.1})
			s.RunFor(3 * time.Second)
			if bug && len(s.schedule) > 0 {
				s.Logf("seen")
				s.Errorf("bug")
			}
		},
		fail: func(s string) { texts = append(texts, s) },
	}
	r.runAll()
	files, _ := filepath.Glob(filepath.Join(r.dir, "*"))
	if len(texts) != 1 || len(files) != 1 {
		t.Fatalf("failures %q, files %q; want one each", texts, files)
	}
	texts, runs = nil, 0
	r.runAll()
	if len(texts) != 1 || runs != 1 || !strings.Contains(texts[0], files[0]+" still fails") || !strings.Contains(texts[0], "log: 3s: seen\n") || !strings.Contains(texts[0], "loss at 1s for ") ||
		!strings.Contains(texts[0], "s.Faults(fault.Fault{Kind: fault.Loss, At: 1*time.Second, ") || !strings.Contains(texts[0], "replay: go test ") {
		t.Errorf("the second time: %d runs, %q", runs, texts)
	}
	texts, runs, bug = nil, 0, false
	r.runAll()
	if len(texts) != 0 || runs != 5 { // the saved one, and three seeds, the first of them twice
		t.Errorf("after the bug was fixed:  %d runs, %q", runs, texts)
	}
	if err := os.WriteFile(files[0], []byte("{"), 0o666); err != nil {
		t.Fatal(err)
	}
	r.runAll()
	if len(texts) != 1 || !strings.Contains(texts[0], files[0]) {
		t.Errorf("with an invalid file:  %q", texts)
	}
}

// TestSavedFailureThatChanged checks that the report says so when a saved failure now fails differently. It
// includes messages that begin with a newline, as those of assertion libraries do.
func TestSavedFailureThatChanged(t *testing.T) {
	for _, begin := range []string{"", "\n"} {
		var text, bug string
		r := &runner{
			t: t, name: "TestOfUser", settings: settings{runs: 1, save: true}, dir: filepath.Join(t.TempDir(), "kept"), hangTimeout: defaultHangTimeout,
			body: func(s *Sim) { s.Errorf("%s", begin+bug) }, fail: func(s string) { text = s },
		}
		for _, tt := range []struct{ bug, want string }{
			{"3 orders lost\norder/7", "saved, and replayed first"},
			{"12 orders lost\norder/1", " still fails: seed "},
			{"no orders", ` fails differently now (the saved failure was "3 orders lost"): seed `},
		} {
			bug = tt.bug
			r.runAll()
			if !strings.Contains(text, tt.want) {
				t.Errorf("with the failure %q:\n%s\nwant %q in it", begin+bug, text, tt.want)
			}
		}
	}
}

// TestSavedFailureElsewhere checks that a saved failure still matches when the test is in another directory, and
// when the file has no line that identifies the failure.
func TestSavedFailureElsewhere(t *testing.T) {
	o := outcome{failures: []failure{{text: "\n\tError Trace:\t/ci/shop/orders_test.go:12\n"}}}
	for line, want := range map[string]bool{
		"\tError Trace:\t/home/me/shop/orders_test.go:7": true, "": true, "\tError Trace:\t/ci/shop/users_test.go:12": false,
	} {
		if got := o.failedWith(line); got != want {
			t.Errorf("failedWith(%q) = %v, want %v", line, got, want)
		}
	}
}

// TestSavedFailureOfOddName checks that failures are found again if the test's name contains
// characters that are special in regular expressions, shells or file systems.
func TestSavedFailureOfOddName(t *testing.T) {
	var texts []string
	r := &runner{
		t: t, name: "TestOfUser/a+b[1]*", settings: settings{runs: 1, save: true}, dir: filepath.Join(t.TempDir(), "kept"), hangTimeout: defaultHangTimeout,
		body: func(s *Sim) { s.Errorf("bug") }, fail: func(s string) { texts = append(texts, s) },
	}
	r.runAll()
	r.runAll()
	if len(texts) != 2 || !strings.Contains(texts[1], " still fails: ") {
		t.Fatalf("failures %q, want one, and that it still fails", texts)
	}
	_, run, _ := strings.Cut(texts[0], "-run '")
	run, _, _ = strings.Cut(run, "'")
	for i, part := range strings.Split(run, "/") { // as go test does
		if name := strings.Split(r.name, "/")[i]; !regexp.MustCompile(part).MatchString(name) {
			t.Errorf("-run %s does not match %s", run, r.name)
		}
	}
}

// TestFailureTexts checks the reports of errors in a test, or in what it tests.
func TestFailureTexts(t *testing.T) {
	for name, tt := range map[string]struct {
		body func(s *Sim)
		want string
	}{
		"error and on": {func(s *Sim) { s.Errorf("first"); s.Error("second") }, "at 0s: first\n  at 0s: second\n"},
		"fail now":     {func(s *Sim) { s.Errorf("one"); s.FailNow(); s.Errorf("two") }, "at 0s: one\n  replay"},
		"fatal":        {func(s *Sim) { s.Fatalf("one %d", 1); s.Errorf("two") }, "at 0s: one 1\n  replay"},
		"fatal on a host": {func(s *Sim) {
			NewCluster(s, 2, newMember)
			s.At(time.Second, func() { s.Fatalf("over") })
			s.RunFor(time.Hour)
			s.Errorf("an hour later")
		}, "at 1s: over\n  replay"},
		"a cleanup that is fatal": {func(s *Sim) {
			s.Cleanup(func() { s.Errorf("two") })
			s.Cleanup(func() { s.Fatal("one") })
		}, "at 0s: one\n  at 0s: two\n"},
		"a cleanup that panics": {func(s *Sim) {
			s.Cleanup(func() { s.Errorf("two") })
			s.Cleanup(func() { panic("one") })
		}, "at 0s: a function passed to Cleanup panics: one\n"},
		"log":       {func(s *Sim) { s.Logf("seen"); s.Fail() }, "log: 0s: seen\n"},
		"no faults": {func(s *Sim) { NewCluster(s, 2, newMember); s.Chaos(fault.Chaos{}); s.RunFor(time.Second); s.Fail() }, "it fails with no faults\n"},
		"always": {func(s *Sim) {
			n := 0
			s.Always("less than 5", func() error { n++; return when(n >= 5) })
			s.RunFor(time.Second)
		}, "at 40ms: less than 5: it is so"},
		"never": {func(s *Sim) {
			s.Never("later than 50ms", func() (bool, any) { return s.Now() > 50*time.Millisecond, s.Now() })
			s.RunFor(time.Second)
		}, "never later than 50ms: but it happened: 60ms"},
		"eventually": {func(s *Sim) {
			s.Eventually(time.Second, "true", func() error { return fmt.Errorf("at %v", s.Now()) })
		}, "at 1s: true: not satisfied within 1s: at 1s"},
		"budget": {func(s *Sim) {
			c := NewCluster(s, 3, newMember)
			s.RunFor(time.Second)
			s.Budget("an info", Usage{Frames: 1}, func() { _ = c.App(0).AddInfo("k", nil, 0); s.RunFor(100 * time.Millisecond) })
		}, "an info: "},
		"an app that ends with an error": {func(s *Sim) {
			NewCluster(s, 1, func(*Host) fails { return fails{} })
			s.RunFor(time.Second)
		}, "n0: Run: no luck"},
		"no end": {func(s *Sim) {
			s.MaxSteps(100_000)
			var again func()
			n := 0
			again = func() {
				n++
				if n == 30_000 {
					s.Fatalf("the run was not stopped")
				}
				s.At(s.Now(), again)
			}
			s.At(0, again)
			s.RunFor(time.Second)
		}, "livelock: events keep occurring without time advancing\n"},
		"a wait for nothing": {func(s *Sim) {
			select {
			case <-make(chan struct{}):
			case <-time.After(10 * 24 * time.Hour):
				s.Errorf("the run was not stopped")
			}
		}, "the test is blocked, and no event has happened for a day\n"},
	} {
		t.Run(name, func(t *testing.T) {
			if text := failing(t, tt.body); !strings.Contains(text, tt.want) {
				t.Errorf("no %q in\n%s", tt.want, text)
			}
		})
	}
}

func when(holds bool) error {
	if holds {
		return errors.New("it is so")
	}
	return nil
}

// fails is an application that fails.
type fails struct{}

func (fails) Run(context.Context) error {
	return errors.New("no luck")
}

// TestRulesDropAndDelayFrames checks that rules see every frame, can drop and delay frames, and are
// not called after their removal.
func TestRulesDropAndDelayFrames(t *testing.T) {
	Run(t, func(s *Sim) {
		c := NewCluster(s, 3, newMember)
		s.RunFor(2 * time.Second)
		seen := map[int]int{}
		remove := s.Rule(func(p *Packet) Verdict {
			seen[p.From]++
			if p.To == 2 {
				return Verdict{Drop: true}
			}
			return Verdict{Late: 50 * time.Millisecond}
		})
		if err := c.App(0).AddInfo("order/1", []byte("paid"), 0); err != nil {
			s.Fatal(err)
		}
		s.RunFor(30 * time.Millisecond)
		if n := len(c.App(1).infos()); n != 0 {
			s.Errorf("n1 has %d infos after 30ms, want 0", n)
		}
		s.RunFor(70 * time.Millisecond)
		if a, b := len(c.App(1).infos()), len(c.App(2).infos()); a != 1 || b != 0 {
			s.Errorf("n1 has %d infos and n2 %d, want 1 and 0", a, b)
		}
		remove()
		was := maps.Clone(seen)
		c.Converged(10*time.Second, func(m member) any { return m.infos() })
		if len(seen) == 0 || !maps.Equal(seen, was) {
			s.Errorf("the rule saw %v frames, and %v after its removal", was, seen)
		}
	})
}

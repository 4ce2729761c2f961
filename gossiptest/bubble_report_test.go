package gossiptest

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// failingBubble runs body as Bubble does, and returns the failure.
func failingBubble(t *testing.T, body func(*Sim)) (text string) {
	t.Helper()
	r := newBubbleRunner(t, body)
	r.fail = func(s string) { text += s }
	r.runSeeds()
	return withoutPlaces(text)
}

// idler is an application that does nothing and implements fmt.Stringer.
type idler struct {
	*Host
	leak chan struct{} // if not nil, two goroutines block on it even after Run returns
}

func (i idler) String() string { return "idle" }

func (i idler) Run(ctx context.Context) error {
	if i.leak != nil {
		for range 3 {
			go leaking(i.leak)
		}
		go func() { // this goroutine exits without help
			<-ctx.Done()
			time.Sleep(time.Second)
		}()
	}
	<-ctx.Done()
	return nil
}

func leaking(c chan struct{}) { <-c }

func TestBubbleFailure(t *testing.T) {
	text := failingBubble(t, func(s *Sim) {
		c := NewCluster(s, 3, func(h *Host) idler { return idler{Host: h} })
		s.Faults(fault.Fault{Kind: fault.Pause, At: time.Second, For: time.Second, Nodes: []int{2}})
		s.Logf("of interest")
		c.Crash(1)
		c.Start(1)
		c.Crash(2)
		s.RunFor(3 * time.Second)
		s.Errorf("wrong")
	})
	want := regexp.MustCompile(`^seed \d+ \(run 1 of 1\), which may behave differently the next time
  at 3s: wrong
  log: 0s: of interest
  final state of the hosts:
    n0: up, run 1, 0 connections; idle
    n1: up, run 2, 0 connections; idle
    n2: down, after run 1
  it fails with no faults
  replay: GOSSIPTEST_SEED=\d+ go test (-short )?-run '\^TestBubbleFailure\$' \S+/gossiptest
$`)
	if !want.MatchString(text) {
		t.Errorf("the failure is\n%s\nwant\n%v", text, want)
	}
}

// TestBubbleReportsLeaks checks that goroutines left at the end are reported.
func TestBubbleReportsLeaks(t *testing.T) {
	body := func(s *Sim) {
		NewCluster(s, 2, func(h *Host) idler { return idler{Host: h, leak: make(chan struct{})} })
		s.RunFor(time.Second)
	}
	for name, text := range map[string]string{"Bubble": failingBubble(t, body), "Run": failing(t, body)} {
		for _, part := range []string{
			`goroutines leaked by the run: 6\n`,
			`\n +6 of them:\n +goroutine \d+ \[chan receive \(durable\)[^\n]*node: "?n[01]\.1`,
			`gossiptest\.leaking\(`,
		} {
			if !regexp.MustCompile(part).MatchString(text) {
				t.Errorf("%s: no %s in\n%s", name, part, text)
			}
		}
	}
}

// mute is an application that cannot describe itself: its String panics, or never returns.
type mute struct {
	appFunc
	panics bool
}

func (m mute) String() string {
	if m.panics {
		panic("not ready")
	}
	select {}
}

// TestFailureOfMuteApplication checks that a failure is reported even if an application cannot describe
// itself.
func TestFailureOfMuteApplication(t *testing.T) {
	for _, panics := range []bool{true, false} {
		body := func(s *Sim) {
			NewCluster(s, 1, func(h *Host) mute { return mute{newIdle(h), panics} })
			s.Errorf("a bug")
		}
		for name, text := range map[string]string{"Run": failing(t, body), "Bubble": failingBubble(t, body)} {
			if !strings.Contains(text, "at 0s: a bug\n") {
				t.Errorf("%s: String panics: %v: the failure is\n%s", name, panics, text)
			}
		}
	}
}

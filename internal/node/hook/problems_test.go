package hook_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// problemHost has a manual clock, and records the count of each problem that it is asked to log.
type problemHost struct {
	hook.Host
	now    time.Duration
	logged []uint64
}

func (h *problemHost) Now() (mono, wall time.Duration)  { return h.now, 0 }
func (h *problemHost) LogProblem(p hook.CurrentProblem) { h.logged = append(h.logged, p.Count) }

func TestProblemIsLoggedOncePerMinuteAndClears(t *testing.T) {
	host := new(problemHost)
	n := hook.Node{Host: host}
	p := hook.Problem{Text: "events were refused"}
	for range 150 {
		host.now += time.Second
		n.Report(p)
	}
	host.now += 59 * time.Second
	if got := n.Problems(); len(got) != 1 || got[0].Count != 150 {
		t.Errorf("59 s after the last of 150 reports, Problems = %v", got)
	}
	host.now += time.Second
	if got := n.Problems(); len(got) != 0 {
		t.Errorf("a minute after the last report, Problems = %v, want none", got)
	}
	n.Report(p)
	if want := []uint64{1, 61, 121, 1}; !slices.Equal(host.logged, want) {
		t.Errorf("logged the counts %v, want %v", host.logged, want)
	}
	if allocs := testing.AllocsPerRun(100, func() { n.Report(p) }); allocs != 0 {
		t.Errorf("Report allocates %v times, want 0", allocs)
	}
}

func TestManySubjectsAreCountedTogether(t *testing.T) {
	n := hook.Node{Host: new(problemHost)}
	for i := range 1000 {
		n.Report(hook.Problem{Text: "a limiter is inaccurate", Subject: fmt.Sprint(i)})
	}
	n.Report(hook.Problem{Text: "events were refused"})
	got := n.Problems()
	if len(got) != 10 || got[8].Subject != "others" || got[8].Count != 992 || got[9].Text != "events were refused" {
		t.Errorf("Problems = %v, want 8 subjects, 992 others, and the refused events", got)
	}
}

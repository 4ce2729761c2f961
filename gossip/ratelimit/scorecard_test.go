package ratelimit_test

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

const (
	ms     = time.Millisecond
	second = time.Second
	minute = time.Minute
)

// A workload is a row of the scorecard.
type workload struct {
	name     string
	limit    int
	period   time.Duration
	isWithin bool // the clients stay within their limits, so the oracle admits every request
	isShort  bool // runs with -short
	plan     func(tr *trial)
}

func workloads() []workload {
	return []workload{
		{name: "A page of 30 requests, on one node", limit: 60, period: minute, isWithin: true,
			plan: func(tr *trial) { tr.bursts(30, 0, tr.sticky) }},
		{name: "A page of 30 requests, on all nodes", limit: 60, period: minute, isWithin: true,
			plan: func(tr *trial) { tr.bursts(30, 0, tr.inTurn) }},
		{name: "45 requests in 100 ms, on one node", limit: 50, period: minute, isWithin: true, isShort: true,
			plan: func(tr *trial) { tr.bursts(45, 100*ms, tr.sticky) }},
		{name: "45 requests in 100 ms, on all nodes", limit: 50, period: minute, isWithin: true,
			plan: func(tr *trial) { tr.bursts(45, 100*ms, tr.atRandom) }},
		{name: "Steady at 50% of the limit", limit: 20, period: second, isWithin: true,
			plan: func(tr *trial) { tr.poisson("a", 10, 15*second, 1, tr.atRandom()) }},
		{name: "Steady at 95% of the limit", limit: 100, period: second, isWithin: true,
			plan: func(tr *trial) { tr.poisson("a", 95, 15*second, 1, tr.atRandom()) }},
		{name: "Polling exactly at the limit", limit: 1, period: 2 * second, isWithin: true, plan: func(tr *trial) {
			tr.background(15 * second)
			for i := range 4 {
				tr.every(fmt.Sprint(i), 2*second, time.Duration(i)*70*ms, 15*second, 1, tr.inTurn())
			}
		}},
		{name: "Three costs of 2,500 among costs of 20", limit: 10_000, period: minute, isWithin: true, plan: func(tr *trial) {
			tr.poisson("a", 5, 15*second, 20, tr.atRandom())
			tr.every("a", 50*ms, 5*second, 5*second+150*ms, 2500, tr.sticky())
		}},
		{name: "Pages of 8 on one node, beside a busy tenant", limit: 20, period: second, isWithin: true, plan: func(tr *trial) {
			tr.poisson(unscored, 400, 10*second, 1, tr.atRandom())
			for i := range 40 {
				node := tr.sticky()
				for at := tr.upTo(3 * second); at < 10*second; at += 2*second + tr.upTo(2*second) {
					tr.spread(fmt.Sprint(i), 8, at, 0, node)
				}
			}
		}},

		{name: "Steady at twice the limit", limit: 100, period: second,
			plan: func(tr *trial) { tr.poisson("a", 200, 15*second, 1, tr.atRandom()) }},
		{name: "Five times the limit, on two nodes", limit: 100, period: second,
			plan: func(tr *trial) {
				tr.poisson("a", 500, 15*second, 1, func() int { return tr.rand.IntN(min(2, tr.Len())) })
			}},
		{name: "200 workers that retry after 100 ms", limit: 100, period: second,
			plan: func(tr *trial) { tr.storm(200, 15*second) }},
		{name: "20 workers that retry after 100 ms", limit: 60, period: minute,
			plan: func(tr *trial) { tr.storm(20, 25*second) }},
		{name: "Costs of 20 beside retries of 9,000", limit: 10_000, period: minute, plan: func(tr *trial) {
			tr.every("a", 200*ms, 0, 30*second, 9000, tr.inTurn())
			tr.every("a", 200*ms, 100*ms, 30*second, 20, tr.atRandom())
		}},
		{name: "Costs of 5 beside retries of 900", limit: 1000, period: second, plan: func(tr *trial) {
			tr.every("a", 200*ms, 0, 15*second, 900, tr.inTurn())
			tr.every("a", 50*ms, 110*ms, 15*second, 5, tr.atRandom())
		}},
		{name: "Waiting for Retry-After", limit: 5, period: 10 * second, plan: func(tr *trial) {
			tr.background(3 * second)
			for i := range 5 {
				tr.obey(fmt.Sprint(i), 1, 30*second, tr.inTurn())
			}
		}},
		{name: "1,500 requests in 15 s", limit: 1000, period: day,
			plan: func(tr *trial) { tr.every("a", 10*ms, 0, 15*second, 1, tr.inTurn()) }},
		{name: "A login every 130 s", limit: 5, period: time.Hour,
			plan: func(tr *trial) { tr.every("a", 130*second, 0, 30*minute, 1, tr.atRandom()) }},
		{name: "100 logins in 100 ms", limit: 5, period: time.Hour, isShort: true,
			plan: func(tr *trial) { tr.bursts(100, 100*ms, tr.inTurn) }},
		{name: "A flood of 300 in 100 ms, on one node", limit: 50, period: minute,
			plan: func(tr *trial) { tr.bursts(300, 100*ms, tr.sticky) }},
		{name: "A flood of 300 in 1 s", limit: 50, period: minute,
			plan: func(tr *trial) { tr.bursts(300, second, tr.inTurn) }},
		{name: "A flood of 300 in 100 ms", limit: 50, period: minute,
			plan: func(tr *trial) { tr.bursts(300, 100*ms, tr.inTurn) }},
		{name: "A flood of 300 in one instant", limit: 50, period: minute,
			plan: func(tr *trial) { tr.bursts(300, 0, tr.inTurn) }},
		{name: "Five calm minutes after a flood", limit: 50, period: minute, plan: func(tr *trial) {
			tr.background(second)
			tr.spread("a", 300, 500*ms, 100*ms, tr.inTurn())
			tr.every("a", 4*second, 5*second, 5*minute, 1, tr.atRandom())
			tr.scoreFrom = 2 * second
		}},
	}
}

// TestScorecard compares the limiter with a central bucket. Every run must stay within the range that the benchmarks' table
// gives for its workload. With GRAPEVINE_FULL, the test runs all settings with five seeds, and -v prints the rows for that table.
func TestScorecard(t *testing.T) {
	page, err := os.ReadFile("../../docs/benchmarks.md")
	if err != nil {
		t.Fatal(err)
	}
	settings := []setting{{nodes: 3, latency: ms}, {nodes: 10, latency: 40 * ms}, {nodes: 3, latency: 40 * ms}, {nodes: 10, latency: ms}}
	for _, w := range workloads() {
		t.Run(w.name, func(t *testing.T) {
			if testing.Short() && !w.isShort {
				t.Skip("slow")
			}
			row := fmt.Sprintf("| %s | %s |", w.name, w.describeLimit())
			documented := documentedSpans(t, string(page), row)
			for i, allowance := range []float64{0, 1} {
				var percents []float64
				for _, c := range settings[:sized(1, 2, 4)] {
					c.allowance = allowance
					t.Run(c.String(), func(t *testing.T) { percents = append(percents, w.check(t, c, documented[i])...) })
				}
				if len(percents) > 0 { // -run may have selected no setting
					row += fmt.Sprintf(" %v |", span{math.Floor(slices.Min(percents)), math.Ceil(slices.Max(percents))})
				}
			}
			t.Log(row)
		})
	}
}

// check runs w with each seed, and returns the cluster's admissions as percentages of the oracle's.
func (w workload) check(t *testing.T, c setting, want span) (percents []float64) {
	var scores []score
	gossiptest.RunSeeds(t, sized(1, 1, 5), func(s *gossiptest.Sim) {
		tr := newTrial(s, c, w.limit, w.period)
		w.plan(tr)
		scores = append(scores, tr.play())
	})
	for i, got := range scores {
		t.Logf("run %d: %+v", i, got)
		percents = append(percents, got.percent())
		switch {
		case w.isWithin && got.expected != got.offered:
			t.Errorf("run %d: the clients exceed their limits", i)
		case got.inVain > 0:
			t.Errorf("run %d: refused %d requests after Retry-After", i, got.inVain)
		case got.percent() < want.low || got.percent() > want.high:
			t.Errorf("run %d: admitted %.1f%% of what the oracle admits, but docs/benchmarks.md says %v", i, got.percent(), want)
		}
	}
	return percents
}

func (w workload) describeLimit() string {
	unit, ok := map[time.Duration]string{second: "s", minute: "min", time.Hour: "h", day: "day"}[w.period]
	if !ok {
		unit = w.period.String()
	}
	return fmt.Sprint(w.limit, "/", unit)
}

// A span is a range of percentages.
type span struct{ low, high float64 }

func (s span) String() string {
	if s.low == s.high {
		return fmt.Sprint(s.low, "%")
	}
	return fmt.Sprint(s.low, "–", s.high, "%")
}

// documentedSpans returns the two cells that follow the given start of a row in docs/benchmarks.md.
func documentedSpans(t *testing.T, page, start string) (spans [2]span) {
	_, rest, _ := strings.Cut(page, start)
	for i := range spans {
		var cell string
		cell, rest, _ = strings.Cut(rest, "% |")
		if n, _ := fmt.Sscanf(cell, " %f–%f", &spans[i].low, &spans[i].high); n == 0 {
			t.Errorf("docs/benchmarks.md lacks range %d in the row %q", i+1, start)
		}
		spans[i].high = max(spans[i].low, spans[i].high)
	}
	return spans
}

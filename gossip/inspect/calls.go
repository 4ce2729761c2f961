package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// A method is a row in the page's table of calls.
type method struct {
	Name    string     `json:"method"` // "" stands for the methods that package calls does not count separately
	Made    callCounts `json:"made"`
	Handled callCounts `json:"handled"`
}

// A callCounts is a [calls.Counts] as the page and the JSON present it.
type callCounts struct {
	Calls        uint64            `json:"calls"`
	Interrupted  uint64            `json:"interrupted"`
	Failed       uint64            `json:"failed"`
	Causes       map[string]uint64 `json:"causes,omitempty"`
	Recent       uint64            `json:"recent_calls"`
	RecentFailed uint64            `json:"recent_failed"`
	RecentCauses map[string]uint64 `json:"recent_causes,omitempty"`
	Failing      bool              `json:"failing"` // the recent failures are a problem; see failingShare
	LastFailure  string            `json:"last_failure,omitempty"`

	// Upper bounds on two quantiles of the duration, or 0 if they are unknown.
	Median float64 `json:"p50_seconds"`
	Tail   float64 `json:"p99_seconds"`
}

// A method is failing if at least one in failingShare of its recent calls has failed.
const failingShare = 100

// methods returns the calls of the node by method. It does not use calls.For, because a node that has an Endpoint
// begins to accept call connections.
func (h *handler) methods() []method {
	all := []method{}
	if e, ok := hook.Attached[*calls.Endpoint](hook.Of(h.g)); ok {
		for _, m := range e.MethodStats() {
			all = append(all, method{m.Method, h.callCounts(m.Made), h.callCounts(m.Handled)})
		}
	}
	return all
}

func (h *handler) callCounts(c calls.Counts) callCounts {
	shown := callCounts{Interrupted: c.Interrupted, Failed: sum(c.Failed), Causes: c.Failed,
		Recent: c.Recent, RecentFailed: sum(c.RecentFailed), RecentCauses: c.RecentFailed,
		Median: quantile(c.Durations, 0.5).Seconds(), Tail: quantile(c.Durations, 0.99).Seconds()}
	shown.Calls = c.Succeeded + c.Interrupted + shown.Failed
	shown.Failing = shown.RecentFailed > 0 && shown.RecentFailed*failingShare >= c.Recent
	if err := c.LastFailure; err != nil {
		mayQuoteValue := errors.As(err, new(*calls.HandlerError)) || errors.Is(err, calls.ErrBadRequest) ||
			errors.As(err, new(*gossip.EncodeError)) || errors.As(err, new(*gossip.DecodeError))
		if !mayQuoteValue || len(h.opts.HideValues) == 0 {
			shown.LastFailure = h.private(short(400, err.Error()))
		}
	}
	return shown
}

func sum(byCause map[string]uint64) (total uint64) {
	for _, n := range byCause {
		total += n
	}
	return total
}

// callCauses explains the causes in calls.Counts.Failed.
var callCauses = map[string]struct{ text, advice string }{
	"timeout":        {"timeout", "Find out why the handler or the network is slow, or allow more time."},
	"unreachable":    {"member unreachable", "Check the member, and the network path to its advertised address or, if it is dial-only, from it to its hubs."},
	"unknown_member": {"unknown member", "Take node IDs from the current member list."},
	"no_handler":     {"no handler", "Check the method's name, and register handlers in Config.Setup."},
	"busy":           {"busy", "Make the handler faster, or raise Options.MaxConcurrent."},
	"bad_request":    {"bad request", "Check that both nodes use the same codec."},
	"bad_response":   {"bad response", "Check that both nodes use the same codec."},
	"too_large":      {"message too large", "Send less, or raise the method's size limit."},
	"handler_error":  {"handler error", "Fix the error, or put an expected outcome into the response."},
	"panic":          {"handler panic", "The log of the node that ran the handler has the stack trace."},
}

func causeText(cause string) string { return cmp.Or(callCauses[cause].text, cause) }

// byFrequency returns the causes in counts, starting with the most frequent.
func byFrequency(counts map[string]uint64) []string {
	return slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b))
	})
}

// causeList formats counts as "timeout (80), busy (13)".
func causeList(counts map[string]uint64) string {
	var all []string
	for _, cause := range byFrequency(counts) {
		all = append(all, fmt.Sprintf("%s (%s)", causeText(cause), count(counts[cause])))
	}
	return strings.Join(all, ", ")
}

// A callProblem describes a method whose calls are failing, on one side.
type callProblem struct {
	failed   uint64
	headline string // has no figures, because screen readers read out each change of the verdict's Text
	detail   string
}

// callProblems returns the methods that are failing now, starting with the one that has the most failures.
func (s state) callProblems() (all []callProblem) {
	for _, m := range s.Calls {
		name := "other methods"
		if m.Name != "" {
			name = `"` + shortKey(calls.MaxName, m.Name) + `"`
		}
		for i, c := range []callCounts{m.Made, m.Handled} {
			if !c.Failing {
				continue
			}
			cause := byFrequency(c.RecentCauses)[0]
			detail := fmt.Sprintf("In the last minute, %s of %s failed (%.0f%%): %s. %s", count(c.RecentFailed),
				plural(int(c.Recent), "call", "calls"), 100*float64(c.RecentFailed)/float64(c.Recent),
				causeList(c.RecentCauses), callCauses[cause].advice)
			if c.LastFailure != "" {
				detail += " Latest error: " + c.LastFailure
			}
			all = append(all, callProblem{c.RecentFailed, fmt.Sprintf("Calls of %s %s this node are failing: %s.",
				name, [...]string{"from", "to"}[i], causeText(cause)), detail})
		}
	}
	slices.SortStableFunc(all, func(a, b callProblem) int { return cmp.Compare(b.failed, a.failed) })
	return all
}

// FailingCalls returns the failing methods as rows of the page's table of problems.
func (s state) FailingCalls() (rows []counter) {
	for _, p := range s.callProblems() {
		rows = append(rows, counter{"Failing calls", p.failed, p.headline + " " + p.detail, true})
	}
	return rows
}

package conformance

import (
	"context"
	"slices"
	"testing"
)

// listOf returns the list with which a suite would end after the given outcome, and the error of the outcome.
func listOf(result outcome) (list string, err error) {
	var f findings
	f.add("case", result)
	return f.summary(), result.err
}

// ResolverGaps runs the named cases in the order of the suite, and returns the list with which the suite would end.
func ResolverGaps(t *testing.T, h ResolverHarness, names ...string) (list string, err error) {
	var all outcome
	for _, c := range ResolverCases(h) {
		if all.err == nil && slices.Contains(names, c.Name) {
			result := c.outcome(t, h)
			all = outcome{err: result.err, risks: append(all.risks, result.risks...),
				unchecked: append(all.unchecked, result.unchecked...), unsure: append(all.unsure, result.unsure...)}
		}
	}
	return listOf(all)
}

// CrashDuringCompaction runs only that part of the crash-during-put case, and returns the list of what it has not checked.
func CrashDuringCompaction(t *testing.T, h StoreHarness) (list string, err error) {
	c := StoreCase{"crash-during-put", atomicRule, func(ctx context.Context, tr *storeTrial) { tr.crashDuringCompaction(ctx) }}
	return listOf(c.outcome(t, h))
}

// MostTransports returns the largest number of transports that a case needs.
func MostTransports() (n int) {
	for _, c := range transportCases() {
		n = max(n, c.nodes)
	}
	return n
}

// Advice is like Run, but also returns the advice.
func (c StoreCase) Advice(t *testing.T, h StoreHarness) (string, error) {
	return adviceOf(c.outcome(t, h))
}

// ResolverAdvice runs the outage case, and returns its advice.
func ResolverAdvice(t *testing.T, h ResolverHarness) (string, error) {
	cases := ResolverCases(h)
	return adviceOf(cases[slices.IndexFunc(cases, func(c ResolverCase) bool { return c.Name == "outage" })].outcome(t, h))
}

// SlowNetworkAdvice runs only that part of the over-time case, and returns its advice.
func SlowNetworkAdvice(t *testing.T, h TransportHarness) (string, error) {
	return adviceOf(TransportCase{overTimeCase, splitRule, 2, soakSlowNetwork}.outcome(t, h))
}

func adviceOf(result outcome) (text string, err error) {
	for _, a := range result.advice {
		text += a.finding + "\nrule: " + a.rule + "\n"
	}
	return text, result.err
}

// Report is like Run, but also returns the advice, the reason for a skip, and the list of what was not checked.
func (c TransportCase) Report(t *testing.T, h TransportHarness) (string, error) {
	return reportOf(c.outcome(t, h))
}

// Report is like [TransportCase.Report].
func (c ResolverCase) Report(t *testing.T, h ResolverHarness) (string, error) {
	return reportOf(c.outcome(t, h))
}

// Report is like [TransportCase.Report].
func (c StoreCase) Report(t *testing.T, h StoreHarness) (string, error) {
	return reportOf(c.outcome(t, h))
}

func reportOf(result outcome) (string, error) {
	advice, _ := adviceOf(result)
	list, _ := listOf(result)
	return advice + result.skipped + "\n" + list, result.err
}

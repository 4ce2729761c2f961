package conformance

import (
	"cmp"
	"runtime"
	"slices"
	"strings"
)

// The code in this file records what a suite has not checked, and writes the summary with which the suite ends.

// A risk is something that was not checked, and that can hide a fault that loses data or cuts a node off.
type risk struct{ what, harm, remedy string }

func (r risk) String() string { return r.what + "\n    harm: " + r.harm + "\n    remedy: " + r.remedy }

// An advice is a finding that does not fail its case.
type advice struct{ finding, rule string }

func (a advice) String() string { return a.finding + "\n    rule: " + a.rule }

// A skipKind says how the summary lists a case that was skipped.
type skipKind int

const (
	unavailable  skipKind = iota // on a line with the reason
	risky                        // as the last of the outcome's risks
	inapplicable                 // by its name only, because it concerns another kind of plugin
)

// skip ends a case that cannot run. The text should say what lets it run, if anything does. Like trial.must, skip may be called
// only on the goroutine that runs the case.
func (tr *trial) skip(why string) {
	tr.skipped = why
	runtime.Goexit()
}

// skipAtRisk is like skip for a case that can find a serious fault.
func (tr *trial) skipAtRisk(r risk) {
	tr.atRisk(r)
	tr.skipKind = risky
	tr.skip(r.remedy)
}

// doesNotApply is like skip for a case that concerns another kind of plugin.
func (tr *trial) doesNotApply(why string) {
	tr.skipKind = inapplicable
	tr.skip(why)
}

// notChecked records a part of the case that could not run. The text should say what lets it run, if anything does.
func (tr *trial) notChecked(part string) { tr.unchecked = append(tr.unchecked, part) }

// atRisk is like notChecked for a part that can find a serious fault.
func (tr *trial) atRisk(r risk) { tr.risks = append(tr.risks, r) }

// maybeNotChecked is like notChecked for a part that depends on something in the harness that the suite cannot observe.
func (tr *trial) maybeNotChecked(part string) { tr.unsure = append(tr.unsure, part) }

// advise records a finding without failing the case. It keeps only the first finding for each rule.
func (tr *trial) advise(finding, rule string) {
	if !slices.ContainsFunc(tr.advice, func(a advice) bool { return a.rule == rule }) {
		tr.advice = append(tr.advice, advice{finding, rule})
	}
}

// unset maps the names of the cases that need a field that the harness leaves unset to their outcomes.
type unset map[string]outcome

// add records that the given cases need field, unless it is set. The argument field also describes what to set it to.
func (u unset) add(isSet bool, field string, cases ...string) unset {
	return u.record(isSet, outcome{skipped: "set the harness's " + field}, cases)
}

// addOptional is like add for a field that concerns only some kinds of plugin.
func (u unset) addOptional(isSet bool, field string, cases ...string) unset {
	return u.record(isSet, outcome{skipped: "set the harness's " + field, skipKind: inapplicable}, cases)
}

// addRisk is like add for cases that can find a serious fault.
func (u unset) addRisk(isSet bool, r risk, cases ...string) unset {
	return u.record(isSet, outcome{skipped: r.remedy, skipKind: risky, risks: []risk{r}}, cases)
}

func (u unset) record(isSet bool, result outcome, cases []string) unset {
	for _, name := range cases {
		if !isSet {
			u[name] = result
		}
	}
	return u
}

func (u unset) has(name string) bool { return u[name].skipped != "" }

// A gap is a case, or a part of one, that was not checked.
type gap struct{ name, why string }

// findings collects the outcomes of a suite's cases.
type findings struct {
	risks, unchecked, unsure, advice []gap
	inapplicable                     []string
}

func (f *findings) add(name string, result outcome) {
	for _, r := range result.risks {
		f.risks = append(f.risks, gap{name, r.String()})
	}
	for _, part := range result.unchecked {
		f.unchecked = append(f.unchecked, gap{name, part})
	}
	for _, part := range result.unsure {
		f.unsure = append(f.unsure, gap{name, part})
	}
	for _, a := range result.advice {
		f.advice = append(f.advice, gap{name, a.String()})
	}
	switch {
	case result.skipped == "" || result.err != nil:
	case result.skipKind == unavailable:
		f.unchecked = append(f.unchecked, gap{name, result.skipped})
	case result.skipKind == inapplicable && len(result.risks) == 0:
		f.inapplicable = append(f.inapplicable, name)
	}
}

// summary returns what was not checked, the most serious first.
func (f *findings) summary() string {
	var sections []string
	if len(f.risks) > 0 {
		sections = append(sections, "not checked, and able to hide a serious fault:"+showGaps(f.risks))
	}
	if len(f.risks) == 0 || len(f.unchecked) > 0 {
		sections = append(sections, "not checked:"+cmp.Or(showGaps(f.unchecked), " nothing"))
	}
	if len(f.unsure) > 0 {
		sections = append(sections, "possibly not checked, because the suite cannot observe what the harness does:"+showGaps(f.unsure))
	}
	if len(f.inapplicable) > 0 {
		sections = append(sections, "not applicable, as their subtests explain: "+strings.Join(f.inapplicable, ", "))
	}
	return strings.Join(sections, "\n")
}

// showGaps returns the gaps, each after a newline. Cases that were left out for the same reason share a line.
func showGaps(gaps []gap) (list string) {
	var reasons []string
	names := make(map[string][]string)
	for _, g := range gaps {
		if names[g.why] == nil {
			reasons = append(reasons, g.why)
		}
		names[g.why] = append(names[g.why], g.name)
	}
	for _, why := range reasons {
		list += "\n  " + strings.Join(slices.Compact(names[why]), ", ") + ": " + why
	}
	return list
}

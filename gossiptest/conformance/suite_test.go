package conformance_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/storage"
)

var longCases = []string{"churn", "volume", "history", "many-lookups", "many-changes", "over-time"}

// testBroken runs each broken implementation with the case that is supposed to catch it, and checks that every case
// catches at least one. caseName returns a case's name. describeBug returns the name of the case that must catch an
// implementation, and a description of its bug. Under -short, each case runs with only its first implementation.
func testBroken[C, B any](t *testing.T, cases []C, caseName func(C) string, broken []B, describeBug func(B) (caughtBy, how string), run func(t *testing.T, c C, b B) error) {
	tried := map[string]bool{}
	for _, b := range broken {
		caughtBy, how := describeBug(b)
		i := slices.IndexFunc(cases, func(c C) bool { return caseName(c) == caughtBy })
		if i < 0 {
			t.Errorf("no case is named %s", caughtBy)
			continue
		}
		isFirst := !tried[caughtBy]
		tried[caughtBy] = true
		if testing.Short() && !isFirst {
			continue
		}
		t.Run(caughtBy+"/"+how, func(t *testing.T) {
			if testing.Short() && slices.Contains(longCases, caughtBy) {
				t.Skip("-short leaves out this case")
			}
			err := run(t, cases[i], b)
			if err == nil {
				t.Fatal("not caught")
			}
			first, _, _ := strings.Cut(err.Error(), "\n\n") // drop the goroutine stacks
			if !strings.HasPrefix(first, caughtBy+": ") || !strings.Contains(err.Error(), "\nrule: ") {
				t.Errorf("caught, but the error does not begin with the name of the case, or has no rule: %s", first)
			}
			if rule, ok := otherRules[caughtBy+"/"+how]; ok && !strings.Contains(err.Error(), "\nrule: "+rule) {
				t.Errorf("caught, but want a rule that begins with %q", rule)
			}
			t.Log(first)
		})
	}
	for _, c := range cases {
		if !tried[caseName(c)] && !slices.ContainsFunc(systemFaults, func(f systemFault) bool { return f.caughtBy == caseName(c) }) {
			t.Errorf("no broken implementation is found by case %s", caseName(c))
		}
	}
}

// inBubble calls f in a synctest bubble, where a hang takes no real time, and then gives leftover goroutines a
// virtual hour to exit.
func inBubble(t *testing.T, f func(t *testing.T) error) (err error) {
	synctest.Test(t, func(t *testing.T) {
		err = f(t)
		time.Sleep(time.Hour)
	})
	return err
}

// testRules checks that each case's rule is quoted verbatim from the comments in file, and that the names of the
// cases are unique.
func testRules[C any](t *testing.T, file string, cases []C, of func(C) (name, rule string)) {
	t.Helper()
	contract := commentsOf(t, file)
	seen := map[string]bool{}
	for _, c := range cases {
		name, rule := of(c)
		if seen[name] {
			t.Errorf("two cases are named %s", name)
		}
		seen[name] = true
		if rule == "" || !strings.Contains(contract, rule) {
			t.Errorf("rule of %s is not in the contract: %s", name, rule)
		}
	}
}

// scaled returns the size of a workload: full normally, or short with go test -short.
func scaled(full, short int) int {
	if testing.Short() {
		return short
	}
	return full
}

// TestListOfUnchecked runs a suite in a child process, because only that shows its log.
func TestListOfUnchecked(t *testing.T) {
	const child = "GOSSIPTEST_LIST_OF_UNCHECKED"
	if os.Getenv(child) != "" {
		h := baseStores(nil)
		conformance.TestStore(t, conformance.StoreHarness{Soak: -1, Open: h.Open,
			Waiting: func(t *testing.T, _ string) storage.Store { t.Skip("the test wants a skipped case"); return nil },
			Flaky: func(t *testing.T, dir string) (storage.Store, func(bool)) {
				s, _ := h.Flaky(t, dir)
				return s, func(bool) {}
			}})
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestListOfUnchecked$/^(waiting|reopen|crash.*|outage|history|capabilities)$", "-test.v")
	cmd.Env = append(os.Environ(), child+"=1")
	out, err := cmd.Output()
	list := strings.Join(strings.Fields(string(out)), " ")
	for _, want := range []string{ // in this order
		"not checked, and able to hide a serious fault:",
		"reopen: a restart, if the store is persistent harm: ", "remedy: set the harness's Reopen",
		"crash-after-put, crash-after-delete, crash-during-put: a crash", "remedy: set the harness's Crash",
		"outage: a failed read, because no Get has failed before its deadline", "remedy: let Flaky",
		"outage: a failed write",
		"not checked: waiting: the harness has skipped the case",
		"history: the long cases are left out; set a Soak",
		"cases: go test -run or -skip has left them out",
		"not applicable, as their subtests explain: capabilities",
	} {
		var ok bool
		if _, list, ok = strings.Cut(list, want); err != nil || !ok {
			t.Fatalf("the child returned %v, and its list has no %q in the right place:\n%s", err, want, out)
		}
	}
}

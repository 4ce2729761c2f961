package modeltest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// try runs a plan, and returns its log and the first promise that it breaks.
func try(t *testing.T, p plan) (log []string, err error) {
	t.Setenv("GOSSIPTEST_SEED", fmt.Sprint(p.seed))
	report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
		c := execute(s, p)
		log, err = c.log, cmp.Or(c.err, c.restamped)
	})
	if err == nil && report != "" {
		err = errors.New("simulation: " + report)
	}
	return log, err
}

// promise returns the first word of an error of try, which names the broken promise.
func promise(err error) string {
	word, _, _ := strings.Cut(fmt.Sprint(err), ":")
	return word
}

// explain reduces a plan that fails with err, and describes the result.
func explain(t *testing.T, p plan, err error) string {
	p.steps = fault.Minimize(p.steps, func(steps []step) bool {
		smaller := p
		smaller.steps = steps
		_, got := try(t, smaller)
		return promise(got) == promise(err)
	})
	log, err := try(t, p)
	return fmt.Sprintf("reduced to %d steps (1d is TombstoneTTL):\n%s\n%v", len(p.steps), strings.Join(log, "\n"), err)
}

func TestModel(t *testing.T) {
	count, first := uint64(samplePlans), uint64(1)
	if text := os.Getenv("GRAPEVINE_MODEL"); text != "" {
		if _, err := fmt.Sscanf(text, "%d,%d", &count, &first); err != nil {
			t.Fatalf("GRAPEVINE_MODEL is %q, want a count and a first seed, such as 2000,1", text)
		}
	}
	// The oracle has to know every fault, so gossiptest must not remove any.
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	t.Setenv("GOSSIPTEST_CHECK", "none")
	broken := map[string]int{}
	for seed := first; seed < first+count; seed++ {
		p := newPlan(seed)
		_, err := try(t, p)
		if err == nil {
			continue
		}
		t.Errorf("GRAPEVINE_MODEL=1,%d: %v", seed, err)
		if broken[promise(err)]++; broken[promise(err)] == 1 {
			t.Log(explain(t, p, err))
		}
	}
	t.Logf("%d plans from seed %d; failures by promise: %v", count, first, broken)
}

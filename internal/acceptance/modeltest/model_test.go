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
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// try runs a plan and returns its log and the first violation of a guarantee, if any.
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

// guarantee returns the name of the violated guarantee, which is the first word of an error returned by try.
func guarantee(err error) string {
	word, _, _ := strings.Cut(fmt.Sprint(err), ":")
	return word
}

// explain shrinks a plan that fails with err to a minimal list of steps, and returns the log of the shrunk plan.
func explain(t *testing.T, p plan, err error) string {
	p.steps = fault.Minimize(p.steps, func(steps []step) bool {
		smaller := p
		smaller.steps = steps
		_, got := try(t, smaller)
		return guarantee(got) == guarantee(err)
	})
	log, err := try(t, p)
	return fmt.Sprintf("reduced to %d steps (1d is TombstoneTTL):\n%s\n%v", len(p.steps), strings.Join(log, "\n"), err)
}

// choosePlans returns the number of plans to run and the first seed, given the sizes of the default and short samples.
func choosePlans(t *testing.T, sample, short uint64) (count, first uint64) {
	count, first = sample, 1
	if testing.Short() {
		count = min(sample, short)
	}
	if text := os.Getenv("GRAPEVINE_MODEL"); text != "" {
		if _, err := fmt.Sscanf(text, "%d,%d", &count, &first); err != nil {
			t.Fatalf("GRAPEVINE_MODEL is %q, want a count and a first seed, such as 2000,1", text)
		}
	}
	// The oracle must know exactly which faults occur, so gossiptest must not remove any while shrinking.
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	t.Setenv("GOSSIPTEST_CHECK", "none")
	return count, first
}

func TestModel(t *testing.T) {
	count, first := choosePlans(t, samplePlans, 1)
	broken := map[string]int{}
	for seed := first; seed < first+count; seed++ {
		p := newPlan(seed)
		_, err := try(t, p)
		if err == nil {
			continue
		}
		t.Errorf("GRAPEVINE_MODEL=1,%d: %v", seed, err)
		broken[guarantee(err)]++
		if broken[guarantee(err)] == 1 && os.Getenv("GRAPEVINE_MODEL_SHRINK") != "0" {
			t.Log(explain(t, p, err))
		}
	}
	t.Logf("%d plans from seed %d; failures by guarantee: %v", count, first, broken)
}

// In this plan, a versioned deletion meets the tombstone of an entry that expired long ago, and so does not block an import.
func TestVersionedDeletionBehindExpiredEntry(t *testing.T) {
	shortrun.Skip(t, "plays a whole plan")
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	t.Setenv("GOSSIPTEST_CHECK", "none")
	if _, err := try(t, newPlan(3597022477366)); err != nil {
		t.Error(err)
	}
}

// In this plan, a value with a TTL of three days is deleted, and a short-lived value then replaces the tombstone. The key must
// still keep out an older, permanent value indefinitely, and not only for those three days.
func TestShortLivedValueKeepsTheRetentionOfATombstone(t *testing.T) {
	shortrun.Skip(t, "plays a whole plan")
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	t.Setenv("GOSSIPTEST_CHECK", "none")
	if _, err := try(t, newPlan(1300098)); err != nil {
		t.Error(err)
	}
}

package plantedtest

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// recommended returns the chaos that docs/simulator.md recommends. Its faults end within 20 seconds.
func recommended() fault.Chaos { return fault.Chaos{Profile: fault.Realistic} }

func full() bool { return os.Getenv("GRAPEVINE_FULL") != "" }

// checkPlanted runs a simulation with and without its planted bug. With the bug, ten seeds must produce a report
// that contains symptom, for at least nine of ten values of GOSSIPTEST_BASE. Without the bug, 1,000 seeds must
// pass. Unless GRAPEVINE_FULL is set, checkPlanted tries one base and three seeds.
func checkPlanted(t *testing.T, symptom string, body func(s *gossiptest.Sim, planted bool)) {
	bases, want, seeds := 1, 1, 3
	if full() {
		bases, want, seeds = 10, 9, 1000
	}
	t.Run("planted", func(t *testing.T) {
		t.Setenv("GOSSIPTEST_SHRINK", "0")
		found := 0
		for base := range bases {
			t.Setenv("GOSSIPTEST_BASE", strconv.Itoa(base))
			switch report := gossiptest.Failure(t, 10, func(s *gossiptest.Sim) { body(s, true) }); {
			case strings.Contains(report, symptom):
				found++
			case report != "":
				t.Errorf("base %d: the report does not contain %q:\n%s", base, symptom, report)
			}
		}
		t.Logf("found within ten seeds for %d of %d bases", found, bases)
		if found < want {
			t.Errorf("want at least %d bases", want)
		}
	})
	t.Run("correct", func(t *testing.T) {
		gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) { body(s, false) })
	})
}

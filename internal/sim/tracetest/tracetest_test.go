package tracetest

import (
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/tracehash"
)

// deadlines returns the trace of n deadlines. The step numbered odd has a different output.
func deadlines(t *testing.T, n, odd int) trace {
	return record(t, Run{Do: func(*testing.T) {
		for i := 1; i <= n; i++ {
			tracehash.Step(0, 3, 0, core.Now{Mono: int64(i)}, &core.Input{Kind: core.InDeadline}, nil, &core.Outputs{Resolve: i == odd})
		}
	}})
}

func TestDifferenceIsLocated(t *testing.T) {
	recorded := deadlines(t, 120, 0)
	var saved []string
	for i := range len(recorded) + 1 {
		saved = append(saved, recorded.describe(i))
	}
	for _, tt := range []struct {
		name                string
		got                 trace
		wantRange, wantStep string
	}{
		{"changed", deadlines(t, 120, 47), "steps 41 to 50", "got step 47 at 47ns, node 3: deadline"},
		{"shorter", deadlines(t, 115, 0), "steps 111 to 120", "want step 116 "},
		{"longer", deadlines(t, 125, 0), "steps 121 to 121", "got step 121 "},
	} {
		if tt.got.summary() == recorded.summary() {
			t.Errorf("%s: the summary matches the recording", tt.name)
		}
		if got := tt.got.differingRange(recorded.summary()); !strings.Contains(got, tt.wantRange) {
			t.Errorf("%s: differingRange = %q, want it to contain %q", tt.name, got, tt.wantRange)
		}
		if got := tt.got.firstDifference(saved); !strings.Contains(got, tt.wantStep) {
			t.Errorf("%s: firstDifference = %q, want it to contain %q", tt.name, got, tt.wantStep)
		}
	}
}

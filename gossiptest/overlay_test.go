package gossiptest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// fatalRecorder records the message of Fatal instead of stopping the test.
type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatal(args ...any) { r.message = fmt.Sprint(args...) }

func TestRequireOverlay(t *testing.T) {
	r := &fatalRecorder{TB: t}
	gossiptest.RequireOverlay(r)
	if got, want := strings.Contains(r.message, "gossiptest/locks -seeded) &&"), !seeded.Enabled(); got != want {
		t.Errorf("RequireOverlay fails with the command = %v, want %v; the message is %q", got, want, r.message)
	}
}

package gossiptest

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// RequireOverlay stops the test with t.Fatal, and prints the command to use, unless the test was built with the runtime
// overlay of gossiptest/locks -seeded.
//
// Call it first in every test that depends on the runtime overlay. Without it, package net uses the real network even
// for simulated addresses, and crashes lose no writes to files, so a test for a missing sync passes.
func RequireOverlay(t testing.TB) {
	t.Helper()
	if !seeded.Enabled() {
		t.Fatal("gossiptest: " + seeded.Missing)
	}
}

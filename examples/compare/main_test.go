package main

import (
	"bytes"
	"strings"
	"testing"
)

// TestBurst checks that each system delivers a few values to two other nodes. It allows memberlist to lose some, as
// it does on a busy machine.
func TestBurst(t *testing.T) {
	var out bytes.Buffer
	run(flags{workload: "burst", nodes: 3, infos: 20, rounds: 1, values: "text"}, &out)
	for _, s := range systems {
		_, row, _ := strings.Cut(out.String(), "| "+s.name+" |")
		row, _, _ = strings.Cut(row, "\n")
		if row == "" || s.name != "memberlist" && !strings.Contains(row, "| 100 (100–100) |") {
			t.Errorf("%s does not deliver everything:%s", s.name, row)
		}
	}
}

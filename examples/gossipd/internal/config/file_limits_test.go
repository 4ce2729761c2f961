package config

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// numbered concatenates the results of format for the numbers from 1 to n. The second argument of format is the previous number.
func numbered(format string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i+1, i)
	}
	return b.String()
}

func TestOversizedConfig(t *testing.T) {
	repeat := strings.Repeat
	for _, c := range []struct{ name, text, want string }{
		{"repeated keys", "rate-limits:\n" + repeat("  api: 5/1h\n", 1000), `"api" on line 3 is already set on line 2`},
		{"repeated settings", repeat("name: a\n", 1000), "too many problems"},
		{"unknown settings", numbered("a%[1]d: b\n", 1000), "too many problems"},
		{"long key", "? " + repeat("a", 20_000), "unknown setting"},
		{"aliases of a long value", "keep: [&a " + repeat("x", 10_000) + repeat(", *a", 1000) + "]", "256KiB"},
		{"aliases of aliases", "keep: [&a0 []" + numbered(", &a%d [*a%[2]d, *a%[2]d, *a%[2]d, *a%[2]d]", 30) + "]", "10000 values"},
		{"aliases across settings", "keep: &a [" + repeat("a,", 3000) + "]\nseeds: [*a, *a, *a]", "10000 values"},
		{"merge key", "keep: [&a {b: c}, {<<: *a}]", "merge key"},
		{"template as a key", "keep: {{ prefixes }}", "not a name"},
		{"nesting", "keep: " + repeat("{a: ", 1000) + repeat("}", 1000), "16 levels"},
		{"limiters", "rate-limits:\n" + numbered("  a%[1]d: 5/h\n", 6000), "10000 values"},
		{"items in one value", "seeds: " + repeat("a,", 11_000), "10000 values"},
		{"items", "keep: [" + repeat("a,", 100_000) + "]", "30000 lines"},
		{"tokens without commas", "[" + repeat(`""&a `, 100_000), "30000 lines"},
		{"tag prefix", "%TAG\t! " + repeat("a", 10_000) + "\n---\nkeep: [" + repeat("!a b,", 5000) + "]", "%TAG"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := read(t, c.text)
			runtime.ReadMemStats(&after)
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Count(err.Error(), "\n") > maxProblems {
				t.Errorf("error %.300v, want a short one with %q", err, c.want)
			}
			if n := (after.TotalAlloc - before.TotalAlloc) >> 20; n > 50 {
				t.Errorf("reading allocates %d MiB, want at most 50", n)
			}
		})
	}
}

func TestRepeatedSeedFileIsReadOnce(t *testing.T) {
	s := Settings{seeds: list{"file=missing", "file=missing", "file=./missing"}}
	if err := s.CheckSeeds(); err == nil || strings.Contains(err.Error(), "\n") {
		t.Errorf("CheckSeeds = %v, want one error", err)
	}
}

func TestManyInvalidItems(t *testing.T) {
	items := slices.Repeat(list{"x=y"}, 1000)
	for i, s := range []Settings{{seeds: items}, {limiters: items}, {allowances: items}, {trustedOrigins: items}} {
		_, err := s.NodeConfig(io.Discard)
		if n := strings.Count(fmt.Sprint(err), "\n"); n < maxProblems || n > 2*maxProblems {
			t.Errorf("case %d: the error has %d lines, want about %d", i, n, maxProblems)
		}
	}
}

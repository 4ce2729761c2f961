package keymatch

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These tests check how patterns are matched. From outside, only the result is visible, not its
// cost.

// prefixPattern returns the same expression as gossip.MakePrefixPattern.
func prefixPattern(prefix string) string { return "^" + regexp.QuoteMeta(prefix+":") + "(?s:.*)$" }

func TestPatternForms(t *testing.T) {
	for _, tt := range []struct {
		pattern string
		form    form
		text    string
	}{
		{pattern: "", form: prefixed},
		{pattern: ".*", form: prefixed},
		{pattern: "^.*", form: prefixed},
		{pattern: "^", form: prefixed},
		{pattern: "$", form: prefixed},
		{pattern: "abc", form: containing, text: "abc"},
		{pattern: ".*abc.*", form: containing, text: "abc"},
		{pattern: "^abc", form: prefixed, text: "abc"},
		{pattern: "^abc.*", form: prefixed, text: "abc"},
		{pattern: `\Aabc`, form: prefixed, text: "abc"},
		{pattern: "abc$", form: suffixed, text: "abc"},
		{pattern: "^abc$", form: exact, text: "abc"},
		{pattern: "^(a)(?:b)c$", form: exact, text: "abc"},
		{pattern: prefixPattern("a.c"), form: prefixed, text: "a.c:"},
		{pattern: "^abc.*$", form: expression, text: "abc"},
		{pattern: "(?i)abc", form: expression},
		{pattern: "^(?i)abc", form: expression},
		{pattern: "^abc|d", form: expression},
		{pattern: "(?m)^abc", form: expression},
		{pattern: "a|b", form: expression},
		{pattern: "ab?", form: expression},
	} {
		p, err := Parse(tt.pattern)
		if err != nil {
			t.Fatal(err)
		}
		if p.form != tt.form || p.text != tt.text {
			t.Errorf("Parse(%q) = form %d of %q, want form %d of %q", tt.pattern, p.form,
				p.text, tt.form, tt.text)
		}
	}
}

func TestUnrelatedKeysSkipTheExpression(t *testing.T) {
	for _, expr := range []string{"^(?:node|suspect):", "^(service:a|node):", "^node:[0-9]+$"} {
		p, err := Parse(expr)
		if err != nil {
			t.Fatal(err)
		}
		p.expr = regexp.MustCompile("") // Match now reports whether it has run the expression
		for key, want := range map[string]bool{"node:1": true, "": false, "name:1": false, "store:node:1": false} {
			if got := p.Match(key); got != want {
				t.Errorf("%q runs on %q: %t, want %t", expr, key, got, want)
			}
		}
	}
}

func TestPatternMatchesAsRegexpDoes(t *testing.T) {
	pieces := []string{"a", "b", "ab", ":", ".*", "(?s:.*)", "^", "$", `\A`, `\z`, "(a)", "(?:)",
		"a?", "(?i:a)", "a|", `\n`, ".", "(?m:^)", "(?m:$)", ".*?",
		"^(ab|b:)", "^(?:ab|a:|)", "^((b)a*|(?i:ab)|:+)", `^\x{FFFD}`}
	letters := []string{"a", "b", ":", "\n", "A", "é", "\xff"}
	rng := rand.New(rand.NewPCG(1, 2))
	some := func(from []string, most int) string {
		var s strings.Builder
		for range rng.IntN(most + 1) {
			s.WriteString(from[rng.IntN(len(from))])
		}
		return s.String()
	}
	for range 3000 {
		expr := some(pieces, 5)
		re, err := regexp.Compile(expr)
		if err != nil {
			continue
		}
		p, err := Parse(expr)
		if err != nil {
			t.Fatalf("Parse(%q): %v", expr, err)
		}
		for range 10 {
			key := some(letters, 6)
			if got, want := p.Match(key), re.MatchString(key); got != want {
				t.Fatalf("pattern %q, of form %d and text %q, matches %q: %v, want %v", expr,
					p.form, p.text, key, got, want)
			}
		}
	}
}

func TestIndexFindsWhatMatches(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	word := func(most int) string {
		b := make([]byte, rng.IntN(most+1))
		for i := range b {
			b[i] = "ab"[rng.IntN(2)]
		}
		return string(b)
	}
	frames := []string{"^%s$", "^%s", "%s$", "%s", "^%s|b$", "^%s.a+", "[ab]%s[ab]$", "(%s)b*a"}
	for round := range 200 {
		changes := 30
		if round%10 == 0 { // enough for long lists, and for lookups by literal text
			changes = 1500
		}
		var x Index[*Pattern]
		var all []*Pattern
		for range rng.IntN(changes) {
			if len(all) > 0 && rng.IntN(3) == 0 {
				i := rng.IntN(len(all))
				x.Remove(all[i], all[i])
				all = slices.Delete(all, i, i+1)
				continue
			}
			p, err := Parse(fmt.Sprintf(frames[rng.IntN(len(frames))], word(4)))
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, &p)
			x.Add(&p, &p)
		}
		for range 20 {
			key := word(6)
			got := x.Match(key, nil)
			n := 0
			for _, p := range all {
				if !p.Match(key) {
					continue
				}
				n++
				if !slices.Contains(got, p) {
					t.Errorf("match(%q) does not find the pattern of form %d of %q", key, p.form, p.text)
				}
			}
			if len(got) != n {
				t.Errorf("match(%q) finds %d patterns, want %d", key, len(got), n)
			}
		}
	}
}

func BenchmarkIndexMatch(b *testing.B) {
	for _, n := range []int{1, 100, 10_000} {
		b.Run(fmt.Sprintf("prefixes=%d", n), func(b *testing.B) {
			var x Index[*Pattern]
			for i := range n {
				p, err := Parse(prefixPattern(fmt.Sprint("prefix", i)))
				if err != nil {
					b.Fatal(err)
				}
				x.Add(&p, &p)
			}
			key := fmt.Sprint("prefix", n/2, ":some:key")
			var found []*Pattern
			b.ReportAllocs()
			for b.Loop() {
				found = x.Match(key, found[:0])
			}
			if len(found) != 1 {
				b.Errorf("%d registrations match, want 1", len(found))
			}
		})
	}
}

// TestIndexMatchDoesNotAllocate looks up a key among a hundred prefixes. BenchmarkIndexMatch
// measures the time.
func TestIndexMatchDoesNotAllocate(t *testing.T) {
	var x Index[*Pattern]
	for i := range 100 {
		p, err := Parse(prefixPattern(fmt.Sprint("prefix", i)))
		if err != nil {
			t.Fatal(err)
		}
		x.Add(&p, &p)
	}
	found := make([]*Pattern, 0, 4)
	allocs := testing.AllocsPerRun(100, func() { found = x.Match("prefix50:some:key", found[:0]) })
	if allocs != 0 || len(found) != 1 {
		t.Errorf("match found %d of 100 prefixes with %v allocations, want 1 and none", len(found),
			allocs)
	}
}

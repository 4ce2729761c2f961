package keymatch

import (
	"fmt"
	"regexp"
	"testing"
)

// TestIndexSkipsUnrelatedExpressions gives each room an expression. It then replaces the compiled expressions with one that
// matches every key, so that Match returns each pattern that it has tested.
func TestIndexSkipsUnrelatedExpressions(t *testing.T) {
	anything := regexp.MustCompile("")
	for _, format := range []string{`^room:%d:\d+$`, `room:%d:\d+`, `^[a-z]+:%d:.`} {
		var x Index[int]
		for room := range 1000 {
			p, err := Parse(fmt.Sprintf(format, room))
			if err != nil {
				t.Fatal(err)
			}
			p.expr, p.starts = anything, []string{""}
			x.Add(&p, room)
		}
		if tested := x.Match("room:42:7", nil); len(tested) != 1 || tested[0] != 42 {
			t.Errorf("%s: Match tested %d patterns, want only that of room 42", format, len(tested))
		}
	}
}

// BenchmarkIndexRemove replaces one of many values that have the same pattern.
func BenchmarkIndexRemove(b *testing.B) {
	for _, n := range []int{10, 100_000} {
		b.Run(fmt.Sprintf("values=%d", n), func(b *testing.B) {
			var x Index[int]
			p := Prefix("room:")
			for i := range n {
				x.Add(&p, i)
			}
			for i := 0; b.Loop(); i++ {
				x.Remove(&p, i%n)
				x.Add(&p, i%n)
			}
		})
	}
}

package archtest_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/grapevine-go/grapevine/internal/lint/archtest"
)

func TestLayers(t *testing.T) {
	rules := []archtest.Rule{{Package: "a", Layered: true, Upward: []string{"free.go"}}}
	files := func(more tree) tree {
		all := tree{
			"a/low.go":  "package a\n\ntype low struct{ n int }\n\nfunc (l *low) add() { l.n++ }\n",
			"a/high.go": "package a\n\ntype high struct{ low }\n\nfunc (h *high) twice() { h.add(); h.add() }\n",
			"a/free.go": "package a\n\nfunc free() { new(high).twice() }\n",
		}
		for name, text := range more {
			all[name] = text
		}
		return all
	}
	tests := []struct {
		name string
		more tree
		want []string
	}{
		{name: "in layers"},
		{name: "a file that may use those above it", more: tree{"a/low.go": "package a\n\ntype low struct{ n int }\n\nfunc (l *low) add() { free() }\n"}},
		{
			name: "a method of a type above",
			more: tree{"a/low.go": "package a\n\ntype low struct{ n int }\n\nfunc (l *low) add() {}\n\nfunc (h *high) thrice() {}\n"},
			want: []string{"a/high.go:3: files use each other, so that none stands below the others: " +
				"a/high.go uses low of a/low.go, a/low.go uses high of a/high.go"},
		},
		{
			name: "by way of a third file",
			more: tree{"a/low.go": "package a\n\ntype low struct{ n int }\n\nfunc (l *low) add() { top() }\n", "a/top.go": "package a\n\nfunc top() { new(high).twice() }\n"},
			want: []string{"a/high.go:3: files use each other, so that none stands below the others: " +
				"a/high.go uses low of a/low.go, a/low.go uses top of a/top.go, a/top.go uses high of a/high.go"},
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			if diff := cmp.Diff(files(test.more).check(t, rules), test.want); diff != "" {
				t.Errorf("findings (-got +want):\n%s", diff)
			}
		})
	}
}

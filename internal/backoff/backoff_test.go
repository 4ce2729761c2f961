package backoff_test

import (
	"math"
	"testing"

	"github.com/grapevine-go/grapevine/internal/backoff"
)

func TestDelays(t *testing.T) {
	for _, tt := range []struct {
		name           string
		first, longest int64
		want           []int64 // the last delay repeats forever
	}{
		{name: "limit between two delays", first: 3, longest: 25, want: []int64{3, 6, 12, 24, 25}},
		{name: "limit equal to a delay", first: 1, longest: 4, want: []int64{1, 2, 4}},
		{name: "first above the limit", first: 9, longest: 5, want: []int64{5}},
		{name: "zero", first: 0, longest: 5, want: []int64{0}},
		{name: "doubling would overflow", first: 1 << 61, longest: math.MaxInt64, want: []int64{1 << 61, 1 << 62, math.MaxInt64}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p, previous := backoff.New(tt.first, tt.longest), int64(0)
			for n := range 200 {
				want := tt.want[min(n, len(tt.want)-1)]
				if got := p.At(n); got != want {
					t.Fatalf("At(%d) = %d, want %d", n, got, want)
				}
				if got := p.After(previous); got != want {
					t.Fatalf("After(%d) = %d, want %d", previous, got, want)
				}
				previous = want
			}
		})
	}
}

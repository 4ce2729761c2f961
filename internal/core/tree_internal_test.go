package core

import "testing"

func TestScale(t *testing.T) {
	const minute = 60 * 1_000_000_000
	for _, tt := range []struct{ d, some, all, want int64 }{
		{d: 20, some: 5, all: 10, want: 10},
		{d: 20, some: 10, all: 10, want: 20},
		{d: 20, some: 11, all: 10, want: 20},
		{d: minute, some: minute / 2, all: minute, want: minute / 2}, // the product needs 71 bits
	} {
		if got := scale(tt.d, tt.some, tt.all); got != tt.want {
			t.Errorf("scale(%d, %d, %d) = %d, want %d", tt.d, tt.some, tt.all, got, tt.want)
		}
	}
}

package equal_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/grapevine-go/grapevine/internal/equal"
)

func TestValues(t *testing.T) {
	type hidden struct{ n int }
	type ring struct {
		N    int
		Next *ring
	}
	type embeds struct {
		*durationpb.Duration
		N int
	}
	cycle := func(n int) *ring {
		r := &ring{N: 1}
		r.Next = &ring{n, r}
		return r
	}
	now, message, used := time.Now(), durationpb.New(1), durationpb.New(1)
	proto.Size(used) // fills in unexported fields
	lookalike := errors.New(io.EOF.Error())
	for _, tt := range []struct {
		name string
		a, b any
		want bool
	}{
		{"nil", nil, nil, true},
		{"nil and zero", nil, 0, false},
		{"types", 1, uint(1), false},
		{"nil and empty", []byte(nil), []byte{}, false},
		{"bytes", []byte("a"), []byte("b"), false},
		{"lengths", []int{1}, []int{1, 1}, false},
		{"keys", map[int]any{1: nil}, map[int]any{2: nil}, false},
		{"unexported fields", hidden{1}, hidden{1}, true},
		{"other unexported fields", hidden{1}, hidden{2}, false},
		{"Equal method", map[int][]time.Time{1: {now}}, map[int][]time.Time{1: {now.UTC()}}, true},
		{"messages", []any{message}, []any{used}, true},
		{"other messages", message, durationpb.New(2), false},
		{"embedded message", &embeds{message, 1}, &embeds{message, 2}, false},
		{"cycles", cycle(2), cycle(2), true},
		{"other cycles", cycle(2), cycle(3), false},
		{"errors", fmt.Errorf("read: %w", io.EOF), fmt.Errorf("read: %w", io.EOF), true},
		{"other texts", fmt.Errorf("read: %w", io.EOF), fmt.Errorf("open: %w", io.EOF), false},
		{"other sentinels", &fs.PathError{Err: io.EOF}, &fs.PathError{Err: lookalike}, false},
		{"other joined sentinels", errors.Join(fs.ErrClosed, io.EOF), errors.Join(fs.ErrClosed, lookalike), false},
		{"wrapped nil pointers", errors.Join((*fs.PathError)(nil)), errors.Join((*fs.PathError)(nil)), true},
	} {
		if got, reverse := equal.Values(tt.a, tt.b), equal.Values(tt.b, tt.a); got != tt.want || reverse != tt.want {
			t.Errorf("%s: Values() = %v, and %v in reverse, want %v", tt.name, got, reverse, tt.want)
		}
	}
}

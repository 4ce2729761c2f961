package hook_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// A fixedDeadline is a context whose deadline does not end it.
type fixedDeadline struct {
	context.Context
	at time.Time
}

func (c fixedDeadline) Deadline() (time.Time, bool) { return c.at, true }

func TestDeadline(t *testing.T) {
	const (
		minute = time.Minute
		decade = 10 * 365 * 24 * time.Hour
	)
	inRealTime := func(left time.Duration) hook.Deadline { return hook.Deadline{IsSet: true, Left: left} }
	onClock := hook.Deadline{IsSet: true, OnNodeClock: true, Left: minute}
	for _, tt := range []struct {
		name              string
		clock, deadline   time.Duration // from the real time
		notManual, isDone bool
		want              hook.Deadline
	}{
		{name: "real, clock in the past", clock: -decade, deadline: minute, want: inRealTime(minute)},
		{name: "real, clock just before it", clock: minute - 1, deadline: minute, want: inRealTime(minute)},
		{name: "real and far off", clock: -decade, deadline: decade, want: inRealTime(decade)},
		{name: "real, timer is late", clock: -decade, deadline: -1, want: inRealTime(-1)},
		{name: "real, timer is late, clock is slow", clock: -minute, deadline: -1, notManual: true, want: inRealTime(-1)},
		{name: "real and done", clock: -2 * minute, deadline: -minute, isDone: true, want: inRealTime(-minute)},
		{name: "clock in the past", clock: -decade, deadline: minute - decade, want: onClock},
		{name: "clock in the past, not Manual", clock: -decade, deadline: minute - decade, notManual: true, want: onClock},
		{name: "clock has fallen behind", clock: -minute - 1, deadline: -1, want: onClock},
		{name: "clock in the future", clock: decade, deadline: decade + minute, want: onClock},
		{name: "a third clock", clock: 0, deadline: -decade, want: hook.Deadline{}},
	} {
		synctest.Test(t, func(t *testing.T) {
			mock := bclock.NewMock()
			mock.Set(time.Now().Add(tt.clock + time.Millisecond)) // Set sleeps for a millisecond
			n := &hook.Node{Clock: clock.Wrap(mock)}
			if tt.notManual {
				n.Clock = clock.From(mock.Now, mock.AfterFunc)
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if tt.isDone {
				cancel()
			}
			if got := n.Deadline(fixedDeadline{ctx, time.Now().Add(tt.deadline)}); got != tt.want {
				t.Errorf("%s: Deadline() = %+v, want %+v", tt.name, got, tt.want)
			}
		})
	}
}

package networktest

import (
	"testing"
	"time"
)

// consul#5567, consul#21633: members suspect each other for a moment and recover. Later on, a deployment ends
// most machines, and dead ones stay on the list. Expected: an old, refuted suspicion changes nothing.
func TestMachinesEndAfterAnEarlierHiccup(t *testing.T) {
	for _, c := range []struct {
		name string
		cut  func(from, to *machine) bool
		time time.Duration
	}{
		{"no hiccup", nil, 0},
		{"the switch is down for 8 s", func(_, _ *machine) bool { return true }, 8 * time.Second},
		{"one server reaches only one other for a minute", func(from, to *machine) bool { return from.id == 40 && to.id > 1 }, time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, func(t *testing.T, s *site) {
				all := s.grow(1, 40)
				s.change(func() { s.cut = c.cut })
				time.Sleep(c.time)
				s.change(func() { s.cut = nil })
				time.Sleep(time.Minute)
				must(t, living(all...))
				s.kill(all[6:]...)
				within(t, 10*time.Minute, "the dead are listed as failed", func() error { return living(all[:6]...) })
			})
		})
	}
}

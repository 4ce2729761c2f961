package core_test

import (
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A peer sends a sequence of writes to one key. The node must report the right kind of change for each.
func TestReportedChangeKinds(t *testing.T) {
	a, b := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	const tick = 2 * second // time between steps
	type step struct {
		in   part
		want []core.ChangeKind
	}
	tests := []struct {
		name  string
		steps []step
	}{
		{"added, updated, refreshed, deleted, added", []step{
			{info(a, 1, "k", "v", 1, 0), []core.ChangeKind{core.Added}},
			{info(b, 1, "k", "w", 2, 0), []core.ChangeKind{core.Updated}},
			{info(a, 2, "k", "w", 3, 0), []core.ChangeKind{core.Refreshed}},
			{tombstone(a, 3, "k", 4, hour), []core.ChangeKind{core.Deleted}},
			{info(b, 2, "k", "w", 5, 0), []core.ChangeKind{core.Added}},
		}},
		{"older ones and the same again", []step{
			{info(a, 2, "k", "v", 3, 0), []core.ChangeKind{core.Added}},
			{info(a, 1, "k", "w", 1, 0), nil},
			{tombstone(b, 1, "k", 2, hour), nil},
			{info(a, 2, "k", "v", 3, 0), nil},
		}},
		{"expired", []step{
			{info(a, 1, "k", "v", 1, tick/2), []core.ChangeKind{core.Added, core.Expired}},
			{info(a, 2, "k", "v", 2, 0), []core.ChangeKind{core.Added}},
		}},
		{"a refresh outlives the first", []step{
			{info(a, 1, "k", "v", 1, 3*tick/2), []core.ChangeKind{core.Added}},
			{info(a, 2, "k", "v", 2, 0), []core.ChangeKind{core.Refreshed}},
			{info(b, 2, "k2", "v", 2, 0), []core.ChangeKind{core.Added}},
		}},
		{"deleted before it came", []step{
			{tombstone(a, 1, "k", 1, hour), nil},
			{tombstone(a, 2, "k", 2, hour), nil},
		}},
		{"expired before it came", []step{
			{agedInfo(a, 1, "k", second, second), nil},
		}},
		{"expired before it came, over a live one", []step{
			{info(a, 1, "k", "v", -1, 0), []core.ChangeKind{core.Added}},
			{agedInfo(a, 2, "k", second, second), []core.ChangeKind{core.Expired}},
		}},
		{"over fewer hops", []step{
			{infoOver(a, 1, 5), []core.ChangeKind{core.Added}},
			{infoOver(a, 1, 5), nil},
			{infoOver(a, 1, 3), []core.ChangeKind{core.Moved}},
			{infoOver(a, 1, 4), nil},
		}},
		{"a deletion over fewer hops", []step{
			{tombstoneOver(a, 1, "k", hour, 5), nil},
			{tombstoneOver(a, 1, "k", hour, 3), nil},
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			for i, s := range tt.steps {
				before := len(w.nodes[1].changes)
				p.send(frame(s.in))
				w.now += tick
				p.ping()
				var got []core.ChangeKind
				for _, c := range w.nodes[1].changes[before:] {
					got = append(got, c.Kind)
				}
				if !slices.Equal(got, s.want) {
					t.Errorf("step %d: changes %v, want %v", i, got, s.want)
				}
				if errs := w.check(); len(errs) > 0 {
					t.Errorf("step %d: %v", i, errs)
				}
			}
		})
	}
}

// Rewriting an expired key must be reported as Added, even if the value is the same and the node only notices the
// expiry in the step that handles the write.
func TestWriteAfterExpiryIsAdded(t *testing.T) {
	c := core.New(core.Config{
		Node: 1, Limits: core.Limits{Infos: 10, Origins: 10, Frame: 1 << 20},
		Timers: core.Timers{Ping: 1e9, Advert: 1, Graft: 1, Pace: 1, Resolve: 1e9, TombstoneTTL: 1e12, MaxSkew: 1},
	})
	c.Step(core.Now{Mono: 1, Wall: 1}, core.Input{Kind: core.InStart})
	write := func(mono int64) core.ChangeKind {
		cmd := &core.Command{Op: core.OpAdd, Key: "k", Value: "same", TTL: 100}
		out := c.Step(core.Now{Mono: mono, Wall: mono}, core.Input{Kind: core.InCommand, Command: cmd})
		if len(out.Changes) == 0 {
			t.Fatalf("a write at %d changed nothing", mono)
		}
		return out.Changes[len(out.Changes)-1].Kind
	}
	for _, test := range []struct {
		at   int64
		want core.ChangeKind
	}{
		{at: 10, want: core.Added},
		{at: 109, want: core.Refreshed},
		{at: 209, want: core.Added}, // the write at 109 expires at 209
	} {
		if got := write(test.at); got != test.want {
			t.Errorf("a write at %d is a change of kind %d, want %d", test.at, got, test.want)
		}
	}
}

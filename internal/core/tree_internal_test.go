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

func TestFreeRepairsKeepsWhatIsInUse(t *testing.T) {
	const now, ping = 1000, 10
	for _, tt := range []struct {
		name string
		r    repair
		keep bool
	}{
		{name: "over", r: repair{wantSince: 1, pushed: 1, resentAt: 1, adverts: make([]advert, 0, 4)}},
		{name: "fetched on a closed link", r: repair{fetchLink: 2}},
		{name: "advertised", r: repair{want: 1}, keep: true},
		{name: "has adverts", r: repair{adverts: make([]advert, 1)}, keep: true},
		{name: "graft scheduled", r: repair{graftAt: now + 1}, keep: true},
		{name: "grafted", r: repair{graftedAt: 1}, keep: true},
		{name: "just resent", r: repair{resentAt: now - 1}, keep: true},
		{name: "withheld", r: repair{withheldTo: 1}, keep: true},
		{name: "fetch queued", r: repair{fetchFrom: 1}, keep: true},
		{name: "fetched on an open link", r: repair{fetchLink: 1}, keep: true},
	} {
		o := &origin{repairs: &tt.r}
		tr := trees{env: new(env), origins: []*origin{nil, o}}
		tr.now.Mono, tr.cfg.Timers.Ping = now, ping
		tr.links = &links{all: []*link{{id: 1}}, timers: []linkTimer{{id: 1}}}
		tr.freeRepairs()
		if got := o.repairs != nil; got != tt.keep {
			t.Errorf("%s: the state is kept: %t, want %t", tt.name, got, tt.keep)
		}
	}
}

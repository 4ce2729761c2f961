package linktest

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestWarningNearEntryLimit fills a node with entries. At 80% of Limits.Infos it must warn once and name the top
// writers, and warn again only after the count has dropped in between.
func TestWarningNearEntryLimit(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const limit = 100
		cfg := config(net, 1)
		cfg.Limits.Infos = limit
		var log nodetest.Log
		cfg.Logger = log.Logger(slog.LevelDebug)
		g, h := start(t, cfg), start(t, config(net, 2))
		pass(time.Second)
		written := 0
		fill := func(infos int) {
			t.Helper()
			for range infos - g.Status().Infos {
				mustAdd(t, h, fmt.Sprint("k", written), "v")
				written++
			}
			pass(time.Second)
		}
		const text = "entry count is approaching Limits.Infos"
		for _, tt := range []struct{ infos, want int }{{79, 0}, {80, 1}, {95, 1}} {
			fill(tt.infos)
			if n := strings.Count(log.String(), text); n != tt.want {
				t.Errorf("at %d of %d entries, the log says %d times that the limit is near, want %d",
					tt.infos, limit, n, tt.want)
			}
		}
		if want := `writers="node 2: `; !strings.Contains(log.String(), want) {
			t.Errorf("the log does not say %s:\n%s", want, &log)
		}
		if s := g.Status(); s.InfosLimit != limit || s.Deletions != 0 {
			t.Errorf("Status() has a limit of %d and %d deletions, want %d and 0",
				s.InfosLimit, s.Deletions, limit)
		}
		for i := range 60 {
			nodetest.MustDelete(t, h, fmt.Sprint("k", i))
		}
		pass(time.Second)
		if n := g.Status().Deletions; n < 50 {
			t.Errorf("Status().Deletions = %d, want nearly 60", n)
		}
		fill(80)
		if n := strings.Count(log.String(), text); n != 2 {
			t.Errorf("after the count dropped and rose again, the log has %d such lines, want 2", n)
		}
	})
}

// TestRemovedKeysDoNotCountTowardLimit writes many keys without a TTL and removes each one, by deletion or by
// expiry. No write may be refused.
func TestRemovedKeysDoNotCountTowardLimit(t *testing.T) {
	for _, ends := range []struct {
		name string
		end  func(g *gossip.Gossip, key string) error
	}{
		{"deleted", func(g *gossip.Gossip, key string) error { return g.Delete(t.Context(), key, nodetest.NoWait) }},
		{"replaced by one with a TTL", func(g *gossip.Gossip, key string) error {
			return g.AddInfo(key, []byte("ended"), time.Second)
		}},
	} {
		t.Run(ends.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				cfg := config(net, 1)
				cfg.Limits.Infos = 10
				g := start(t, cfg)
				for i := range 100 {
					key := fmt.Sprint("instance:", i)
					mustAdd(t, g, key, "v")
					if err := ends.end(g, key); err != nil {
						t.Fatal(err)
					}
					pass(2 * time.Second)
				}
				if s := g.Stats(); s.InfosRefused != 0 || s.LimitHits != 0 {
					t.Errorf("%d writes were refused, and %d limit hits counted, want none", s.InfosRefused, s.LimitHits)
				}
			})
		})
	}
}

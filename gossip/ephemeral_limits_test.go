package gossip_test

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

func TestRestorationAtALimit(t *testing.T) {
	for _, fillsReserve := range []bool{false, true} {
		t.Run(fmt.Sprint("full reserve=", fillsReserve), func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				var logged nodetest.Log
				p := newPatternSim(s, 2, func(cfg *gossip.Config) {
					cfg.Limits.WriterBytes, cfg.Logger = 10_000, logged.Logger(slog.LevelDebug)
				})
				g, value := p.App(0), strings.Repeat("x", 100)
				p.must(g.Put(s.Context(), "svc:a", []byte(value), &gossip.WriteOptions{Ephemeral: true}))
				p.expect(300*time.Millisecond, 1, value)
				p.must(p.App(1).Delete(t.Context(), "svc:a", nodetest.NoWait))
				p.expect(300*time.Millisecond, 0, "") // a restoration waits for a second after the first write
				fill := &gossip.WriteOptions{Ephemeral: fillsReserve}
				for i := 0; g.Put(s.Context(), fmt.Sprint("fill:", i), nil, fill) == nil; i++ {
				}
				if !fillsReserve {
					p.expect(time.Second, 1, value)
					return
				}
				p.expect(4*time.Second, 1, "")
				for key := range g.Infos("fill:") {
					p.must(g.Delete(t.Context(), key, nodetest.NoWait))
				}
				p.expect(time.Second, 1, value) // long before the next regular refresh
				if n := strings.Count(logged.String(), "local write refused"); n != 1 {
					s.Errorf("the refusal was logged %d times, want once", n)
				}
			})
		})
	}
}

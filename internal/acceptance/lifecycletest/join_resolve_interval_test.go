package lifecycletest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestResolveIntervalIsRespected checks that a connected node calls its resolver about once per Timers.Resolve, and
// no more often.
func TestResolveIntervalIsRespected(t *testing.T) {
	shortrun.SkipUnlessFull(t, "simulates a long period")
	for _, pause := range []time.Duration{time.Minute, time.Hour, 24 * time.Hour} {
		t.Run(fmt.Sprint(pause), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				other := config(net, 1)
				start(t, other)
				asked := 0
				cfg := config(net, 2)
				cfg.Timers.Resolve = pause
				cfg.Resolvers = []resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
					asked++
					return []transport.Addr{other.Transport.Addr()}, nil
				})}
				start(t, cfg)
				pass(2 * time.Hour)
				if most := int(2*time.Hour/pause) + 1; asked < most/2 || asked > most {
					t.Errorf("the resolver was asked %d times, want %d at most, and not much less", asked, most)
				}
			})
		})
	}
}

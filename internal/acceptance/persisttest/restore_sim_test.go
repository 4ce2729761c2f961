package persisttest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// persistentHost is a simulated node that persists entries. If it is banned, its Run blocks until it is stopped
// instead of failing.
type persistentHost struct{ *gossip.Gossip }

func (h persistentHost) Run(ctx context.Context) error {
	err := h.Gossip.Run(ctx)
	if errors.Is(err, gossip.ErrBarred) {
		<-ctx.Done()
		return nil
	}
	return err
}

// TestStoredStateCountsFromTheFirstMoment repeatedly crashes and restarts all hosts, each time with one clock off by an
// hour. A client reads, updates and deletes on each host as soon as WaitRestored returns. It must find every
// persisted entry, its writes must win, and a banned node must receive none of them.
func TestStoredStateCountsFromTheFirstMoment(t *testing.T) {
	shortrun.Skip(t, "runs many scenarios")
	gossiptest.RunSeeds(t, sized(2, 2, 10), func(s *gossiptest.Sim) {
		const hosts, barred, rounds = 5, 4, 4
		c := gossiptest.NewCluster(s, hosts, func(h *gossiptest.Host) persistentHost {
			cfg := h.Config()
			cfg.Store, cfg.KeepInfos = h.Store(), []string{"kept:", gossip.KeyBarredPrefix + ":"}
			g := nodetest.New(s, cfg)
			return persistentHost{g}
		})
		do := func(err error) {
			if err != nil {
				s.Error(err)
			}
		}
		s.RunFor(5 * time.Second)
		want := map[string]string{}
		for i := range barred {
			for _, key := range []string{fmt.Sprint("kept:changed:", i), fmt.Sprint("kept:deleted:", i, ":0")} {
				want[key] = "0"
				do(c.App(0).AddInfo(key, []byte("0"), 0))
			}
		}
		do(c.App(0).Bar(barred+1, "sold"))
		s.RunFor(5 * time.Second)

		for round := 1; round <= rounds; round++ {
			for i := range hosts {
				c.Crash(i)
			}
			hour := 3600 * float64(1-round%2*2)
			s.Faults(fault.Fault{Kind: fault.Clock, At: s.Now(), For: 25 * time.Second, Nodes: []int{round % barred}, Amount: hour})
			s.RunFor(time.Second)
			for i := range hosts {
				c.Start(i)
				if i == barred {
					continue
				}
				changed, deleted := fmt.Sprint("kept:changed:", i), fmt.Sprint("kept:deleted:", i, ":", round-1)
				next, before := fmt.Sprint("kept:deleted:", i, ":", round), fmt.Sprint(round-1)
				now := fmt.Sprint(round)
				delete(want, deleted)
				want[changed], want[next] = now, now
				s.At(s.Now(), func() {
					g := c.App(i)
					do(g.WaitRestored(s.Context()))
					for _, key := range []string{changed, deleted} {
						if got, err := g.GetInfo(key); string(got) != before {
							s.Errorf("round %d: n%d answers %q, %v for %s, which had %q on its disk", round, i, got, err, key, before)
						}
					}
					do(g.Delete(t.Context(), deleted, nodetest.NoWait))
					do(g.AddInfo(changed, []byte(now), 0))
					do(g.AddInfo(next, []byte(now), 0))
				})
			}
			s.RunFor(30 * time.Second)
			for i := range barred {
				got := map[string]string{}
				for key, info := range c.App(i).Infos("kept:") {
					got[key] = string(info.Value)
				}
				if diff := cmp.Diff(want, got); diff != "" {
					s.Errorf("round %d: n%d holds (-want +got)\n%s", round, i, diff)
				}
			}
			if got, err := c.App(barred).GetInfo("kept:changed:0"); err == nil && string(got) == fmt.Sprint(round) {
				s.Errorf("round %d: the banned node received a change", round)
			}
		}
	})
}

package plantedtest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// A ledger persists keys in the store of its host.
type ledger struct {
	host  *gossiptest.Host
	delay time.Duration // time that a write waits before it goes to the store, as it would for a group commit
	early bool          // the planted bug: add returns before the write is durable
}

func (l *ledger) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func (l *ledger) add(ctx context.Context, key string) error {
	done := make(chan error, 1)
	go func() {
		time.Sleep(l.delay)
		done <- l.host.Store().Put(ctx, key, []byte("paid"))
	}()
	if l.early {
		return nil
	}
	return <-done
}

// TestEarlyAcknowledgement makes only 20 writes in 20 seconds, so a crash at a random time almost never falls
// between an acknowledgement and its write. Without a delay, the two are simultaneous unless the store is slow.
func TestEarlyAcknowledgement(t *testing.T) {
	for _, delay := range []time.Duration{0, 2 * time.Millisecond} {
		t.Run(fmt.Sprint("delay=", delay), func(t *testing.T) {
			checkPlanted(t, "acknowledged and then lost", func(s *gossiptest.Sim, planted bool) {
				c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *ledger { return &ledger{h, delay, planted} })
				s.Chaos(recommended())
				var acknowledged []int
				for i := range 20 {
					_, err := c.Ask(i%3, func(l *ledger) (any, error) { return nil, l.add(s.Context(), fmt.Sprint(i)) })
					if err == nil {
						acknowledged = append(acknowledged, i)
					}
					s.RunFor(time.Second)
				}
				s.Quiet()
				s.RunFor(time.Second)
				for _, i := range acknowledged {
					if v, err := c.Host(i%3).Store().Get(s.Context(), fmt.Sprint(i)); string(v) != "paid" {
						s.Fatalf("write %d was acknowledged and then lost: %v", i, err)
					}
				}
			})
		})
	}
}

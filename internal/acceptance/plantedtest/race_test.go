//go:build seeded

package plantedtest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// An account holds a balance that must not become negative. It has no data race, with or without its bug.
type account struct {
	split bool // the planted bug: withdraw releases the lock between the check and the update

	mu      sync.Mutex
	balance int
}

func (a *account) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// withdraw takes 1 from the account if it can, and returns the balance.
func (a *account) withdraw() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.balance > 0 {
		if a.split {
			a.mu.Unlock()
			a.mu.Lock()
		}
		a.balance--
	}
	return a.balance
}

// TestCheckThenAct makes a single pair of concurrent requests to each host.
func TestCheckThenAct(t *testing.T) {
	gossiptest.RequireOverlay(t)
	checkPlanted(t, "overdrawn", func(s *gossiptest.Sim, planted bool) {
		c := gossiptest.NewCluster(s, 3, func(*gossiptest.Host) *account { return &account{split: planted, balance: 1} })
		s.Chaos(recommended())
		for i := range 3 {
			s.RunFor(5 * time.Second)
			var wg sync.WaitGroup
			for range 2 {
				wg.Go(func() {
					balance, err := c.Ask(i, func(a *account) (any, error) { return a.withdraw(), nil })
					if err == nil && balance.(int) < 0 {
						s.Error("the account is overdrawn")
					}
				})
			}
			wg.Wait()
		}
		s.Quiet()
	})
}

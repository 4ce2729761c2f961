package persisttest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// An outage makes the writes of a store fail. Its first write stays in flight until the test delivers it.
type outage struct {
	mu     sync.Mutex // guards what follows
	left   int        // the outage begins with the write that takes this to zero
	isDown bool
	late   gossiptest.StoreCall // zero until the outage begins
}

// judge is the rule of the store.
func (s *outage) judge(c gossiptest.StoreCall) (v gossiptest.StoreVerdict) {
	if !c.IsWrite() {
		return v
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.left--
	if s.left == 0 {
		s.isDown, s.late = true, c
	}
	if s.isDown {
		v.Err = errors.New("timeout")
	}
	return v
}

func (s *outage) isFailing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isDown
}

func (s *outage) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isDown = false
}

// lostToLateWrite stores entries until the outage s begins, optionally restarts the node, and stores the given number of
// further entries. Then the late write arrives. It returns how many acknowledged entries the next start lacks.
func lostToLateWrite(t *testing.T, s *outage, restarts bool, further int) (lost int) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := newDatabase(nil).Connect(nil, s.judge)
		clock := nodetest.NewWallClock(0)
		boot := func() (*gossip.Gossip, func() error) {
			cfg := nodetest.PersistentConfig(net, 1, store)
			cfg.Clock = clock
			return startStop(t, cfg)
		}
		g, stop := boot()
		var stored []string
		put := func(key string, size int) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			if g.Put(ctx, key, []byte(strings.Repeat(".", size)), &gossip.WriteOptions{Stored: true}) == nil {
				stored = append(stored, key)
			}
		}
		for i := 0; i < 14 && !s.isFailing(); i++ {
			size := 1
			switch i {
			case 2, 9: // A clock step triggers a compaction.
				clock.Offset.Add(int64(time.Minute))
			case 11, 12: // The tail is merged.
				size = 300_000
			}
			put(fmt.Sprint("kept:", i), size)
		}

		if restarts {
			_ = stop() // The final write fails.
			s.end()
			g, stop = boot()
		}
		s.end()
		for i := range further {
			put(fmt.Sprint("kept:further", i), 300_000)
		}
		pass(cleanupTime)
		_ = stop() // The outage may only begin here.
		s.end()
		s.late.Apply()

		s.left = -1
		g, _ = boot()
		nodetest.WaitCaughtUp(t, g)
		for _, key := range stored {
			if _, err := g.GetInfo(key); err != nil {
				lost++
			}
		}
	})
	return lost
}

// TestLateWrites delays each write of a node in turn, until after later writes and even a restart.
func TestLateWrites(t *testing.T) {
	shortrun.Skip(t, "starts hundreds of nodes")
	for n, isReached := 1, true; isReached; n++ {
		for _, restarts := range []bool{false, true} {
			for _, further := range []int{0, 2} {
				s := &outage{left: n}
				if lost := lostToLateWrite(t, s, restarts, further); lost > 0 {
					t.Errorf("write %d, of %q, is late: %d entries lost, want 0; restart: %t, further entries: %d", n, s.late.Key, lost, restarts, further)
				}
				isReached = s.late.Key != ""
			}
		}
	}
}

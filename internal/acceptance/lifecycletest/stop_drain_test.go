package lifecycletest

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

// TestStopFlushesLastWritesToPeers stops a node right after a burst of writes, with and without Leave. Its peers
// must receive the writes.
func TestStopFlushesLastWritesToPeers(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		others := []*gossip.Gossip{start(t, config(net, 1)), start(t, config(net, 2)),
			start(t, config(net, 3))}
		for i := range shortrun.Size(2, 20) {
			g, stop := startStop(t, config(net, 4))
			pass(time.Duration(i+1) * 100 * time.Millisecond)
			for j := range 1000 {
				mustAdd(t, g, fmt.Sprint("k", j), fmt.Sprint(i))
			}
			if i%2 == 1 {
				if _, err := g.Leave(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if took := mustStop(t, stop); took > 100*time.Millisecond {
				t.Errorf("stop %d took %v, want a few round trips of 2ms", i, took)
			}
			pass(100 * time.Millisecond)
			for _, g := range others {
				for _, key := range []string{"k0", "k999"} {
					wantInfo(t, g, key, fmt.Sprint(i))
				}
			}
		}
	})
}

// TestStopWithoutNewWritesTakesTwoRoundTrips checks that a healthy stop waits for no timer.
func TestStopWithoutNewWritesTakesTwoRoundTrips(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		start(t, config(net, 1))
		g, stop := startStop(t, config(net, 2))
		mustAdd(t, g, "k", "v")
		pass(5 * time.Second)
		if took := mustStop(t, stop); took > 6*time.Millisecond {
			t.Errorf("stop took %v, want at most two round trips of 2ms, and 2ms for the pacing of frames", took)
		}
	})
}

// TestStopDoesNotWaitLongForPeers stops a node whose peers cannot confirm its last write. It must give up after a
// bounded wait, log a warning and return an error.
func TestStopDoesNotWaitLongForPeers(t *testing.T) {
	for _, tt := range []struct{ shutdown, want time.Duration }{
		{shutdown: 0, want: time.Second},
		{shutdown: time.Second, want: time.Second / 2},
	} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			start(t, config(net, 1))
			cfg := config(net, 2)
			cfg.Timers.Shutdown = tt.shutdown
			log := recordLog(&cfg)
			g, stop := startStop(t, cfg)
			pass(5 * time.Second)
			net.Partition([]transport.Addr{cfg.Transport.Addr()})
			mustAdd(t, g, "k", "v")
			began := time.Now()
			if err, took := stop(), time.Since(began); took != tt.want || !errors.Is(err, gossip.ErrTooFewPeers) {
				t.Errorf("with Timers.Shutdown %v, stop = %v after %v, want ErrTooFewPeers after %v", tt.shutdown, err, took, tt.want)
			}
			got := log.Records("node is stopping before its peers confirmed its last writes", slog.LevelWarn)
			if len(got) != 1 {
				t.Errorf("%d warnings about unconfirmed writes, want one: %v", len(got),
					log.Records("", slog.LevelWarn))
			}
		})
	}
}

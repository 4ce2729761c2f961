package networktest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestLimitIsRaisedNodeByNode writes an entry that only some servers' limits allow. Those servers must get it. The
// others must log a warning, keep their links, receive all later writes, stay quiet, and get the entry once they have
// been restarted with the higher limit.
func TestLimitIsRaisedNodeByNode(t *testing.T) {
	for _, tt := range []struct {
		name       string
		servers    int
		large      []int // the servers with the higher limits; the first one writes
		key, value string
	}{
		{name: "one server is forgotten", servers: 5, large: []int{1, 2, 3, 4}, key: "state", value: strings.Repeat("x", 20_000)},
		{name: "only two are raised", servers: 12, large: []int{11, 12}, key: "state", value: strings.Repeat("x", 20_000)},
		{name: "long key", servers: 5, large: []int{2, 5}, key: strings.Repeat("k", 200), value: "v"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				raised := slices.Clone(tt.large)
				s.configure = func(id int, c *gossip.Config) {
					c.Limits.Key, c.Limits.Value = 100, 10_000
					if slices.Contains(raised, id) {
						c.Limits.Key, c.Limits.Value = 400, 40_000
					}
				}
				all := s.grow(1, tt.servers)
				idleBytes := func() uint64 {
					before := s.bytes()
					t.RunFor(time.Minute)
					return s.bytes() - before
				}
				idle, logged, writer := idleBytes(), logLengths(all), s.all[tt.large[0]]
				s.countAlarms(nil)
				writer.put(t, tt.key, tt.value)
				writer.put(t, "flag", "on")
				within(t, time.Second, "the next write is everywhere", func() error { return have("flag", "on", all...) })
				var small *server
				for _, p := range all {
					if slices.Contains(tt.large, p.id) {
						within(t, 30*time.Second, "a server with the higher limit has the entry", func() error { return have(tt.key, tt.value, p) })
					} else {
						small = p
						if strings.Count(p.log.String(), "exceeds this node's size limits") != 1 {
							t.Errorf("server %d did not warn exactly once:\n%s", p.id, p.log.String()[logged[p]:])
						} else if log := p.log.String()[logged[p]:]; strings.Contains(log, `addr=""`) {
							t.Errorf("server %d did not log the writer's address:\n%s", p.id, log)
						}
					}
				}
				t.RunFor(time.Minute)
				// Links whose ends have different digests send full pings instead of empty heartbeats.
				if now := idleBytes(); now > 4*idle {
					t.Errorf("the idle cluster sends %d bytes a minute, and sent %d before", now, idle)
				} else {
					t.Logf("the idle cluster sends %d bytes a minute, and sent %d before", now, idle)
				}
				s.noAlarms()
				noLinkLost(t, logged)

				raised = append(raised, small.id)
				if !s.restart(small.id) {
					t.Fatal("the restarted server did not catch up")
				}
				within(t, 30*time.Second, "the restarted server has the entry", func() error { return have(tt.key, tt.value, s.all[small.id]) })
			})
		})
	}
}

// TestReplicasAfterOversizedWrite checks that a peer confirms the writes that it has, and only those, while it is
// missing an entry that exceeds its limits.
func TestReplicasAfterOversizedWrite(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(id int, c *gossip.Config) { c.Limits.Value = id * 10_000 }
		writer := s.grow(1, 2)[1]
		put := func(key string, size int) error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			return writer.Put(ctx, key, make([]byte, size), &gossip.WriteOptions{Replicas: 1})
		}
		if err := put("large", 15_000); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Put of a value that the peer cannot hold returned %v, want a timeout", err)
		}
		if err := put("small", 1); err != nil {
			t.Errorf("Put of a later value returned %v, want nil", err)
		}
	})
}

// TestPingIntervalIsChangedNodeByNode runs servers whose ping intervals differ by far more than the link timeout
// allows. No link may close.
func TestPingIntervalIsChangedNodeByNode(t *testing.T) {
	for _, interval := range []time.Duration{10 * time.Second, 100 * time.Millisecond} {
		t.Run(fmt.Sprint(interval), func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				s.configure = func(id int, c *gossip.Config) {
					if id%2 == 0 {
						c.Timers.Ping = interval
					}
				}
				all := s.grow(1, 4)
				t.RunFor(30 * time.Second)
				dials := s.dials()
				t.RunFor(45 * time.Second)
				noLinkLost(t, map[*server]int{all[0]: 0, all[1]: 0, all[2]: 0, all[3]: 0})
				if n := s.dials() - dials; n > 4 {
					t.Errorf("%d dials in an idle cluster", n)
				}
				must(t, living(all...))
				s.noAlarms()
			})
		})
	}
}

package gossip_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// A connection is an open announcement in the model of TestAnnounceModel.
type connection struct {
	key, value string
	host       int
	withdraw   func()
}

// TestAnnounceModel plays random connections, crashes, restarts and partitions. Whenever the cluster has had time to settle,
// each host must show the latest open connection of each user among the hosts on its side, and nothing else.
func TestAnnounceModel(t *testing.T) {
	const hosts, users = 4, 4
	rounds, seeds := 4, 4
	if testing.Short() {
		rounds, seeds = 2, 1
	}
	for store, configure := range leaseStores {
		t.Run(store, func(t *testing.T) {
			gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
				p, r := newPatternSim(s, hosts, configure), s.Rand()
				var open []connection // oldest first
				var side [hosts]bool
				for round := range rounds {
					for step := range 25 {
						switch host, dice := r.IntN(hosts), r.IntN(25); {
						case !p.Up(host):
							if dice < 10 {
								p.Start(host)
							}
						case dice < 13:
							c := connection{key: fmt.Sprint("svc:", r.IntN(users)), value: fmt.Sprint(round, "/", step), host: host}
							var err error
							c.withdraw, err = p.App(host).Announce(s.Context(), c.key, []byte(c.value))
							p.must(err)
							open = append(open, c)
						case dice < 22 && len(open) > 0:
							i := r.IntN(len(open))
							open[i].withdraw()
							open = slices.Delete(open, i, i+1)
						case dice == 22:
							p.Heal()
							side = [hosts]bool{}
							if r.IntN(3) > 0 {
								other := r.IntN(hosts)
								side[host], side[other] = true, true
								p.Partition(host, other)
							}
						case dice > 22:
							if dice == 23 {
								p.Crash(host)
							} else {
								_ = p.Stop(host) // the error says that no peer has confirmed the last writes
							}
							open = slices.DeleteFunc(open, func(c connection) bool { return c.host == host })
						}
						s.RunFor([]time.Duration{time.Millisecond, 20 * time.Millisecond, 3 * time.Second}[r.IntN(3)])
					}
					s.RunFor(90 * time.Second)
					for host := range hosts {
						if p.Up(host) {
							p.checkConnections(host, open, func(c connection) bool { return side[c.host] == side[host] })
						}
					}
				}
			})
		})
	}
}

// checkConnections checks that a host shows, for each key, the last connection that it can reach.
func (p patternSim) checkConnections(host int, open []connection, isReachable func(connection) bool) {
	p.s.Helper()
	got, want := map[string]string{}, map[string]string{}
	for _, c := range open {
		if isReachable(c) {
			want[c.key] = c.value
		}
	}
	for key, info := range p.App(host).Infos("svc:") {
		got[key] = string(info.Value)
	}
	if !maps.Equal(got, want) {
		p.s.Fatalf("host %d shows %v, want %v", host, got, want)
	}
}

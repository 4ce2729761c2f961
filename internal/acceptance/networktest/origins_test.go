package networktest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// pastRun writes one key through g in the name of a node that has stopped since.
func pastRun(g *gossip.Gossip, run int) error {
	node, inc, key := uint64(run)<<32|1<<50, uint64(time.Now().UnixNano()), fmt.Sprintf("run:%016x", run)
	value := &gossippb.Value{RawBytes: []byte("1"), Checksum: new(gossippb.Checksum(key, []byte("1"))),
		Timestamp: &gossippb.Timestamp{WallTime: int64(inc)}}
	_, err := g.Gossip(context.Background(), &gossippb.Request{NodeId: node, Incarnation: inc, MaxSeq: -1,
		Delta:  map[string]*gossippb.Info{key: {NodeId: node, Incarnation: inc, Seq: 1, Value: value}},
		Ranges: []*gossippb.Range{{NodeId: node, Incarnation: inc, To: 1}}})
	return err
}

// pastRuns adds n origins that have one live entry each.
func pastRuns(t *gossiptest.Sim, p *pod, n int) {
	t.Helper()
	for run := range n {
		must(t, pastRun(p.Gossip, run))
	}
	t.RunFor(10 * time.Second)
}

// idleCost is what a set of nodes has spent.
type idleCost struct{ bytes, entries, dials, evicted uint64 }

// costOf returns what the pods spend in the given time.
func costOf(d time.Duration, all ...*pod) (c idleCost) {
	add := func(sign uint64) {
		for _, p := range all {
			s := p.Stats()
			c = idleCost{c.bytes + sign*s.BytesSent, c.entries + sign*s.InfosSent, c.dials + sign*s.Dials,
				c.evicted + sign*s.TombstonesEvicted}
		}
	}
	add(^uint64(0))
	time.Sleep(d)
	add(1)
	return c
}

// wantQuiet checks that the pods neither dial nor evict, and send no more than heartbeats and the sentinel need.
func wantQuiet(t *gossiptest.Sim, d time.Duration, all ...*pod) {
	t.Helper()
	const perSecond = 150 // bytes for each pod
	c := costOf(d, all...)
	if most := uint64(perSecond * len(all) * int(d.Seconds())); c.bytes > most || c.dials > 0 || c.evicted > 0 {
		t.Errorf("in %v, the idle cluster spent %+v; want at most %d bytes, and no dials or evictions", d, c, most)
	}
}

func wantOriginsError(t *gossiptest.Sim, err error, text string) {
	t.Helper()
	if !errors.Is(err, gossip.ErrLimit) || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want ErrLimit with %q", err, text)
	}
}

// Each job leaves an entry behind, so the limit is reached. The job that does not fit is told so, after a warning.
func TestJobsUpToTheLimitOnOrigins(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		const limit = 10
		d.with = []podOption{podLimits(gossip.Limits{Origins: limit})}
		servers := d.grow(3)
		for origins := len(servers) + 1; origins <= limit; origins++ {
			job := d.start()
			must(t, job.Put(t.Context(), fmt.Sprint("job:", origins), nil, nil))
			must(t, d.close(job))
			t.RunFor(time.Second)
			if got := strings.Count(servers[0].log.String(), "approaching Limits.Origins"); got != min(origins/8, 1) {
				t.Errorf("with %d of %d origins, the log has %d warnings", origins, limit, got)
			}
		}
		_, err := d.try(time.Minute)
		wantOriginsError(t, err, "Limits.Origins of the peer is 10")
		_, err = d.try(time.Minute, waitReady)
		wantOriginsError(t, err, "Limits.Origins of the peer is 10")
		if err := pastRun(servers[0].Gossip, 1); !errors.Is(err, gossip.ErrLimit) {
			t.Errorf("a call of Gossip with a new origin returned %v, want ErrLimit", err)
		}
		t.RunFor(2 * time.Minute) // until the resolvers no longer list the jobs
		wantQuiet(t, time.Minute, servers...)
		if s := servers[1].Status(); s.Origins != limit || s.OriginsLimit != limit || len(s.Links) != 2 {
			t.Errorf("a server has %d of %d origins and %d links, want %d of %[4]d and 2", s.Origins, s.OriginsLimit, len(s.Links), limit)
		}

		must(t, servers[0].Delete(t.Context(), "job:4", nil))
		t.RunFor(time.Second)
		if p := d.start(); len(p.Members()) != 4 {
			t.Errorf("after a deletion, a new pod lists %d members, want 4", len(p.Members()))
		}
	})
}

// Jobs that leave only tombstones never fill the limit. All members evict alike, so nothing is sent back and forth.
func TestJoinsEvictOnlyWhatFreesAnOrigin(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		const limit = 8
		d.with = []podOption{podLimits(gossip.Limits{Origins: limit})}
		servers := d.grow(3)
		remove := func(p *pod, key string) {
			must(t, p.Put(t.Context(), key, nil, nil))
			must(t, p.Delete(t.Context(), key, nil))
		}
		remove(servers[0], "by-server")
		for job := 1; job <= 12; job++ {
			p := d.start()
			if job == 1 { // the oldest origin, but others cost less to evict
				remove(p, "by-job")
			}
			must(t, d.close(p))
			t.RunFor(4 * time.Second)
			for i, s := range servers {
				if got, want := s.Status().Origins, min(len(servers)+job, limit); got != want || s.Stats().TombstonesEvicted > 0 {
					t.Fatalf("after job %d, server %d has %d origins and reports %d evictions, want %d and 0", job, i, got, s.Stats().TombstonesEvicted, want)
				}
			}
		}
		wantQuiet(t, 3*time.Minute, servers...)
		for i, s := range servers {
			// Five departures, and the two deletions.
			if got := s.Status().Tombstones; got != 7 {
				t.Errorf("server %d has %d tombstones, want 7", i, got)
			}
			if strings.Contains(s.log.String(), "what=deletions") {
				t.Errorf("server %d has warned, although it has evicted only the records of departures", i)
			}
		}
	})
}

// The past run with a protected deletion is evicted last. Members that disagree about it must still come to rest.
func TestJoinsSpareProtectedDeletions(t *testing.T) {
	for protectors := 1; protectors <= 3; protectors++ {
		t.Run(fmt.Sprint(protectors, " of 3"), func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				d.with = []podOption{podLimits(gossip.Limits{Origins: 8})}
				var servers []*pod
				for i := range 3 {
					servers = append(servers, d.start(func(_ *pod, c *grapevine.Config) {
						configure := c.Configure
						c.Configure = func(cfg *gossip.Config) {
							configure(cfg)
							if i < protectors {
								cfg.ProtectDeletions = []string{"by-job:0"}
							}
						}
					}))
				}
				for job := range 8 {
					p := d.start()
					must(t, p.Put(t.Context(), fmt.Sprint("by-job:", job), nil, nil))
					must(t, p.Delete(t.Context(), fmt.Sprint("by-job:", job), nil))
					must(t, d.close(p))
					t.RunFor(4 * time.Second)
				}
				t.RunFor(time.Minute)
				wantQuiet(t, 3*time.Minute, servers...)
				// A versioned write has no effect while the tombstone exists.
				must(t, servers[0].Put(t.Context(), "by-job:0", nil, &gossip.WriteOptions{Version: time.Now().Add(-time.Hour)}))
				if servers[0].count("by-job:0") > 0 || servers[0].Stats().TombstonesEvicted == 0 {
					t.Errorf("the server has evicted %d tombstones, and has %d protected keys; want some, and 0",
						servers[0].Stats().TombstonesEvicted, servers[0].count("by-job:0"))
				}
				if log := servers[0].log.String(); !strings.Contains(log, "what=deletions") || !strings.Contains(log, "raise Limits.Origins") {
					t.Error("the server has not logged the eviction")
				}
			})
		})
	}
}

// A deletion holds against a partitioned node, however close the cluster is to the limit.
func TestDeletionAtTheLimitOnOrigins(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		const limit = 64
		d.with = []podOption{podLimits(gossip.Limits{Origins: limit})}
		all := d.grow(3)
		must(t, all[0].Put(t.Context(), "flag", nil, nil))
		pastRuns(t, all[0], limit-len(all))
		d.isolate(all[2])
		t.RunFor(5 * time.Second)
		must(t, all[1].Delete(t.Context(), "flag", nil))
		_, err := d.try(time.Minute, podSeeds(seeds(1, 2)...))
		wantOriginsError(t, err, "Limits.Origins")
		t.RunFor(10 * time.Second)
		d.isolate()
		t.RunFor(time.Minute)
		for i, p := range all {
			if p.count("flag") != 0 || p.Stats().TombstonesEvicted != 0 || len(p.Members()) != 3 {
				t.Errorf("pod %d has %d flags, %d evictions and %d members; want 0, 0 and 3",
					i, p.count("flag"), p.Stats().TombstonesEvicted, len(p.Members()))
			}
		}
	})
}

// A low limit concerns only the node that has it. A member keeps its links and gets all entries, and a joining node
// reports the problem.
func TestLimitsOnOriginsDiffer(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		low := podLimits(gossip.Limits{Origins: 8})
		all := append(d.grow(2), d.start(low))
		t.RunFor(10 * time.Second)
		pastRuns(t, all[0], 40)
		all = append(all, d.start())
		t.RunFor(15 * time.Second)
		wantQuiet(t, time.Minute, all...)
		if small := all[2]; small.count("run:") != 40 || len(small.Members()) != 4 || strings.Contains(small.log.String(), "link down") {
			t.Errorf("the small member has %d of 40 entries and %d of 4 members, or lost a link:\n%s",
				small.count("run:"), len(small.Members()), &small.log)
		}

		_, err := d.try(time.Minute, low, podSeeds(seeds(1)...))
		wantOriginsError(t, err, "Limits.Origins of this node is 8")
		t.RunFor(10 * time.Second)
		if got := len(all[0].Members()); got != 4 {
			t.Errorf("after the failed start, the cluster lists %d members, want 4", got)
		}
	})
}

// A node that keeps running after a refusal stays outside, although the members' resolvers list it. It joins once
// there is room.
func TestRefusedNodeKeepsTrying(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(_ int, c *gossip.Config) { c.Limits.Origins, c.Resolvers = 4, seeds(1, 2, 3, 4) }
		servers := s.grow(1, 3)
		must(t, pastRun(servers[0].Gossip, 0))
		t.RunFor(time.Second)
		late := s.start(4)
		err := late.WaitReady(t.Context())
		wantOriginsError(t, err, "Limits.Origins of the peer is 4")
		wantOriginsError(t, late.CheckReady(), "Limits.Origins of the peer is 4")
		_, err = late.Join(t.Context(), address(1))
		wantOriginsError(t, err, "Limits.Origins of the peer is 4")
		t.RunFor(2 * time.Minute)
		before := s.dials()
		t.RunFor(2 * time.Minute)
		if dials := s.dials() - before; dials > 25 {
			t.Errorf("the nodes made %d dials in two minutes, want at most 25", dials)
		}
		must(t, living(servers...))
		must(t, servers[0].Delete(t.Context(), fmt.Sprintf("run:%016x", 0), &gossip.WriteOptions{NoWait: true}))
		within(t, 2*time.Minute, "the node joins", func() error { return living(s.running()...) })
	})
}

// A restart replaces the origin of a member that has written nothing, so it needs no room.
func TestRestartAtTheLimitOnOrigins(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(_ int, c *gossip.Config) { c.Limits.Origins = 3 }
		s.grow(1, 3)
		if !s.restart(3) {
			t.Error("the restarted server has not caught up")
		}
	})
}

// The default leaves room for an origin per entry, per tombstone and per expired entry.
func TestDefaultLimitOnOrigins(t *testing.T) {
	for _, tc := range []struct {
		limits  gossip.Limits
		records int // as Limits.Origins allows
	}{
		{gossip.Limits{}, 1<<20*7/2 + 1<<16},
		{gossip.Limits{Infos: 100}, 11 * 125},
		{gossip.Limits{Infos: 100, Tombstones: 1 << 20}, 2*125 + 9<<20},
		{gossip.Limits{Bytes: 64 << 20}, 64 << 20 * 3 / 2 / 200},
	} {
		deploy(t, func(t *gossiptest.Sim, d *deployment) {
			if got := d.start(podLimits(tc.limits)).Status().OriginsLimit; got < tc.records+1<<16 || got > 2*tc.records+1<<16 {
				t.Errorf("with %+v, the limit is %d origins for %d records", tc.limits, got, tc.records)
			}
		})
	}
}

// The members refuse joiners at their limit, so a rolling update could not raise it unless they made an exception.
func TestRollingUpdateRaisesTheLimitOnOrigins(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		old := d.grow(3, podLimits(gossip.Limits{Origins: 8}))
		pastRuns(t, old[0], 5)
		for _, p := range old {
			d.start(waitReady, podLimits(gossip.Limits{Origins: 100}))
			must(t, d.shutDown(p))
		}
		wantCount(t, d.running(), "run:", 5)
	})
}

package ratelimit_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// fill makes the first node write about the given number of bytes.
func (c *cluster) fill(bytes int64) {
	for i := range 100 {
		must(c.s, c.App(0).Put(c.s.Context(), fmt.Sprint("data:", i), make([]byte, bytes/100), nil))
	}
	c.s.RunFor(time.Second)
}

// wantRoom checks that the first node can write a value of the given size.
func (c *cluster) wantRoom(size int) {
	c.s.Helper()
	must(c.s, c.App(0).Put(c.s.Context(), "order", make([]byte, size), nil))
	must(c.s, c.App(0).Delete(c.s.Context(), "order", nil))
}

// Clients that invent names must not make the application's writes fail.
func TestLimiterLeavesRoomForTheApplication(t *testing.T) {
	const mib = 1 << 20
	for _, tt := range []struct {
		name           string
		nodes, tenants int
		limits         gossip.Limits
		used           int64
	}{
		{"small limit", 3, 15_000, gossip.Limits{Bytes: mib}, mib * 7 / 10},
		{"quota", 2, 30_000, gossip.Limits{WriterBytes: mib}, mib * 7 / 10},
		{"little free space", 3, 10_000, gossip.Limits{Bytes: 8 * mib}, 8*mib - 300_000},
		{"little free quota", 2, 20_000, gossip.Limits{WriterBytes: 4 * mib}, 4*mib - 230_000},
		{"a first burst on many nodes", 6, 10_000, gossip.Limits{Bytes: 4 * mib}, 4*mib - 500_000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.name != "small limit" {
				shortrun.Skip(t, "simulates many nodes or tenants")
			}
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, tt.nodes, 5, time.Minute, func(cfg *gossip.Config) { cfg.Limits = tt.limits })
				c.fill(tt.used)
				for range sized(2, 5, 10) {
					for i := range tt.tenants {
						c.burst(strconv.Itoa(i), 1, c.all()...)
					}
					s.RunFor(time.Second)
					c.wantRoom(20_000)
				}
				c.wantWarning(0, "Limits.Bytes")
			})
		})
	}
}

// A node shuts down with the requests of many tenants still to report. No later report can take those that the last one omits.
func TestLastReportUsesFreeSpace(t *testing.T) {
	const tenants = 20_000
	for _, tt := range []struct {
		name    string
		used    int64
		warning string
	}{
		{name: "enough"},
		{name: "too little", used: 2<<20 - 240_000, warning: "the last report omits"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, 2, 10, day, func(cfg *gossip.Config) { cfg.Limits.Bytes = 2 << 20 })
				c.fill(tt.used)
				c.burst("first", 1, c.all()...)
				s.RunFor(100 * time.Millisecond) // the burst comes between two rounds
				for i := range tenants {
					c.App(1).limiter.AllowN(strconv.Itoa(i), 10)
				}
				c.shutDown(1, 0)
				s.RunFor(time.Second)
				c.wantRoom(20_000)
				c.wantWarning(1, tt.warning)
				if tt.warning == "" {
					c.wantCount("buckets", c.App(0).limiter.Stats().Tenants, tenants+1, tenants+1)
				}
			})
		})
	}
}

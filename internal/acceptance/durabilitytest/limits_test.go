package durabilitytest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

// settings holds a change to the configuration of each node, which takes effect when the node next starts.
type settings map[int]func(*gossip.Config)

func (s settings) apply(i int, cfg *gossip.Config) {
	if change := s[i]; change != nil {
		change(cfg)
	}
}

// narrowTransport is a transport with a low MaxFrame.
type narrowTransport struct{ transport.Transport }

func (narrowTransport) MaxFrame() int { return 64 << 10 }

// These settings are too low for the value large, the key longKey, or a few dozen entries.
func lowValue(cfg *gossip.Config)    { cfg.Limits.Value = 2000 }
func lowKey(cfg *gossip.Config)      { cfg.Limits.Key = 100 }
func lowFrame(cfg *gossip.Config)    { cfg.Limits.Value, cfg.Limits.Frame = 2000, 16<<10 }
func lowMaxFrame(cfg *gossip.Config) { cfg.Transport = narrowTransport{cfg.Transport} }
func lowInfos(cfg *gossip.Config)    { cfg.Limits.Infos = 16 }
func lowBytes(cfg *gossip.Config)    { cfg.Limits.Bytes = 16 << 10 }
func noID(cfg *gossip.Config)        { cfg.NodeID = 0 }

var (
	large   = strings.Repeat("x", 60_000)
	longKey = "config:" + strings.Repeat("k", 200)
)

// data maps keys to their values, or to absent.
type data map[string]string

// write makes node i persist d.
func (c *cluster) write(i int, d data) {
	for _, key := range slices.Sorted(maps.Keys(d)) {
		if d[key] == absent {
			c.must(c.App(i).Delete(context.Background(), key, &gossip.WriteOptions{NoWait: true}))
		} else {
			c.must(c.App(i).AddInfo(key, []byte(d[key]), 0))
		}
	}
	c.store(i, nil)
}

// lacks describes a key for which node i does not show what d has, or returns "" if there is none.
func (c *cluster) lacks(i int, d data) string {
	for _, key := range slices.Sorted(maps.Keys(d)) {
		if got := c.get(i, key); got != d[key] {
			return fmt.Sprintf("hour %d: n%d has %.10q (%d bytes) under %.20s, want %.10q (%d bytes)",
				c.Now()/hour, i, got, len(got), key, d[key], len(d[key]))
		}
	}
	return ""
}

// wantData checks that the given nodes show d.
func (c *cluster) wantData(d data, nodes ...int) {
	for _, i := range nodes {
		if text := c.lacks(i, d); text != "" {
			c.Errorf("%s", text)
		}
	}
}

// reportsGap reports whether the status of node i says that it differs from other nodes.
func (c *cluster) reportsGap(i int) bool {
	s := c.App(i).Status()
	return s.Withheld > 0 || s.Incomplete || !s.Lag.Since.IsZero()
}

// wantNoGap checks that the given nodes show d, and report nothing missing.
func (c *cluster) wantNoGap(d data, nodes ...int) {
	c.wantData(d, nodes...)
	for _, i := range nodes {
		s := c.App(i).Status()
		if c.reportsGap(i) {
			c.Errorf("hour %d: n%d has Withheld %d, Incomplete %t and Lag %v, want none", c.Now()/hour, i, s.Withheld, s.Incomplete, s.Lag)
		}
	}
}

// wantQuiet checks that the running nodes dial nobody and send almost no entries for 70 ping intervals, which is more
// than twice the longest backoff of a repair.
func (c *cluster) wantQuiet() {
	total := func() (infos, dials uint64) {
		for i := range c.Len() {
			if c.Up(i) {
				s := c.App(i).Stats()
				infos, dials = infos+s.InfosSent, dials+s.Dials
			}
		}
		return infos, dials
	}
	infos, dials := total()
	c.RunFor(70 * hour / 3)
	// The nodes refresh the sentinel and the cluster ID a few times a day.
	if i, d := total(); i-infos > uint64(10*c.Len()) || d > dials {
		c.Errorf("hour %d: the idle cluster has sent %d entries and made %d dials", c.Now()/hour, i-infos, d-dials)
	}
}

// numbered returns n keys that have the given value.
func numbered(n int, value string) data {
	d := data{}
	for i := range n {
		d[fmt.Sprint("config:", i)] = value
	}
	return d
}

// TestLowerLimitKeepsStoredWrites restarts the only node that has some writes with a limit that they exceed. The other
// nodes return with the versions before. The node must go on showing its writes, through restarts and compactions. A
// node that differs from it must say so, and all must agree once the limit has been raised again.
func TestLowerLimitKeepsStoredWrites(t *testing.T) {
	small, medium := data{"config:k": "old"}, strings.Repeat("x", 500)
	tests := []struct {
		name          string
		lower         func(*gossip.Config)
		before, after data
	}{
		{"Value", lowValue, small, data{"config:k": large}},
		{"Value, of a new key", lowValue, data{}, data{"config:k": large}},
		{"Value, after a deletion", lowValue, data{"config:k": absent}, data{"config:k": large}},
		{"Value, after a large value", lowValue, data{"config:k": large + "old"}, data{"config:k": large}},
		{"Key", lowKey, data{longKey: "old"}, data{longKey: "new"}},
		{"Key, of a deletion", lowKey, data{longKey: "old"}, data{longKey: absent}},
		{"Frame", lowFrame, small, data{"config:k": large}},
		{"Frame, of a value that all have", lowFrame, data{"config:k": large}, data{}},
		{"MaxFrame", lowMaxFrame, small, data{"config:k": large}},
		{"Infos", lowInfos, numbered(60, "old"), numbered(60, "new")},
		{"Infos, of deletions", lowInfos, numbered(60, "old"), numbered(60, absent)},
		{"Bytes", lowBytes, numbered(60, "old"), numbered(60, medium)},
		{"Bytes, of deletions", lowBytes, numbered(150, "old"), numbered(150, absent)},
		{"Tombstones", func(cfg *gossip.Config) { cfg.Limits.Tombstones = 8 }, numbered(60, "old"), numbered(60, absent)},
		{"no ID", noID, small, data{"config:k": "new"}},
		{"no ID, after a deletion", noID, data{"config:k": absent}, data{"config:k": "new"}},
		{"no ID, of a deletion", noID, small, data{"config:k": absent}},
	}
	for i, tt := range tests {
		if testing.Short() && i > 0 {
			continue
		}
		for _, lowered := range [][]int{{0}, {0, 1, 2}} {
			if len(lowered) > 1 && (testing.Short() || strings.HasPrefix(tt.name, "no ID")) {
				continue
			}
			t.Run(fmt.Sprint(tt.name, ", on ", len(lowered)), func(t *testing.T) {
				s, want := settings{}, maps.Clone(tt.before)
				maps.Copy(want, tt.after)
				run(t, 3, func(c *cluster) {
					c.write(2, tt.before)
					c.RunFor(hour)
					c.write(1, tt.before) // turns the writes of n2 into superseded ones
					c.RunFor(hour)
					c.partition(hour, 0)
					c.write(0, tt.after)
					c.stop(0)
					c.heal()
					for _, i := range lowered {
						s[i] = tt.lower
					}
					if len(lowered) > 1 {
						c.restart(1, 2)
					}
					c.start(0)
					for round := range 2 {
						c.RunFor(sized(4*hour, 4*hour, 12*hour))
						c.wantData(want, 0)
						for i := 1; i < 3; i++ {
							if text := c.lacks(i, want); text != "" && !c.reportsGap(i) && !c.reportsGap(0) {
								c.Errorf("%s, and neither it nor n0 reports that", text)
							}
						}
						if round == 0 {
							c.wantQuiet()
						}
						c.compact(0)
						c.restart(0)
					}
					clear(s)
					for _, i := range lowered {
						c.restart(i)
					}
					c.RunFor(3 * hour)
					c.wantNoGap(want, 0, 1, 2)
				}, s.apply)
			})
		}
	}
}

// compact makes node i rewrite its Store, by letting its clock jump.
func (c *cluster) compact(i int) {
	c.Faults(fault.Fault{Kind: fault.Clock, At: c.Now(), For: hour, Nodes: []int{i}, Amount: 10})
	c.RunFor(2 * hour)
}

// TestStoredWriteSpreadsOnceNodeHasID starts a node without an ID, which has a newer value on disk than the others.
func TestStoredWriteSpreadsOnceNodeHasID(t *testing.T) {
	s := settings{}
	run(t, 2, func(c *cluster) {
		c.put(1, "config:k", "old")
		c.RunFor(hour)
		c.partition(hour, 0)
		c.put(0, "config:k", "new")
		desc, err := c.App(0).GetNodeDescriptor(c.App(0).GetNodeID())
		c.must(err)
		c.stop(0)
		c.heal()
		s[0] = noID
		c.start(0)
		c.RunFor(3 * hour)
		c.wantData(data{"config:k": "new"}, 0)
		c.must(c.App(0).SetNodeDescriptor(desc))
		c.RunFor(hour)
		c.wantNoGap(data{"config:k": "new"}, 0, 1)
	}, s.apply)
}

// TestRestartsWithRandomLimits stops and starts nodes with random limits, while the running ones write. The oracle is
// the list of acknowledged writes, which are made at distinct times.
func TestRestartsWithRandomLimits(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	seeds := sized(2, 2, 200)
	limits := []func(*gossip.Config){nil, nil, lowValue, lowKey, lowFrame, lowMaxFrame}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			const n = 4
			rng, s, last := rand.New(rand.NewPCG(uint64(seed), 0)), settings{}, data{}
			run(t, n, func(c *cluster) {
				own := [n]data{{}, {}, {}, {}} // the writes of each node that no other node has overwritten
				for step := range 40 {
					i, key := rng.IntN(n), []string{"config:a", "config:b", "config:c", longKey}[rng.IntN(4)]
					value := []string{absent, fmt.Sprint(step), fmt.Sprint(step, large), fmt.Sprint(step, large)}[rng.IntN(4)]
					isLast := c.Up(i) && rng.IntN(2) == 0 // the node stops before its write can spread
					if isLast {
						c.partition(time.Second, i)
					}
					switch {
					case !c.Up(i):
						s[i] = limits[rng.IntN(len(limits))]
						c.start(i)
					case c.tryWrite(i, key, value):
						for _, d := range own {
							delete(d, key)
						}
						own[i][key], last[key] = value, value
					}
					if isLast {
						c.Crash(i)
					}
					c.RunFor([]time.Duration{time.Second, hour, 2 * hour}[rng.IntN(3)])
					for i, d := range own {
						if c.Up(i) {
							c.wantData(d, i)
						}
					}
				}
				for i := range n {
					if !c.Up(i) {
						c.start(i)
					}
				}
				c.RunFor(day)
				for i := range n {
					if text := c.lacks(i, last); text != "" && !c.reportsGap(i) {
						c.Errorf("%s, and does not report that", text)
					}
				}
				c.wantQuiet()
				clear(s)
				for _, i := range rng.Perm(n) {
					c.restart(i)
				}
				c.RunFor(6 * hour)
				c.wantNoGap(last, 0, 1, 2, 3)
			}, s.apply)
		})
	}
}

// tryWrite writes or deletes key on node i, and reports whether the node's size limits allowed that.
func (c *cluster) tryWrite(i int, key, value string) bool {
	var err error
	opts := (&gossip.WriteOptions{Stored: true})
	if value == absent {
		err = c.App(i).Delete(c.Context(), key, opts)
	} else {
		err = c.App(i).Put(c.Context(), key, []byte(value), opts)
	}
	if !errors.Is(err, gossip.ErrTooLarge) && !errors.Is(err, gossip.ErrBadKey) {
		c.must(err)
	}
	return err == nil
}

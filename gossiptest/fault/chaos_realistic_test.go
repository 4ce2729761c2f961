package fault_test

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

func TestRealisticObeysItsSettings(t *testing.T) {
	for _, c := range []fault.Chaos{
		{From: time.Minute, Within: 20 * time.Second, Min: time.Second, Max: 2 * time.Second, Kinds: fault.Kinds()},
		{Within: time.Second, Min: time.Second, Max: time.Second, Kinds: fault.DefaultKinds()},
		{Within: 3, Min: 1, Max: 2, Kinds: []fault.Kind{fault.Crash, fault.StoreSlow}},
		{Within: 24 * time.Hour, Min: 1, Max: time.Hour, Kinds: []fault.Kind{fault.Restart, fault.Loss}},
	} {
		c.Profile = fault.Realistic
		for seed := range uint64(100) {
			nodes := 2 + int(seed%5)
			s := c.Schedule(nodes, seed)
			if again := c.Schedule(nodes, seed); again.String() != s.String() {
				t.Fatalf("%+v, seed %d: two different schedules:\n%v\n%v", c, seed, s, again)
			}
			for _, a := range c.Aims(nodes, seed) {
				if f, ok := a.Strike(a.From, 1); ok {
					s = append(s, f)
				}
			}
			for _, f := range s {
				if f.Check(nodes) != nil || !slices.Contains(c.Kinds, f.Kind) || f.At < c.From || f.End() > c.From+c.Within ||
					f.Kind != fault.Restart && (f.For < c.Min || f.For > c.Max) {
					t.Fatalf("%+v, seed %d: %v violates the settings", c, seed, f)
				}
			}
		}
	}
}

func TestRealisticVariesTheMix(t *testing.T) {
	seeds := map[string]int{}
	for seed := range uint64(100) {
		seen := map[string]bool{"no crash": true}
		crashed := map[time.Duration][]int{}
		var crashes [5][]fault.Fault
		partitions := 0
		for _, f := range (fault.Chaos{Profile: fault.Realistic}).Schedule(5, seed) {
			switch f.Kind {
			case fault.Partition:
				partitions++
			case fault.Crash, fault.Restart, fault.Silence:
				delete(seen, "no crash")
				crashed[f.At] = append(crashed[f.At], f.Nodes...)
				if len(crashed[f.At]) >= 5 {
					seen["all nodes crash"] = true
				}
				list := append(crashes[f.Nodes[0]], f)
				if n := len(list); n >= 4 && f.At-list[n-4].At < time.Second {
					seen["crash loop"] = true
				}
				crashes[f.Nodes[0]] = list
			}
		}
		if partitions >= 3 {
			seen["repeated partitions"] = true
		}
		for what := range seen {
			seeds[what]++
		}
	}
	for _, what := range []string{"no crash", "all nodes crash", "crash loop", "repeated partitions"} {
		if n := seeds[what]; n < 15 || n > 85 {
			t.Errorf("%s: in %d of 100 seeds, want 15 to 85", what, n)
		}
	}
}

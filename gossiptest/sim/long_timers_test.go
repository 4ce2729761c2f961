package sim_test

import (
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestLongTimers checks that a cluster still forms when any or all timers are set to the maximum duration.
func TestLongTimers(t *testing.T) {
	timers := reflect.TypeFor[sim.Timers]()
	for only := range timers.NumField() + 1 {
		name := "all"
		if only < timers.NumField() {
			name = timers.Field(only).Name
		}
		t.Run(name, func(t *testing.T) {
			opts := sim.Options{Nodes: 5, Seed: 1}
			for i := range timers.NumField() {
				if i == only || name == "all" {
					reflect.ValueOf(&opts.Timers).Elem().Field(i).SetInt(math.MaxInt64)
				}
			}
			if name == "all" {
				opts.Sentinel = math.MaxInt64
			}
			s := sim.New(opts)
			s.StartAll(10 * time.Millisecond)
			s.RunFor(time.Second)
			if err := s.RunUntil(allKnowAll(s), math.MaxInt64); err != nil {
				t.Error(err)
			}
			s.RunFor(unlessShort(time.Hour, time.Minute))
			if err := s.Err(); err != nil {
				t.Error(err)
			}
		})
	}
}

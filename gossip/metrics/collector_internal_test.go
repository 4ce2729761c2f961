package metrics

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
)

// TestEveryCounterHasAMetric gives each field of Stats a distinct value and checks that each value is exported
// exactly once. It fails if a field is added to Stats without a metric.
func TestEveryCounterHasAMetric(t *testing.T) {
	var stats gossip.Stats
	var want []float64
	var fill func(v reflect.Value)
	fill = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Struct:
			for i := range v.NumField() {
				fill(v.Field(i))
			}
		case reflect.Array:
			for i := range v.Len() {
				fill(v.Index(i))
			}
		case reflect.Int64: // a time.Duration
			want = append(want, float64(len(want)+1))
			v.SetInt(int64(len(want)) * int64(time.Second))
		default:
			want = append(want, float64(len(want)+1))
			v.SetUint(uint64(len(want)))
		}
	}
	fill(reflect.ValueOf(&stats).Elem())

	registry := prometheus.NewRegistry()
	registry.MustRegister(collectorFunc(func(ch chan<- prometheus.Metric) { collectStats(ch, stats) }))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var got []float64
	for _, f := range families {
		for _, m := range f.GetMetric() {
			h := m.GetHistogram()
			if h == nil {
				got = append(got, m.GetCounter().GetValue())
				continue
			}
			below := uint64(0)
			for _, b := range h.GetBucket() {
				got = append(got, float64(b.GetCumulativeCount()-below))
				below = b.GetCumulativeCount()
			}
			got = append(got, float64(h.GetSampleCount()-below), h.GetSampleSum())
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the metrics have the values %v, want %v", got, want)
	}
}

// TestEveryCallAndEventCounterHasAMetric is like TestEveryCounterHasAMetric, for the Stats of calls and events.
func TestEveryCallAndEventCounterHasAMetric(t *testing.T) {
	var c calls.Stats
	var e events.Stats
	var want, got []float64
	for _, stats := range []reflect.Value{reflect.ValueOf(&c).Elem(), reflect.ValueOf(&e).Elem()} {
		for i := range stats.NumField() {
			want = append(want, float64(len(want)+1))
			stats.Field(i).Set(reflect.ValueOf(len(want)).Convert(stats.Field(i).Type()))
		}
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectorFunc(func(ch chan<- prometheus.Metric) {
		collectCalls(ch, c)
		collectEvents(ch, e)
	}))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			got = append(got, m.GetCounter().GetValue()+m.GetGauge().GetValue())
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the metrics have the values %v, want %v", got, want)
	}
}

type collectorFunc func(chan<- prometheus.Metric)

func (f collectorFunc) Collect(ch chan<- prometheus.Metric) { f(ch) }

func (f collectorFunc) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(f, ch) }

// The sentinel of an isolated node is stale, even while the node waits for the answer to a handshake.
func TestNoSentinelDelayDuringAHandshake(t *testing.T) {
	status := gossip.Status{Links: []gossip.LinkStatus{{Admitted: false}}}
	if delay, ok := new(Collector).sentinelDelay(status); ok {
		t.Errorf("sentinelDelay = %v, true, want false", delay)
	}
}

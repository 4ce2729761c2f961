package metrics

import (
	"fmt"
	"reflect"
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
	fields := numberFields(&stats)

	metrics, gauges := metricsByValue(t, func(ch chan<- prometheus.Metric) { collectStats(ch, stats) })
	checkExportedOnce(t, fields, metrics)
	for _, name := range gauges {
		t.Errorf("%s is a gauge, want a counter", name)
	}
}

// TestEveryCallAndEventCounterHasAMetric is like TestEveryCounterHasAMetric, for the Stats of calls and events.
func TestEveryCallAndEventCounterHasAMetric(t *testing.T) {
	var c calls.Stats
	var e events.Stats
	fields := numberFields(&c, &e)

	metrics, _ := metricsByValue(t, func(ch chan<- prometheus.Metric) {
		collectCalls(ch, c)
		collectEvents(ch, e)
	})
	checkExportedOnce(t, fields, metrics)
}

// numberFields sets the numbers in the given structs to 1, 2, 3 and so on, and returns their names in that order.
func numberFields(pointers ...any) (names []string) {
	var fill func(name string, v reflect.Value)
	fill = func(name string, v reflect.Value) {
		switch {
		case v.Kind() == reflect.Struct:
			for i := range v.NumField() {
				fill(name+"."+v.Type().Field(i).Name, v.Field(i))
			}
		case v.Kind() == reflect.Array:
			for i := range v.Len() {
				fill(fmt.Sprintf("%s[%d]", name, i), v.Index(i))
			}
		case v.Type() == reflect.TypeFor[time.Duration]():
			names = append(names, name)
			v.SetInt(int64(len(names)) * int64(time.Second))
		default:
			names = append(names, name)
			v.Set(reflect.ValueOf(len(names)).Convert(v.Type()))
		}
	}
	for _, p := range pointers {
		v := reflect.ValueOf(p).Elem()
		fill(v.Type().String(), v)
	}
	return names
}

// checkExportedOnce checks that the metrics have each value that numberFields has assigned exactly once, and no other value.
func checkExportedOnce(t *testing.T, fields []string, metrics map[float64][]string) {
	t.Helper()
	for i, field := range fields {
		value := float64(i + 1)
		switch names := metrics[value]; {
		case len(names) == 0:
			t.Errorf("%s has no metric", field)
		case len(names) > 1:
			t.Errorf("%s has the metrics %q, want only one", field, names)
		}
		delete(metrics, value)
	}
	for value, names := range metrics {
		t.Errorf("the metrics %q have the value %v, which no field has", names, value)
	}
}

// metricsByValue returns the names of the metrics that have each value, and the names of the gauges among them. The
// values of a histogram are its sum and the noncumulative counts of its buckets.
func metricsByValue(t *testing.T, collect collectorFunc) (names map[float64][]string, gauges []string) {
	t.Helper()
	registry := prometheus.NewRegistry()
	registry.MustRegister(collect)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	names = make(map[float64][]string)
	for _, f := range families {
		add := func(value float64) { names[value] = append(names[value], f.GetName()) }
		for _, m := range f.GetMetric() {
			if m.GetGauge() != nil {
				gauges = append(gauges, f.GetName())
			}
			h := m.GetHistogram()
			if h == nil {
				add(m.GetCounter().GetValue() + m.GetGauge().GetValue())
				continue
			}
			below := uint64(0)
			for _, b := range h.GetBucket() {
				add(float64(b.GetCumulativeCount() - below))
				below = b.GetCumulativeCount()
			}
			add(float64(h.GetSampleCount() - below))
			add(h.GetSampleSum())
		}
	}
	return names, gauges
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

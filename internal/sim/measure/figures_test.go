package measure_test

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/measure"
)

// recount independently computes a trial's measurements from its options and event log.
type recount struct {
	measure.Result
	opts                                                                         measure.Options
	copies, first, join, cold, coldFrames, idle, control, floor, wan, healCopies mean
	delivery, last, heal                                                         []float64
}

func (r *recount) latencies(d int64) float64 { return float64(d) / float64(r.opts.Latency) }

func (r *recount) network(lines []line) {
	for _, p := range phases(lines) {
		in, rest, then := lines[p.from:p.to], lines[p.to:], after(lines[:p.to])
		switch p.name {
		case "cold start":
			r.coldStart(in, then)
		case "idle":
			bytes := 0
			for _, e := range in {
				if e.Kind == "received" {
					bytes += e.Bytes + 16
				}
			}
			r.idle.add(bytes, 30*len(then.links))
			r.DegreeMax = max(r.DegreeMax, then.degree())
		case "measure", "load":
			r.spent(in, then)
			r.updates(follow(in, rest, "update/", r.opts.Zones), after(lines))
		case "kill":
			last := 0
			for i, e := range in {
				if e.Kind == "node down" {
					last = i
				}
			}
			crashed := after(lines[:p.from+last+1])
			_, largest := crashed.parts(-1)
			r.Disconnected += len(crashed.since) - largest
			fallthrough
		case "churn":
			r.updates(follow(in, rest, "update/", r.opts.Zones), after(lines))
			r.StallMax = slices.Max(r.last)
		case "heal":
			r.healed(lines[:p.from], in, p.at)
		case "join":
			if r.opts.Sponsor != "dead" {
				r.joined(lines[:p.from], in, p.at)
			}
		case "first info":
			r.first.copies(follow(in, nil, "first/", 1), then)
		case "clocks":
			r.clocks(lines, p.at)
		}
	}
	end := after(lines)
	r.DegreeMax = max(r.DegreeMax, end.degree())
	whole, _ := end.parts(-1)
	cuts := 0
	for node := range end.since {
		if n, _ := end.parts(node); n > whole {
			cuts++
		}
	}
	r.CutVertices = max(r.CutVertices, cuts)
}

// coldStart treats the cold start as finished when the last node has the last descriptor.
func (r *recount) coldStart(lines []line, then *state) {
	part := map[int]int{} // union-find forest of the nodes connected by links
	root := func(i int) int {
		for part[i] != i {
			i = part[i]
		}
		return i
	}
	for i := range r.opts.Nodes {
		part[i] = i
	}
	parts, frames, connected := r.opts.Nodes, 0, 0
	for _, e := range lines {
		switch e.Kind {
		case "sent":
			frames++
		case "link up":
			if a, b := root(e.Node), root(e.Peer); a != b {
				part[a] = b
				parts--
				if parts == 1 {
					connected = frames
				}
			}
		}
	}
	if parts > 1 { // some nodes crashed before the network was connected
		connected = frames
	}
	r.coldFrames.add(connected, r.opts.Nodes)
	for _, w := range follow(lines, nil, "node:", 1) {
		if _, runs := then.since[w.Node]; !runs {
			continue
		}
		for node := range then.since {
			r.cold.add(w.copies[node], 0)
			r.ColdTime = max(r.ColdTime, r.latencies(w.got[node]))
		}
	}
	r.cold.add(0, len(then.since)*(len(then.since)-1))
}

// spent computes the traffic caused by updates.
func (r *recount) spent(lines []line, then *state) {
	bytes, control, written, updates := 0, 0, 0, 0
	sent := map[int]float64{}
	for _, e := range lines {
		switch e.Kind {
		case "sent":
			sent[e.Node]++
		case "received":
			bytes += e.Bytes + 16
			if e.Text != "ping" {
				control += e.Control
			}
		case "written":
			written++
			if strings.HasPrefix(e.Key, "update/") {
				updates++
			}
		}
	}
	r.control.add(control, written*r.opts.Nodes)
	r.floor.add(bytes, updates*(r.opts.Nodes-1)*124)
	most, all := 0.0, 0.0
	for node := range then.since {
		most, all = max(most, sent[node]), all+sent[node]
	}
	r.HotRatio = most / all * float64(len(then.since))
}

func (r *recount) updates(all []*write, end *state) {
	for _, w := range all {
		longest := 0.0
		for node, at := range w.got {
			if end.counts(w, node) {
				d := r.latencies(at - w.At)
				r.delivery, longest = append(r.delivery, d), max(longest, d)
			}
		}
		r.last = append(r.last, longest)
		r.wan.add(w.wan, r.opts.Nodes)
		r.HopsMax = max(r.HopsMax, w.hops)
	}
	r.copies.copies(all, end)
	r.Undelivered += end.missing(all)
}

// healed computes how updates written during a partition reach the other half.
func (r *recount) healed(before, lines []line, at int64) {
	missing := after(before).missing(follow(before, nil, "split/", 1))
	copies := 0
	split := map[int]bool{}
	for _, e := range before {
		split[e.Write] = split[e.Write] || strings.HasPrefix(e.Key, "split/")
	}
	for _, e := range lines {
		for _, w := range e.Writes {
			if split[w] {
				copies++
			}
		}
		if e.Kind == "learned" && split[e.Write] {
			r.heal = append(r.heal, r.latencies(e.At-at))
		}
	}
	r.healCopies.add(copies, missing)
}

// joined computes how long the first node to start takes until it holds what another one held.
func (r *recount) joined(before, lines []line, at int64) {
	s, others, node := after(before), 0, lines[slices.IndexFunc(lines, func(e line) bool { return e.Kind == "node up" })].Node
	for s.holds[others] == nil {
		others++
	}
	missing, extra := map[string]bool{}, 0
	for key, w := range s.holds[others] {
		missing[key] = true
		extra -= s.size[w] + 24
	}
	for _, e := range lines {
		if e.Node != node {
			continue
		}
		if (e.Kind == "written" || e.Kind == "learned") && missing[e.Key] {
			delete(missing, e.Key)
			if len(missing) == 0 {
				r.JoinStateTime = max(r.JoinStateTime, r.latencies(e.At-at))
			}
		}
		if e.Kind == "received" && e.At <= at+1e9 {
			extra += e.Bytes + 16
		}
	}
	r.JoinExtraBytes = max(r.JoinExtraBytes, float64(extra))
	descriptor, then := follow(lines, nil, "node:", 1)[:1], after(slices.Concat(before, lines))
	if r.opts.Sponsor != "" {
		r.first.copies(descriptor, then)
	} else {
		r.join.copies(descriptor, then)
	}
}

// clocks computes how a skewed clock affects entries with a 20-second TTL and keys that two nodes write.
func (r *recount) clocks(lines []line, at int64) {
	pins, aparts := map[string]int{}, map[string]int{} // newest write of each key
	for _, e := range lines {
		switch {
		case e.Kind == "remark" && strings.Contains(e.Text, "clock"):
			r.ClockRemarks++
		case e.Kind == "written" && strings.HasPrefix(e.Key, "pin/"):
			pins[e.Key] = e.Write
		case e.Kind == "written" && strings.HasPrefix(e.Key, "apart/"):
			aparts[e.Key] = e.Write
		}
	}
	leases := func(at int64) (n int) {
		for _, infos := range after(until(lines, at)).holds {
			for key := range infos {
				if strings.HasPrefix(key, "lease/") {
					n++
				}
			}
		}
		return n
	}
	pinned := func(at int64, newest map[string]int) {
		then := after(until(lines, at))
		for _, infos := range then.holds {
			for key, w := range newest {
				if then.size[w] == 0 {
					w = 0 // the entry should be gone
				}
				if infos[key] != w {
					r.Pinned++
				}
			}
		}
	}
	pinned(at+3e9, pins)
	pinned(at+10e9, aparts)
	r.ExpiredEarly += 2*r.opts.Nodes - leases(at+199e8)
	r.Immortal += leases(at + 21e9)
}

func (r *recount) result() measure.Result {
	r.DeliveryP50, r.DeliveryP99, r.DeliveryP999 = quantile(r.delivery, 0.5), quantile(r.delivery, 0.99), quantile(r.delivery, 0.999)
	last := mean{of: float64(len(r.last))}
	for _, v := range r.last {
		last.sum += v
	}
	r.LastMean, r.LastMax, r.HealP99 = last.value(), quantile(r.last, 1), quantile(r.heal, 0.99)
	r.CopiesMean, r.CopiesFirst, r.JoinCopies, r.HealCopies = r.copies.value(), r.first.value(), r.join.value(), r.healCopies.value()
	r.ColdCopies, r.ColdFramesPerNode, r.IdleBytesPerLinkS = r.cold.value(), r.coldFrames.value(), r.idle.value()
	r.ControlBytesPerUpdateNode, r.BytesOverFloor, r.WANCopies = r.control.value(), r.floor.value(), r.wan.value()
	return r.Result
}

// byName returns the measurements by JSON name, omitting the fields that describe the run itself.
func byName(t *testing.T, r measure.Result) map[string]float64 {
	t.Helper()
	r.Trace, r.Placed = "", false
	b, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	var all map[string]any
	if err := json.Unmarshal(b, &all); err != nil {
		t.Fatal(err)
	}
	figures := map[string]float64{}
	for name, v := range all {
		if f, ok := v.(float64); ok && !slices.Contains([]string{"nodes", "seed", "events", "wall_ms", "heap_mb"}, name) {
			figures[name] = f
		}
	}
	return figures
}

// TestFiguresFromEvents recomputes all figures from the event log.
func TestFiguresFromEvents(t *testing.T) {
	skipIfShort(t, true, "needs every scenario to cover all measurements")
	tests := []struct {
		name string
		opts measure.Options
	}{
		{"settled", measure.Options{Seed: 3, Updates: 5}},
		{"cold start, crashes", measure.Options{Seed: 3, Cold: true, Kill: 15}},
		{"zones", measure.Options{Seed: 3, Updates: 5, Zones: 3}},
		{"losses", measure.Options{Seed: 4, Updates: 5, Loss: 0.2, Datagram: true}},
		{"few frames arrive", measure.Options{Seed: 1, Updates: 5, Loss: 0.8, Datagram: true}},
		{"crash", measure.Options{Seed: 5, Updates: 4, Kill: 6}},
		{"many crashes", measure.Options{Seed: 2, Updates: 2, Kill: 17}},
		{"churn", measure.Options{Seed: 5, Churn: 0.05, Virtual: 6 * time.Second}},
		{"partition", measure.Options{Seed: 6, Updates: 4, Partition: 10 * time.Second}},
		{"load", measure.Options{Seed: 6, Rate: 2, Virtual: 2 * time.Second}},
		{"join", measure.Options{Seed: 7, Join: 2}},
		{"placed", measure.Options{Seed: 7, Placed: true}},
		{"join again", measure.Options{Seed: 7, Join: 2, Restart: true}},
		{"sponsor known", measure.Options{Seed: 7, Sponsor: "known", Updates: 2}},
		{"sponsor dead", measure.Options{Seed: 7, Sponsor: "dead", Updates: 2}},
		{"clock", measure.Options{Seed: 4, Skew: time.Hour, Loss: 0.6, Datagram: true}},
	}
	shown := map[string]bool{}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var log bytes.Buffer
			tt.opts.Nodes, tt.opts.Latency, tt.opts.Events = 20, 10*time.Millisecond, &log
			tt.opts.Zones = max(tt.opts.Zones, 1)
			got := byName(t, run(t, tt.opts))
			r := recount{opts: tt.opts}
			for _, lines := range read(t, log.Bytes()) {
				r.network(lines)
			}
			for name, want := range byName(t, r.result()) {
				tolerance := 1e-3
				if name == "cold_time" || name == "join_state_time" { // the condition is checked ten times per latency
					tolerance = 0.1
				}
				if math.Abs(got[name]-want) > tolerance {
					t.Errorf("%s = %v, want %v", name, got[name], want)
				}
				shown[name] = shown[name] || want != 0
			}
		})
	}
	for name, is := range shown {
		if !is && name != "immortal" {
			t.Errorf("%s is 0 in all tests, want one that measures it", name)
		}
	}
}

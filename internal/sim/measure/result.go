package measure

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Result holds the measurements of a [Run]. Times are multiples of the one-way latency, and fields that the
// scenario does not measure are 0. Across several trials, quantiles and means are computed over all samples, counts
// are summed, and the other fields hold the maximum.
type Result struct {
	Nodes  int    `json:"nodes"`  // number of nodes in the initial cluster
	Seed   uint64 `json:"seed"`   // seed of the first trial
	Trace  string `json:"trace"`  // hash of all trials; the same Options give the same trace
	Placed bool   `json:"placed"` // copied from Options.Placed

	CopiesMean   float64 `json:"copies_mean"`   // mean copies of an update that each node receives
	CopiesFirst  float64 `json:"copies_first"`  // like CopiesMean, for the first entry of a joining node
	DeliveryP50  float64 `json:"delivery_p50"`  // median time from a write until another node has it
	DeliveryP99  float64 `json:"delivery_p99"`  // 99th percentile of the delivery time
	DeliveryP999 float64 `json:"delivery_p999"` // 99.9th percentile of the delivery time
	LastMean     float64 `json:"last_mean"`     // mean time from a write until all other nodes have it
	LastMax      float64 `json:"last_max"`      // maximum time from a write until all other nodes have it
	HopsMax      int     `json:"hops_max"`      // maximum number of links that an update traveled over

	// ControlBytesPerUpdateNode is the protocol overhead in bytes per update and node, excluding frames that
	// contain only a ping.
	ControlBytesPerUpdateNode float64 `json:"control_bytes_per_update_node"`
	// IdleBytesPerLinkS is the traffic on an idle link in bytes per second and direction, including 16 bytes of
	// transport overhead per frame.
	IdleBytesPerLinkS float64 `json:"idle_bytes_per_link_s"`
	// BytesOverFloor is the total traffic, including pings, divided by the ideal traffic of one copy of each update
	// per node with a 24-byte header.
	BytesOverFloor float64 `json:"bytes_over_floor"`
	// HotRatio is the number of frames sent by the busiest node, divided by the mean over all nodes.
	HotRatio float64 `json:"hot_ratio"`

	Undelivered  int     `json:"undelivered"`  // (update, node) pairs in which the update never arrived
	StallMax     float64 `json:"stall_max"`    // longest delivery time to a surviving node after a crash
	Disconnected int     `json:"disconnected"` // survivors outside the largest component just after a crash
	DegreeMax    int     `json:"degree_max"`   // maximum number of links of a node

	ColdTime float64 `json:"cold_time"` // time from a cold start until all nodes know each other
	// ColdCopies is the mean number of copies of each descriptor that a node receives during the cold start. Only
	// surviving nodes count.
	ColdCopies float64 `json:"cold_copies"`
	// ColdFramesPerNode is the number of frames sent per node until the cluster is connected. If crashes prevent
	// that, it covers the whole cold start.
	ColdFramesPerNode float64 `json:"cold_frames_per_node"`

	JoinCopies    float64 `json:"join_copies"`     // mean copies per node of a joining node's descriptor
	JoinStateTime float64 `json:"join_state_time"` // time until a joining node has caught up
	// JoinExtraBytes is the number of bytes that a joining node receives in its first second beyond the size of the
	// state, which is the key, the value and 24 bytes for each entry.
	JoinExtraBytes float64 `json:"join_extra_bytes"`

	WANCopies   float64 `json:"wan_copies"`   // copies of an update sent between zones, per node
	CutVertices int     `json:"cut_vertices"` // nodes whose failure would partition the final topology
	// HealP99 is the 99th percentile of the time from the end of a partition until a node receives an update
	// written on the other side.
	HealP99 float64 `json:"heal_p99"`
	// HealCopies measures duplicates after a partition heals. It is the number of copies that nodes then receive of
	// updates written during the partition, divided by the number of copies that they needed.
	HealCopies float64 `json:"heal_copies"`

	ExpiredEarly int `json:"expired_early"` // (entry, node) pairs that expired before the TTL elapsed
	Immortal     int `json:"immortal"`      // (entry, node) pairs still live one second after the TTL
	Pinned       int `json:"pinned"`        // (entry, node) pairs in which an older write beat the newest
	ClockRemarks int `json:"clock_remarks"` // number of clock warnings that nodes reported

	Events int `json:"events"`  // inputs processed by all nodes
	WallMS int `json:"wall_ms"` // real time that Run took, in milliseconds
	HeapMB int `json:"heap_mb"` // heap memory obtained from the operating system, in MiB
}

// tally accumulates measurements.
type tally struct {
	res        Result
	delivery   []float32 // delivery times, as multiples of the latency
	last       []float32
	heal       []float32
	copies     ratio
	first      ratio
	control    ratio
	idle       ratio
	floor      ratio
	wan        ratio
	cold       ratio
	coldFrames ratio
	join       ratio
	healCopies ratio
	trace      uint64
}

// ratio accumulates a mean.
type ratio struct{ sum, of float64 }

func (r *ratio) add(sum, of float64) { r.sum, r.of = r.sum+sum, r.of+of }

func (r ratio) value() float64 {
	if r.of == 0 {
		return 0
	}
	return r.sum / r.of
}

func (t *tally) result() Result {
	r := t.res
	r.Trace = fmt.Sprintf("%016x", t.trace)
	slices.Sort(t.delivery)
	slices.Sort(t.last)
	slices.Sort(t.heal)
	r.DeliveryP50, r.DeliveryP99, r.DeliveryP999 = quantile(t.delivery, 0.5), quantile(t.delivery, 0.99), quantile(t.delivery, 0.999)
	r.LastMean, r.LastMax = mean(t.last), quantile(t.last, 1)
	r.HealP99 = quantile(t.heal, 0.99)
	r.CopiesMean, r.CopiesFirst = t.copies.value(), t.first.value()
	r.ControlBytesPerUpdateNode, r.IdleBytesPerLinkS = t.control.value(), t.idle.value()
	r.BytesOverFloor, r.WANCopies = t.floor.value(), t.wan.value()
	r.ColdCopies, r.ColdFramesPerNode = t.cold.value(), t.coldFrames.value()
	r.JoinCopies, r.HealCopies = t.join.value(), t.healCopies.value()
	for _, v := range []*float64{
		&r.CopiesMean, &r.CopiesFirst, &r.DeliveryP50, &r.DeliveryP99, &r.DeliveryP999, &r.LastMean, &r.LastMax,
		&r.ControlBytesPerUpdateNode, &r.IdleBytesPerLinkS, &r.BytesOverFloor, &r.HotRatio, &r.StallMax, &r.ColdTime,
		&r.ColdCopies, &r.ColdFramesPerNode, &r.JoinCopies, &r.JoinStateTime, &r.JoinExtraBytes, &r.WANCopies,
		&r.HealP99, &r.HealCopies,
	} {
		*v = math.Round(*v*1e4) / 1e4
	}
	return r
}

// quantile returns the q-quantile of the sorted values by the nearest-rank method, or 0 if there are no values.
func quantile(sorted []float32, q float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	i := int(math.Ceil(q*float64(len(sorted)))) - 1
	return float64(sorted[max(i, 0)])
}

func mean(values []float32) float64 {
	sum := 0.0
	for _, v := range values {
		sum += float64(v)
	}
	return ratio{sum, float64(len(values))}.value()
}

// latencies returns d as a multiple of latency.
func latencies(d, latency time.Duration) float64 { return float64(d) / float64(latency) }

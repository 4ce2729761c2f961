// Package metrics shows the state and the counters of a node to Prometheus.
//
// A [Collector] reads them from the node whenever Prometheus asks:
//
//	registry.MustRegister(metrics.New(g, nil))
//
// In between, it costs nothing.
//
// The names of all metrics begin with "grapevine_". Times are in seconds, sizes in bytes. The page
// docs/guide/metrics.md of the repository says what each metric means and what to do about it.
// Beside this file are alerts.yml, with alerting rules for Prometheus, and dashboard.json, a
// dashboard for Grafana.
//
// # Several nodes in one process
//
// Collectors share nothing. Two of them need either a registry each, or labels that tell them
// apart:
//
//	a := prometheus.WrapRegistererWith(prometheus.Labels{"node": "a"}, registry)
//	a.MustRegister(metrics.New(nodeA, nil))
//
// # Module
//
// This package is a module of its own, so that programs that only import package gossip do not
// depend on the Prometheus client.
package metrics

import (
	"context"
	"crypto/tls"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/transport"
)

// Options configures a Collector. nil is the zero value.
type Options struct {
	// Members adds the number of members by state, and for how long one has failed. The caller runs the
	// View, which must belong to the same node. nil: the Collector leaves out grapevine_members and
	// grapevine_member_failed_seconds.
	Members *members.View

	// TLS is the configuration of the Transport. nil: the Collector leaves out
	// grapevine_certificate_needs_care, which says what transport.CheckTLS does.
	TLS *tls.Config
}

// Collector is a prometheus.Collector for one node. It is safe for concurrent use.
type Collector struct {
	g    *gossip.Gossip
	opts Options
}

var _ prometheus.Collector = (*Collector)(nil)

// New returns a Collector for g, which must not be nil. It may be registered before g runs, and may
// stay registered after g has stopped: the counters then keep their values.
func New(g *gossip.Gossip, opts *Options) *Collector {
	c := &Collector{g: g}
	if opts != nil {
		c.opts = *opts
	}
	return c
}

// Describe sends the descriptions of all metrics, as prometheus.Collector requires.
func (c *Collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range slices.Concat(counterDescs, gaugeDescs, []*prometheus.Desc{
		propagation, redirects, refusals, nodeInfo, links, roundTrip, sentinelDelay, callbackDelay,
	}) {
		ch <- d
	}
	if c.opts.Members != nil {
		ch <- memberStates
		ch <- memberFailed
	}
	if c.opts.TLS != nil {
		ch <- certificate
	}
}

// Collect sends the current metrics, as prometheus.Collector requires. It never blocks, except for
// ch and the files of Options.TLS. The number of metrics does not depend on what peers send.
func (c *Collector) Collect(ch chan<- prometheus.Metric) {
	collectStats(ch, c.g.Stats())
	status := c.g.Status()
	collectStatus(ch, status)
	ch <- gauge(nodeInfo, 1, id(status.NodeID), c.g.NodeName(status.NodeID),
		strings.ToValidUTF8(status.ClusterID, "\uFFFD")) // a peer may have chosen the cluster ID
	if delay, ok := c.sentinelDelay(status); ok {
		ch <- gauge(sentinelDelay, delay.Seconds())
	}
	delay := time.Duration(0)
	for _, s := range c.g.Callbacks() {
		delay = max(delay, s.Behind)
	}
	ch <- gauge(callbackDelay, delay.Seconds())
	if c.opts.Members != nil {
		c.collectMembers(ch)
	}
	if c.opts.TLS != nil {
		ch <- gauge(certificate, truth(transport.CheckTLS(c.opts.TLS) != nil))
	}
}

// sentinelDelay returns how long the latest sentinel was on its way to this node. It returns false
// if there is none, or if this node wrote it.
func (c *Collector) sentinelDelay(status gossip.Status) (delay time.Duration, ok bool) {
	if len(status.Links) == 0 {
		return 0, false
	}
	now, cancel := context.WithCancel(context.Background())
	cancel() // WaitFor returns what the node holds, and does not wait
	info, err := c.g.WaitFor(now, gossip.KeySentinel, nil)
	if err != nil || info.Own {
		return 0, false
	}
	return info.Age - info.Known, true
}

func (c *Collector) collectMembers(ch chan<- prometheus.Metric) {
	count := map[string]int{barred: 0}
	for state := range members.StateLeft + 1 {
		count[state.String()] = 0
	}
	now, longest := c.g.Clock().Now(), time.Duration(0)
	for _, m := range c.opts.Members.Members() {
		state := m.State.String()
		if m.State == members.StateFailed {
			if _, err := c.g.GetInfo(gossip.MakeKey(gossip.KeyBarredPrefix, id(m.NodeID))); err == nil {
				state = barred
			} else {
				longest = max(longest, now.Sub(m.Since))
			}
		}
		count[state]++
	}
	for state, n := range count {
		ch <- gauge(memberStates, float64(n), state)
	}
	ch <- gauge(memberFailed, longest.Seconds())
}

// barred is the state of a member that does not answer because of Gossip.Bar.
const barred = "barred"

// single is a metric without labels, and its value.
type single[T uint64 | float64] struct {
	name, help string
	value      T
}

// counters lists the counters of a node but those with labels.
func counters(s gossip.Stats) []single[uint64] {
	return []single[uint64]{
		{"frames_sent_total", "Frames sent to peers.", s.FramesSent},
		{"frames_received_total", "Frames received from peers.", s.FramesReceived},
		{"sent_bytes_total", "Bytes of the frames sent, without the overhead of the transport.", s.BytesSent},
		{"received_bytes_total", "Bytes of the frames received, without the overhead of the transport.", s.BytesReceived},

		{"infos_received_total", "Infos received from peers, every copy counted.", s.InfosReceived},
		{"infos_taken_total", "Received infos that were new to this node, without deletions.", s.InfosTaken},
		{"infos_refused_total", "Infos of peers or of this node that this node refused.", s.InfosRefused},
		{"grafts_total", "Requests for infos that a peer had announced and that did not come by themselves.", s.Grafts},
		{"infos_expired_total", "Infos whose lifetime has ended on this node.", s.InfosExpired},
		//lint:ignore SA1019 The metric was released, so it stays.
		{"infos_outdated_total", "Deprecated: always 0. Nodes no longer drop infos that their peers lack.", s.InfosOutdated},
		{"tombstones_evicted_total", "Tombstones evicted before the end of their retention period.", s.TombstonesEvicted},
		{"retention_exceeded_total", "Signs that a node was absent for longer than tombstones are retained, " +
			"so that deleted infos may come back.", s.RetentionExceeded},

		{"dials_total", "Attempts to dial a peer.", s.Dials},
		{"dial_failures_total", "Attempts to dial a peer that failed or timed out.", s.DialsFailed},
		{"accepts_total", "Links that peers have dialled, including refused ones.", s.Accepts},
		{"accepts_dropped_total", "Links closed at once because too many were open.", s.AcceptsDropped},

		{"callbacks_total", "Calls of callbacks.", s.Callbacks},
		{"callbacks_coalesced_total", "Updates that callbacks skipped, because a newer one of the same key came first.", s.CallbacksCoalesced},
		{"callback_panics_total", "Calls of callbacks that panicked or ended their goroutine.", s.CallbackPanics},
		{"watch_events_dropped_total", "Events that slow watches of every change have lost.", s.WatchDropped},
		{"log_events_dropped_total", "Events lost because the Logger or the Observer was slow or panicked.", s.EventsDropped},
		{"commands_dropped_total", "Writes and other calls that the node had not processed when it stopped.", s.CommandsDropped},

		{"clocks_ahead_total", "Infos with a stamp further ahead than Timers.MaxSkew.", s.ClocksAhead},
		{"limit_hits_total", "Times that Limits.Infos or Limits.Origins kept out data of a peer.", s.LimitHits},
		{"resolver_errors_total", "Calls of a Resolver that failed, timed out or panicked.", s.ResolverErrors},
		{"store_errors_total", "Writes to the Store that failed.", s.StoreErrors},
		{"bad_system_configs_total", "Values under the key of the system config that do not decode.", s.BadSystemConfigs},
	}
}

// gauges lists what the status of a node says without labels.
func gauges(s gossip.Status) []single[float64] {
	return []single[float64]{
		{"start_time_seconds", "Incarnation of the node, which is the Unix time of its start " +
			"unless the clock was set back. 0: not on record yet.", float64(s.Incarnation) / 1e9},
		{"ready", "1 if the node runs, has its start on record, is not partitioned and has not left, else 0.",
			truth(s.Ready)},
		{"partitioned", "1 if the node has no link though its resolvers name others, " +
			"or if it is cut off from the keeper of the sentinel, else 0.", truth(s.Partitioned)},
		{"caught_up", "1 if the node runs and holds what its network held when it joined, else 0.",
			truth(s.CaughtUp)},
		{"clock_offset_seconds", "What the node adds to its clock. 0 unless most peers show another time.",
			s.ClockOffset.Seconds()},
		{"infos", "Infos that the node holds.", float64(s.Infos)},
		{"infos_limit", "Infos from which on the node writes no new key.", float64(s.InfosLimit)},
		{"deletions", "Deleted and expired infos whose keys the node remembers.", float64(s.Deletions)},
		{"tombstones", "Tombstones that the node retains.", float64(s.Tombstones)},
		{"tombstones_limit", "Tombstones that the node can retain for the whole retention period.",
			float64(s.TombstonesLimit)},
	}
}

var (
	counterDescs = describeAll(counters(gossip.Stats{}))
	gaugeDescs   = describeAll(gauges(gossip.Status{}))
)

func describeAll[T uint64 | float64](list []single[T]) (descs []*prometheus.Desc) {
	for _, m := range list {
		descs = append(descs, describe(m.name, m.help))
	}
	return descs
}

// The metrics that have labels, or that are missing at times.
var (
	propagation = describe("propagation_seconds",
		"Time from the write of an info on another node until it came here, as far as the clocks of both agree.")
	redirects = describe("redirects_total",
		"Nodes without room that named others to dial instead: this node to peers, or a peer to this node.", "by")
	refusals = describe("refusals_total",
		"Links refused or ended for a reason, by this node or by a peer.", "by", "reason")

	nodeInfo = describe("node_info",
		"Always 1. The labels have the ID and the name of the node, and the ID of its cluster.", "node_id", "name", "cluster_id")
	links = describe("links",
		"Links that both ends have accepted. Callers without a link that hold the place of one count as incoming.", "direction")
	sentinelDelay = describe("sentinel_delay_seconds",
		"Time that the latest sentinel spent in other nodes on its way here, without the network. Missing on the node that writes it.")
	callbackDelay = describe("callback_delay_seconds",
		"Time that the oldest change waits for a callback or watch of this node. 0: none waits.")
	roundTrip = describe("round_trip_seconds",
		"Round trip to the farthest linked peer, when that was fastest. Missing if this node has measured none.")
	certificate = describe("certificate_needs_care",
		"1 if the certificate of this node has ended or will soon, lacks a usage, or cannot be read any more, else 0.")
	memberStates = describe("members", "Members of the network as this node sees them.", "state")
	memberFailed = describe("member_failed_seconds",
		"Time since that member failed which has failed for the longest. 0: none has, or only barred ones.")
)

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("grapevine_"+name, help, labels, nil)
}

func gauge(d *prometheus.Desc, value float64, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
}

func count(d *prometheus.Desc, value uint64, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(value), labels...)
}

// histogram returns how long infos were on their way.
func histogram(d *prometheus.Desc, s gossip.Stats) prometheus.Metric {
	total, upTo := uint64(0), make(map[float64]uint64, len(s.Delays)-1)
	for i, n := range s.Delays {
		if total += n; i < len(s.Delays)-1 {
			upTo[gossip.DelayBound(i).Seconds()] = total
		}
	}
	return prometheus.MustNewConstHistogram(d, total, s.DelaySum.Seconds(), upTo)
}

func id(n gossip.NodeID) string { return strconv.FormatUint(uint64(n), 10) }

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Values of the label "by".
const (
	byThisNode = "this_node"
	byPeer     = "peer"
)

func collectStats(ch chan<- prometheus.Metric, s gossip.Stats) {
	for i, m := range counters(s) {
		ch <- count(counterDescs[i], m.value)
	}
	ch <- histogram(propagation, s)
	ch <- count(redirects, s.Redirected, byThisNode)
	ch <- count(redirects, s.RedirectedUs, byPeer)
	collectRefusals(ch, s.Refused, byThisNode)
	collectRefusals(ch, s.RefusedUs, byPeer)
}

func collectRefusals(ch chan<- prometheus.Metric, r gossip.Refusals, by string) {
	ch <- count(refusals, r.Busy, by, "busy")
	ch <- count(refusals, r.OtherCluster, by, "other_cluster")
	ch <- count(refusals, r.Version, by, "version")
	ch <- count(refusals, r.Self, by, "self")
	ch <- count(refusals, r.DuplicateLink, by, "duplicate_link")
	ch <- count(refusals, r.DuplicateNode, by, "duplicate_node")
	ch <- count(refusals, r.Corrupt, by, "corrupt")
	ch <- count(refusals, r.Misbehaved, by, "misbehaved")
	ch <- count(refusals, r.Unauthorized, by, "unauthorized")
	ch <- count(refusals, r.Leaving, by, "leaving")
	ch <- count(refusals, r.NotMember, by, "not_member")
	ch <- count(refusals, r.WrongNodeID, by, "wrong_node_id")
	ch <- count(refusals, r.Barred, by, "barred")
	ch <- count(refusals, r.Other, by, "other")
}

func collectStatus(ch chan<- prometheus.Metric, s gossip.Status) {
	for i, m := range gauges(s) {
		ch <- gauge(gaugeDescs[i], m.value)
	}
	incoming, outgoing, longest := 0, 0, time.Duration(0)
	for _, l := range s.Links {
		longest = max(longest, l.RoundTrip)
		switch {
		case !l.Admitted:
		case l.Peer.Dialed:
			outgoing++
		default:
			incoming++
		}
	}
	ch <- gauge(links, float64(incoming), "incoming")
	ch <- gauge(links, float64(outgoing), "outgoing")
	if longest > 0 {
		ch <- gauge(roundTrip, longest.Seconds())
	}
}

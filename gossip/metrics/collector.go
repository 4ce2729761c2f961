// Package metrics exports a node's status and counters to Prometheus.
//
// A [Collector] reads the metrics from the node on each scrape, and costs nothing between scrapes:
//
//	registry.MustRegister(metrics.New(node.Gossip, nil))
//
// All metric names start with "grapevine_". Durations are in seconds and sizes are in bytes. Names that contain
// "infos" refer to entries, which the API calls infos. Each metric's help text defines it, and the section
// "Symptoms" below gives likely causes. This package's directory also contains Prometheus
// alerting rules (alerts.yml) and a Grafana dashboard (dashboard.json).
//
// # Several nodes in one process
//
// Collectors share no state. To export several nodes, either give each Collector its own registry or add a label
// that distinguishes them:
//
//	a := prometheus.WrapRegistererWith(prometheus.Labels{"node": "a"}, registry)
//	a.MustRegister(metrics.New(nodeA, nil))
//
// # Module
//
// This package is a separate module, so that programs that import only package gossip do not depend on the
// Prometheus client library.
//
// # Calls by method
//
// The metric grapevine_method_calls_total counts outgoing calls, and grapevine_method_requests_total counts incoming
// ones. The metric grapevine_call_duration_seconds measures whole calls, and grapevine_call_handler_duration_seconds
// measures their handlers.
//
// The label "result" of the two counters has these values, of which all but the first two are failures:
//
//   - ok: the call succeeded.
//   - interrupted: the caller canceled the call, or one of the two nodes was shutting down or had just left.
//   - timeout: the caller's deadline passed.
//   - unreachable: the member has failed, or the connection could not be opened or was lost.
//   - unknown_member: the node ID is wrong, or the member left more than a minute ago.
//   - no_handler: the member has no handler for the method.
//   - busy: the call exceeded a limit on concurrent calls.
//   - bad_request: the request could not be encoded or decoded.
//   - bad_response: the caller could not decode the response.
//   - too_large: the request or the response exceeded the size limit.
//   - handler_error, panic: the handler returned an error or panicked.
//   - other: any other error, such as an invalid method name.
//
// A node reports at most 128 methods, of which at most 16 are names for which it has never seen a handler. It
// counts the other methods together, with an empty label "method". Methods that have a handler on the node take
// precedence. A method's series appear with its first call, and include every result once a call has succeeded.
//
// # Rate limiters
//
// A Collector finds every open rate limiter of the node. The label "limiter" gives its name, and no label names a
// tenant. The metric grapevine_ratelimit_requests_total counts the requests by "result", which is admitted or
// refused.
//
// # Metrics with alerts
//
// The rules in alerts.yml watch these metrics, or the metrics help to find the cause of an alert:
// grapevine_readiness_check, grapevine_caught_up, grapevine_ready, grapevine_partitioned,
// grapevine_address_unreachable, grapevine_lag_seconds, grapevine_lag_writes, grapevine_lag_stalled,
// grapevine_propagation_seconds, grapevine_members, grapevine_member_failed_seconds,
// grapevine_member_unreplaced_seconds, grapevine_infos, grapevine_infos_limit, grapevine_infos_bytes,
// grapevine_infos_warning_bytes, grapevine_infos_limit_bytes, grapevine_writer_bytes, grapevine_writer_limit_bytes,
// grapevine_origins, grapevine_origins_limit, grapevine_writes_limited_total, grapevine_infos_refused_total,
// grapevine_limit_hits_total, grapevine_incomplete, grapevine_infos_withheld, grapevine_versions_blocked_total,
// grapevine_tombstones, grapevine_tombstones_limit, grapevine_tombstone_retention_seconds,
// grapevine_tombstones_evicted_total, grapevine_retention_exceeded_total, grapevine_ratelimit_reports_failing,
// grapevine_callback_delay_seconds, grapevine_callback_panics_total, grapevine_paused_seconds_total,
// grapevine_clock_offset_seconds, grapevine_certificate_needs_care, grapevine_store_errors_total and
// grapevine_resolver_errors_total. The description of each alert says how to respond.
//
// With a shared store, grapevine_store_orphans is [gossip.Status.Orphans]. It should return to 0 within minutes of a deploy.
//
// # Symptoms
//
// These changes in the other metrics have a likely cause:
//
//   - grapevine_sentinel_delay_seconds exceeds a second: at least one node is short of CPU.
//   - grapevine_round_trip_seconds is high: a bad route; Status().Links names the peer.
//   - grapevine_accepts_total keeps growing, or grapevine_infos_received_total grows more than twice as fast as
//     grapevine_infos_taken_total: links are unstable; search the log for "link down".
//   - grapevine_grafts_total grows although links are stable: packet loss, or a peer that is short of CPU.
//   - grapevine_infos_sent_total grows much faster on one node: it forwards most updates, or its peers keep rejoining.
//   - grapevine_dial_failures_total keeps growing with grapevine_dials_total: normal for an hour after a crash.
//     Otherwise, see "dial failed" at level Debug.
//   - grapevine_accepts_dropped_total grows: something opens too many connections to the port.
//   - grapevine_redirects_total grows although no nodes are joining: MaxPeers is too low.
//   - grapevine_zone_sent_bytes_total grows mostly outside the zone: some nodes have no zone.
//   - grapevine_plaintext_allowed is 1: encryption is being turned on or off. grapevine_plaintext_links counts the
//     links that are not encrypted.
//   - grapevine_calls_failed_total is a large share of grapevine_calls_total: timeouts, if
//     grapevine_calls_uncertain_total grows too. Unlike the metrics by method, these include interrupted calls as
//     failed.
//   - grapevine_call_dial_failures_total grows with grapevine_call_dials_total: a member's advertised address is
//     unreachable.
//   - grapevine_calls_rejected_total grows: with cause="busy", a slow handler; see grapevine_call_handlers_running.
//     Otherwise, different versions of your program.
//   - grapevine_call_handler_panics_total grows: a bug; the log has the stack trace.
//   - grapevine_event_gaps_total and grapevine_events_missed_total grow: a slow subscriber, or too little Capacity or
//     Retention.
//   - grapevine_events_throttled_total grows: more than Capacity events per second on a topic.
//   - grapevine_events_refused_total grows: Publish fails; the log and the status page give the cause.
//   - grapevine_event_topics stays at events.MaxTopics: each further topic displaces another, which costs two more
//     writes.
//   - grapevine_withdrawal_retention_seconds is shorter than the outages that you expect: Limits.Tombstones is too low.
//     The evictions that grapevine_withdrawals_evicted_total counts are routine on a busy service.
//   - grapevine_ratelimit_tenant_limits differs between nodes: a node has missed a call of SetTenantLimit.
//   - grapevine_ratelimit_evicted_total or grapevine_ratelimit_omitted_total grows: too many tenants, so those with the
//     fewest requests can exceed their limits.
//   - grapevine_ratelimit_report_interval_seconds exceeds 1: heavy traffic delays reports, so bursts exceed their
//     limits by more.
//   - grapevine_ratelimit_malformed_total grows: your program writes keys under ratelimit:.
//   - grapevine_watch_events_dropped_total grows: a watch with WatchOptions.Every is too slow for its buffer.
//   - grapevine_log_events_dropped_total grows: the Logger or Observer is too slow.
//   - grapevine_commands_dropped_total grows: the node was stopped before its writers.
//   - grapevine_clocks_ahead_total grows: a clock or the version of a write is in the future.
//   - grapevine_bad_system_configs_total grows: a system config could not be decoded.
//
// # Informational metrics
//
// These metrics never call for action: grapevine_links, grapevine_deletions, grapevine_deletions_bytes,
// grapevine_infos_expired_total, grapevine_callbacks_total, grapevine_callbacks_pending,
// grapevine_callbacks_coalesced_total, grapevine_frames_sent_total, grapevine_frames_received_total,
// grapevine_sent_bytes_total, grapevine_received_bytes_total, grapevine_calls_handled_total,
// grapevine_call_handler_errors_total, grapevine_call_connections, grapevine_call_sent_bytes_total,
// grapevine_call_received_bytes_total, grapevine_events_published_total, grapevine_events_delivered_total,
// grapevine_event_subscriptions, grapevine_ratelimit_tenants, grapevine_start_time_seconds and grapevine_node_info.
package metrics

import (
	"context"
	"crypto/tls"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/nodeview"
	"github.com/grapevine-go/grapevine/transport"
)

// Options configures a [Collector]. A nil *Options is equivalent to the zero value.
type Options struct {
	// Members is the source of the metrics grapevine_members, grapevine_member_failed_seconds and
	// grapevine_member_unreplaced_seconds. The View must belong to the same node as the Collector, and the caller
	// must run it. If Members is nil, the Collector uses the member list of the grapevine.Node. For a node that was
	// created with [gossip.New], it then omits these metrics.
	Members *members.View

	// TLS is the TLS configuration of the node's Transport. It enables the metric grapevine_certificate_needs_care,
	// which reports whether [transport.CheckTLS] finds a problem. If TLS is nil, the metric is omitted.
	TLS *tls.Config
}

// Collector is a prometheus.Collector for one node. It is safe for concurrent use.
type Collector struct {
	g    *gossip.Gossip
	opts Options

	replacements *replacements
}

var _ prometheus.Collector = (*Collector)(nil)

// New returns a Collector for g, which must not be nil. The Collector may be registered before g starts and may
// stay registered after g stops, in which case the counters keep their final values.
func New(g *gossip.Gossip, opts *Options) *Collector {
	c := &Collector{g: g, replacements: new(replacements)}
	if opts != nil {
		c.opts = *opts
	}
	if c.opts.Members == nil {
		c.opts.Members = nodeview.Of(g)
	}
	return c
}

// Describe implements [prometheus.Collector].
func (c *Collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range slices.Concat(counterDescs, gaugeDescs, callDescs, eventDescs, []*prometheus.Desc{
		propagation, zoneBytes, redirects, refusals, nodeInfo, links, roundTrip, sentinelDelay, callbackDelay, lag, paused,
		callsRejected, callHandlers, callConnections, eventTopics, subscriptions, readinessCheck, retention,
		methodCalls, methodRequests, callDuration, handlerDuration,
		limiterRequests, limiterTenants, limiterTenantLimits, limiterEvicted, limiterOmitted, limiterInterval, limiterMalformed, limiterFailing,
	}) {
		ch <- d
	}
	if c.opts.Members != nil {
		ch <- memberStates
		ch <- memberFailed
		ch <- memberUnreplaced
	}
	if c.opts.TLS != nil {
		ch <- certificate
	}
}

// Collect implements [prometheus.Collector]. It blocks only to send on ch and to read the certificate files of
// Options.TLS. The number of series is bounded, whatever peers send; see [calls.Endpoint.MethodStats].
func (c *Collector) Collect(ch chan<- prometheus.Metric) {
	collectStats(ch, c.g.Stats())
	collectCalls(ch, calls.For(c.g).Stats())
	collectMethods(ch, calls.For(c.g).MethodStats())
	collectEvents(ch, events.For(c.g).Stats())
	collectLimiters(ch, nodeview.Limiters(c.g))
	status := c.g.Status()
	collectStatus(ch, c.g, status)
	ch <- gauge(readinessCheck, truth(c.g.CheckReady() == nil))
	ch <- gauge(nodeInfo, 1, id(status.NodeID), c.g.NodeName(status.NodeID),
		strings.ToValidUTF8(status.ClusterID, "\uFFFD")) // a cluster ID learned from a peer may be invalid UTF-8
	if delay, ok := c.sentinelDelay(status); ok {
		ch <- gauge(sentinelDelay, delay.Seconds())
	}
	behind := time.Duration(0)
	if since := status.Lag.Since; !since.IsZero() {
		behind = c.g.Clock().Now().Sub(since)
	}
	ch <- gauge(lag, behind.Seconds())
	ch <- prometheus.MustNewConstMetric(paused, prometheus.CounterValue, nodeview.Paused(c.g).Seconds())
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

// sentinelDelay returns how long the latest sentinel spent in other nodes before it reached this node. The sentinel
// is an entry that one node rewrites periodically so that the others can detect a partition. The result ok is false
// if this node has no established link, does not have the sentinel, or wrote the sentinel itself.
func (c *Collector) sentinelDelay(status gossip.Status) (delay time.Duration, ok bool) {
	if !slices.ContainsFunc(status.Links, func(l gossip.LinkStatus) bool { return l.Admitted }) {
		return 0, false
	}
	now, cancel := context.WithCancel(context.Background())
	cancel() // with a canceled context, WaitFor returns the current entry without blocking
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
	now, list := c.g.Clock().Now(), c.opts.Members.Members()
	replaced := c.replacements.find(list)
	var longest, unreplaced time.Duration
	for _, m := range list {
		state := m.State.String()
		if m.State == members.StateFailed {
			if _, err := c.g.GetInfo(gossip.MakeKey(gossip.KeyBarredPrefix, id(m.NodeID))); err == nil {
				state = barred
			} else {
				longest = max(longest, now.Sub(m.Since))
				if !replaced[m.NodeID] {
					unreplaced = max(unreplaced, now.Sub(m.Since))
				}
			}
		}
		count[state]++
	}
	for state, n := range count {
		ch <- gauge(memberStates, float64(n), state)
	}
	ch <- gauge(memberFailed, longest.Seconds())
	ch <- gauge(memberUnreplaced, unreplaced.Seconds())
}

// barred is the value of the "state" label for a member that is unreachable because Gossip.Bar banned it.
const barred = "barred"

// The type single holds the name, help text and current value of a metric without labels.
type single[T uint64 | float64] struct {
	name, help string
	value      T
}

// counters returns the node's counters that have no labels.
func counters(s gossip.Stats) []single[uint64] {
	return []single[uint64]{
		{"frames_sent_total", "Frames sent to peers.", s.FramesSent},
		{"frames_received_total", "Frames received from peers.", s.FramesReceived},
		{"sent_bytes_total", "Bytes sent to peers, excluding transport overhead.", s.BytesSent},
		{"received_bytes_total", "Bytes received from peers, excluding transport overhead.", s.BytesReceived},

		{"infos_sent_total", "Entries sent to peers, counted once per peer.", s.InfosSent},
		{"infos_received_total", "Entries received from peers, including duplicates.", s.InfosReceived},
		{"infos_taken_total", "Received entries that were new to this node, excluding deletions.", s.InfosTaken},
		{"infos_refused_total", "Local or remote entries that this node rejected.", s.InfosRefused},
		{"grafts_total", "Requests for entries that a peer advertised but that did not arrive in time.", s.Grafts},
		{"infos_expired_total", "Entries that reached the end of their TTL on this node.", s.InfosExpired},
		{"tombstones_evicted_total", "Tombstones evicted although an absent node may need them.", s.TombstonesEvicted},
		{"withdrawals_evicted_total", "Tombstones of withdrawn announcements that were evicted early, " +
			"which is routine if many users log out.", s.WithdrawalsEvicted},
		{"retention_exceeded_total", "Times that a node appears to have been offline for longer than tombstones " +
			"are retained, so that deleted entries may reappear or withdrawn announcements remain.", s.RetentionExceeded},
		{"versions_blocked_total", "Local versioned writes that had no effect because the key has a timestamp in the future.",
			s.VersionsBlocked},

		{"dials_total", "Attempts to dial a peer.", s.Dials},
		{"dial_failures_total", "Attempts to dial a peer that failed or timed out.", s.DialsFailed},
		{"accepts_total", "Incoming links, including refused ones.", s.Accepts},
		{"accepts_dropped_total", "Incoming links closed before the handshake because too many were open.", s.AcceptsDropped},

		{"callbacks_total", "Calls to application callbacks.", s.Callbacks},
		{"callbacks_coalesced_total", "Updates superseded by a newer write to the same key before a callback saw them.", s.CallbacksCoalesced},
		{"callback_panics_total", "Calls to callbacks that panicked or called runtime.Goexit.", s.CallbackPanics},
		{"watch_events_dropped_total", "Events dropped because a watch with WatchOptions.Every was too slow.", s.WatchDropped},
		{"log_events_dropped_total", "Events dropped because the Logger or the Observer was slow or panicked.", s.EventsDropped},
		{"commands_dropped_total", "Writes and other commands that were still queued when the node stopped.", s.CommandsDropped},

		{"clocks_ahead_total", "Entries with a timestamp more than Timers.MaxSkew in the future.", s.ClocksAhead},
		{"limit_hits_total", "Times that data from a peer was rejected because of Limits.Infos, Bytes or Origins.", s.LimitHits},
		{"writes_limited_total", "Local writes refused because of a limit on total bytes, entries, rate or queued calls.", s.WritesLimited},
		{"resolver_errors_total", "Resolver lookups that failed, timed out or panicked.", s.ResolverErrors},
		{"store_errors_total", "Failed writes to the Store.", s.StoreErrors},
		{"bad_system_configs_total", "System config values that could not be decoded.", s.BadSystemConfigs},
	}
}

// gauges returns the node's gauges that have no labels and are always present.
func gauges(s gossip.Status, isConnected, isCaughtUp bool) []single[float64] {
	return []single[float64]{
		{"start_time_seconds", "The node's incarnation number in seconds, which is its Unix start time " +
			"unless the clock was set back. 0 until the incarnation has been persisted.", float64(s.Incarnation) / 1e9},
		{"ready", "1 if the node is running, has persisted its incarnation, is not partitioned and has not left, else 0.",
			truth(isConnected)},
		{"partitioned", "1 if the node has no links although its resolvers list other nodes, " +
			"if it has restarted and given up waiting for former members, or if the sentinel has expired, else 0.", truth(s.Partitioned)},
		{"address_unreachable", "1 if the node's peers cannot dial it at its advertised address, else 0.",
			truth(s.AddressError != nil)},
		{"caught_up", "1 if the node is running and has the entries that the cluster had when it joined, else 0.",
			truth(isCaughtUp)},
		{"lag_writes", "Writes that peers are known to have and the node does not, while it is behind or joining. " +
			"0 if the number is unknown.", float64(s.Lag.Writes)},
		{"lag_stalled", "1 if the node is behind its peers and is receiving none of the missing data, else 0.",
			truth(s.Lag.Stalled)},
		{"plaintext_allowed", "1 if the node has credentials but also links to peers without any (AllowPlaintext), else 0.",
			truth(s.AllowPlaintext)},
		{"plaintext_links", "Links and call connections that are not encrypted although the node has credentials.",
			float64(len(s.PlaintextLinks))},
		{"callbacks_pending", "Changes that are waiting for a callback or watch.", float64(s.CallbacksPending)},
		{"infos_withheld", "Entries that the node is missing because they exceed size limits.", float64(s.Withheld)},
		{"store_orphans", "Stores in a shared Store whose owners are gone, and that no node has taken over yet.", float64(s.Orphans)},
		{"clock_offset_seconds", "Correction that the node adds to its clock. 0 unless most peers disagree with the clock.",
			s.ClockOffset.Seconds()},
		{"infos", "Entries in the node's replica, including the hidden announcements of failed members.", float64(s.Infos)},
		{"infos_limit", "Number of entries at which the node rejects writes of new keys (Limits.Infos).", float64(s.InfosLimit)},
		{"infos_bytes", "Size of the live entries, as counted for Limits.Bytes.", float64(s.Bytes)},
		{"infos_limit_bytes", "Size at which the node refuses writes: the lowest Limits.Bytes of any live member.",
			float64(s.BytesLimit)},
		{"infos_warning_bytes", "Size from which the node warns that it is approaching its limit.", float64(s.BytesWarning)},
		{"writer_bytes", "Size of the live entries that were written under the node's ID.", float64(s.WriterBytes)},
		{"writer_limit_bytes", "The node's quota (Limits.WriterBytes), or 0 if it has none.", float64(s.WriterBytesLimit)},
		{"incomplete", "1 if the node is missing entries because it had no room for them, else 0.", truth(s.Incomplete)},
		{"deletions_bytes", "Size of the deleted and expired entries that have not been garbage-collected yet.",
			float64(s.DeletionBytes)},
		{"deletions", "Deleted and expired entries that have not been garbage-collected yet.", float64(s.Deletions)},
		{"tombstones", "Tombstones that the node retains.", float64(s.Tombstones)},
		{"tombstones_limit", "Tombstones that the node retains indefinitely, besides eight times as many that absent nodes may need.",
			float64(s.TombstonesLimit)},
		{"withdrawal_retention_seconds", "How long another node may be out of contact and still learn of every withdrawn " +
			"announcement from this node. An hour unless withdrawals have been evicted.", s.WithdrawalRetention.Seconds()},
		{"origins", "Runs of nodes, past and present, that the node tracks.", float64(s.Origins)},
		{"origins_limit", "Number of origins at which the node refuses joining nodes (Limits.Origins).",
			float64(s.OriginsLimit)},
	}
}

var (
	counterDescs = describeAll(counters(gossip.Stats{}))
	gaugeDescs   = describeAll(gauges(gossip.Status{}, false, false))
)

func describeAll[T uint64 | float64](list []single[T]) (descs []*prometheus.Desc) {
	for _, m := range list {
		descs = append(descs, describe(m.name, m.help))
	}
	return descs
}

// Metrics that have labels, or that are not always present.
var (
	propagation = describe("propagation_seconds",
		"Time from a write on another node until the entry arrived at this node. Includes any clock skew between the two.")
	zoneBytes = describe("zone_sent_bytes_total",
		"Bytes sent to peers in the same zone, in another zone, or while the zone of either end was unknown.", "peer_zone")
	redirects = describe("redirects_total",
		"Dials redirected to other nodes because the dialed node was at capacity, by this node or by a peer.", "by")
	refusals = describe("refusals_total",
		"Links refused or closed by this node or by a peer, by reason.", "by", "reason")

	nodeInfo = describe("node_info",
		"Always 1. The labels give the node's ID, name and cluster ID.", "node_id", "name", "cluster_id")
	readinessCheck = describe("readiness_check",
		"1 if the node passes CheckReady, so that the node that it replaces may stop, else 0.")
	links = describe("links",
		"Links that both ends have accepted. A polling peer that holds a connection slot counts as incoming.", "direction")
	sentinelDelay = describe("sentinel_delay_seconds",
		"Time that the latest sentinel spent in other nodes before it arrived, excluding network latency. Absent on the node that writes the sentinel.")
	callbackDelay = describe("callback_delay_seconds",
		"Age of the oldest change that is waiting for a callback or watch, or 0 if no change is waiting.")
	lag = describe("lag_seconds",
		"Time for which the node has been behind its peers, or 0 if it is keeping up. Lag below about five seconds is not reported.")
	paused = describe("paused_seconds_total",
		"Time by which the node ran late because it was paused or short of CPU. Delays below 50 ms are not counted.")
	roundTrip = describe("round_trip_seconds",
		"Minimum measured round-trip time to the most distant linked peer. Absent if no round trip has been measured.")
	retention = describe("tombstone_retention_seconds",
		"How long a node or a disk may be absent without bringing deleted keys back, normally +Inf.")
	certificate = describe("certificate_needs_care",
		"1 if the node's certificate has expired or expires soon, is missing a key usage, or can no longer be read, else 0.")
	memberStates = describe("members", "Cluster members by state, as seen by this node.", "state")
	memberFailed = describe("member_failed_seconds",
		"Longest time that any member has been in the failed state, ignoring banned members. 0 if no member has failed.")
	memberUnreplaced = describe("member_unreplaced_seconds",
		"Like grapevine_member_failed_seconds, but also ignoring members that were replaced under a new pod name or IP address.")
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

// histogram converts counts in the buckets of gossip.DelayBound to a cumulative Prometheus histogram.
func histogram(d *prometheus.Desc, buckets [gossip.DelayBuckets]uint64, sum time.Duration, labels ...string) prometheus.Metric {
	total, upTo := uint64(0), make(map[float64]uint64, len(buckets)-1)
	for i, n := range buckets {
		total += n
		if i < len(buckets)-1 {
			upTo[gossip.DelayBound(i).Seconds()] = total
		}
	}
	return prometheus.MustNewConstHistogram(d, total, sum.Seconds(), upTo, labels...)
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
	ch <- histogram(propagation, s.Delays, s.DelaySum)
	ch <- count(zoneBytes, s.BytesSentSameZone, "same")
	ch <- count(zoneBytes, s.BytesSentOtherZone, "other")
	ch <- count(zoneBytes, s.BytesSentUnknownZone, "unknown")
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
	ch <- count(refusals, r.HubFull, by, "hub_full")
	ch <- count(refusals, r.Other, by, "other")
}

func collectStatus(ch chan<- prometheus.Metric, g *gossip.Gossip, s gossip.Status) {
	for i, m := range gauges(s, nodeview.IsConnected(g), nodeview.IsCaughtUp(g)) {
		ch <- gauge(gaugeDescs[i], m.value)
	}
	seconds := s.Retention.Seconds()
	if s.Retention == math.MaxInt64 {
		seconds = math.Inf(1)
	}
	ch <- gauge(retention, seconds) // without s.BusyPrefix, because anyone may read the metrics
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

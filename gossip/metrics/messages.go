package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
)

func callCounters(s calls.Stats) []single[uint64] {
	return []single[uint64]{
		{"calls_total", "Calls that this node has made, including those of queries.", s.Calls},
		{"calls_failed_total", "Calls by this node that returned an error.", s.Failed},
		{"calls_uncertain_total", "Failed calls whose request was sent but got no response.", s.Uncertain},
		{"calls_handled_total", "Requests whose handler on this node has returned or panicked.", s.Handled},
		{"call_handler_errors_total",
			"Handled requests that ended with an error or an oversized response.", s.HandlerErrors},
		{"call_handler_panics_total", "Handled requests that ended with a panic.", s.Panics},
		{"call_dials_total", "Attempts to open a connection for calls.", s.Dials},
		{"call_dial_failures_total",
			"Attempts to open a connection for calls that failed or were refused.", s.DialsFailed},
		{"call_sent_bytes_total",
			"Bytes sent on connections for calls, excluding handshakes and transport overhead.", s.BytesSent},
		{"call_received_bytes_total",
			"Bytes received on connections for calls, excluding handshakes and transport overhead.",
			s.BytesReceived},
	}
}

func eventCounters(s events.Stats) []single[uint64] {
	return []single[uint64]{
		{"events_published_total", "Events that this node has published.", s.Published},
		{"events_refused_total", "Events that this node could not publish, unless the caller had canceled.", s.Refused},
		{"events_throttled_total",
			"Events that were delayed because they exceeded the rate that their topic allows.", s.Throttled},
		{"events_delivered_total",
			"Events handed to subscribers on this node, counted once per subscription.", s.Delivered},
		{"event_gaps_total",
			"Gaps reported to subscribers on this node, excluding events that could not be decoded.", s.Gaps},
		{"events_missed_total", "Events in the reported gaps whose size is known.", s.Missed},
	}
}

var (
	callDescs  = describeAll(callCounters(calls.Stats{}))
	eventDescs = describeAll(eventCounters(events.Stats{}))

	callsRejected   = describe("calls_rejected_total", "Requests rejected without running a handler.", "cause")
	callHandlers    = describe("call_handlers_running", "Handlers of calls that are running on this node.")
	callConnections = describe("call_connections", "Open connections for calls.", "direction")
	eventTopics     = describe("event_topics", "Topics on which this node has published recently, and so has an open stream.")
	subscriptions   = describe("event_subscriptions", "Active subscriptions to events on this node.")
)

func collectCalls(ch chan<- prometheus.Metric, s calls.Stats) {
	for i, m := range callCounters(s) {
		ch <- count(callDescs[i], m.value)
	}
	ch <- count(callsRejected, s.NoHandler, "no_handler")
	ch <- count(callsRejected, s.Busy, "busy")
	ch <- count(callsRejected, s.BadRequests, "bad_request")
	ch <- gauge(callHandlers, float64(s.Running))
	ch <- gauge(callConnections, float64(s.Incoming), "incoming")
	ch <- gauge(callConnections, float64(s.Outgoing), "outgoing")
}

// The metrics by method. Package calls bounds the number of methods, because programs and peers choose their names.
var (
	methodCalls = describe("method_calls_total",
		"Calls that this node has made, by method and result. Every result but ok and interrupted is a failure.",
		"method", "result")
	methodRequests = describe("method_requests_total",
		"Requests that this node has handled or rejected, by method and result.", "method", "result")
	callDuration = describe("call_duration_seconds",
		"Time from the start of a call by this node until it returned, with or without an error.", "method")
	handlerDuration = describe("call_handler_duration_seconds", "Time for which handlers ran on this node.", "method")
)

// The keys of calls.Counts.Failed that can occur on each side of a call.
var (
	handlerCauses = []string{"timeout", "no_handler", "busy", "bad_request", "too_large", "handler_error", "panic"}
	callerCauses  = append([]string{"unreachable", "unknown_member", "bad_response", "other"}, handlerCauses...)
)

func collectMethods(ch chan<- prometheus.Metric, methods []calls.MethodStats) {
	for _, m := range methods {
		collectCounts(ch, methodCalls, callDuration, m.Method, m.Made, callerCauses)
		collectCounts(ch, methodRequests, handlerDuration, m.Method, m.Handled, handlerCauses)
	}
}

// collectCounts exports one side of a method. Once a call has succeeded, it exports zeros for the given causes, because
// the function rate does not see the failures with which a series begins. Made-up names never get that far.
func collectCounts(
	ch chan<- prometheus.Metric, results, durations *prometheus.Desc, method string, c calls.Counts, causes []string,
) {
	if c.Succeeded+c.Interrupted == 0 && len(c.Failed) == 0 {
		return
	}
	ch <- count(results, c.Succeeded, method, "ok")
	ch <- count(results, c.Interrupted, method, "interrupted")
	for _, cause := range causes {
		if c.Succeeded > 0 && c.Failed[cause] == 0 {
			ch <- count(results, 0, method, cause)
		}
	}
	for cause, n := range c.Failed {
		ch <- count(results, n, method, cause)
	}
	if c.Durations != [gossip.DelayBuckets]uint64{} {
		ch <- histogram(durations, c.Durations, c.DurationSum, method)
	}
}

func collectEvents(ch chan<- prometheus.Metric, s events.Stats) {
	for i, m := range eventCounters(s) {
		ch <- count(eventDescs[i], m.value)
	}
	ch <- gauge(eventTopics, float64(s.Topics))
	ch <- gauge(subscriptions, float64(s.Subscriptions))
}

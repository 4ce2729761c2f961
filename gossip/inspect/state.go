package inspect

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/transport"
)

// state is the response of state.json. The page is rendered from the same data, plus the entries.
type state struct {
	Time     time.Time `json:"time"` // the current time on the node's clock
	Verdict  verdict   `json:"verdict"`
	Node     node      `json:"node"`
	Links    []link    `json:"links"`
	Attempts []attempt `json:"attempts"` // failed attempts to connect, if the node has no links

	// Unreachable lists the live members that this node cannot dial at their advertised address.
	Unreachable []attempt  `json:"unreachable"`
	Members     memberList `json:"members"`

	// Restriction says why keys, values and the text of errors are hidden from this client, if they are.
	Restriction string `json:"restriction,omitempty"`

	// PlaintextLinks corresponds to Status.PlaintextLinks.
	PlaintextLinks []plaintextLink `json:"plaintext_links,omitempty"`

	// Events lists the events in Options.History, newest first.
	Events []event `json:"events,omitempty"`
	// MoreEvents reports that older events of the last hour are omitted.
	MoreEvents bool `json:"more_events,omitempty"`

	// Callbacks lists the application's callbacks and watches, longest lag first.
	Callbacks []callback `json:"callbacks"`
	// MoreCallbacks is the number of those that are omitted from Callbacks, and MoreLagging how many of these are lagging.
	MoreCallbacks int `json:"more_callbacks,omitempty"`
	MoreLagging   int `json:"more_lagging,omitempty"`

	Calls  []method  `json:"calls"` // sorted by name
	Topics topicList `json:"topics"`

	Usage usage `json:"usage"`

	Stats gossip.Stats `json:"stats"`

	// These fields correspond to those of Status. Only the verdict reports them.
	retention, withdrawalRetention time.Duration
	busyPrefix                     string

	reported          []warning // the result of handler.reportedProblems
	partitions        int       // the first result of findPartitions
	cutOff            []string  // its second result
	pauses            hook.Pauses
	dropsLargePackets bool
	hasGivenUp        bool // see hook.Node.HasGivenUp
}

type node struct {
	ID          gossip.NodeID `json:"id"`
	Name        string        `json:"name,omitempty"`
	Zone        string        `json:"zone,omitempty"`
	Cluster     string        `json:"cluster"`
	Ready       bool          `json:"ready"` // whether Gossip.CheckReady passes
	Partitioned bool          `json:"partitioned"`
	CaughtUp    bool          `json:"caught_up"`
	NotReady    string        `json:"not_ready,omitempty"` // why Gossip.CheckReady fails, if it does
	Left        bool          `json:"left"`                // the node has called Gossip.Leave
	Stopped     bool          `json:"stopped"`
	Incarnation uint64        `json:"incarnation"`
	Started     time.Time     `json:"started,omitzero"`
	// Program identifies the running build. It is the Build field of the node's descriptor or, if that is empty,
	// the executable's name and version.
	Program     string  `json:"program,omitempty"`
	ClockOffset float64 `json:"clock_offset_seconds"`
	Infos       int     `json:"infos"`
	InfosLimit  int     `json:"infos_limit"`           // the configured Limits.Infos
	StoreError  string  `json:"store_error,omitempty"` // the error of the last Store write, if it failed
	Certificate string  `json:"certificate,omitempty"` // the problem found by transport.CheckTLS, if any

	AddressError   string `json:"address_error,omitempty"` // why peers cannot dial this node, if they cannot
	AllowPlaintext bool   `json:"allow_plaintext,omitempty"`

	// Paused reports that the node was paused or short of CPU so recently that this explains Partitioned and Stalled.
	Paused bool `json:"paused,omitempty"`

	// The remaining fields correspond to Status.Lag and Status.Withheld.
	LagSince  time.Time `json:"lag_since,omitzero"`
	LagWrites uint64    `json:"lag_writes"`
	LagPeer   string    `json:"lag_peer,omitempty"`
	Stalled   bool      `json:"stalled"`
	Withheld  int       `json:"withheld"`
}

// A link is a row in the page's link table. It describes either a connection to a peer or, if Caller is set, a
// client that polls this node with individual request/response calls.
type link struct {
	ID       gossip.NodeID `json:"id"` // the peer's ID, or 0 before the handshake
	Name     string        `json:"name,omitempty"`
	Zone     string        `json:"zone,omitempty"`
	Address  string        `json:"address"`
	Dialed   bool          `json:"dialed"`   // this node opened the link
	Admitted bool          `json:"admitted"` // both ends have accepted the link
	Caller   bool          `json:"caller"`

	RoundTrip     float64 `json:"round_trip_seconds"` // 0 if this node has not measured it
	BytesSent     uint64  `json:"bytes_sent"`
	BytesReceived uint64  `json:"bytes_received"`
}

// Kind returns the page's label for the type of link.
func (l link) Kind() string {
	switch {
	case l.Caller:
		return "polling"
	case !l.Admitted:
		return "opening"
	case l.Dialed:
		return "outgoing"
	}
	return "incoming"
}

// A plaintextLink describes the peer of a connection that is not encrypted although this node has credentials.
type plaintextLink struct {
	ID      gossip.NodeID `json:"id"`
	Name    string        `json:"name,omitempty"`
	Address string        `json:"address"`
}

// A callback describes the lag of one registered callback or watch.
type callback struct {
	Name   string  `json:"name"`
	Behind float64 `json:"behind_seconds"`
}

const maxCallbacks = 100

// slowCallbackLag is how far, in seconds, a callback must fall behind for the page to report it as too slow.
const slowCallbackLag = 2.0

// An attempt describes a failed attempt to reach another node.
type attempt struct {
	Node   string    `json:"node,omitempty"` // the member that advertises Target, if known
	Target string    `json:"target"`         // the address that was dialed, or the resolver that was queried
	Time   time.Time `json:"time"`
	Why    string    `json:"why"`
}

// state returns the current state. The argument is the result of handler.nodes.
func (h *handler) state(nodes []*gossip.Gossip) state {
	status := h.g.Status()
	s := state{
		Time: h.g.Clock().Now(), Restriction: h.restriction,
		Node: node{
			ID: status.NodeID, Name: h.g.NodeName(status.NodeID), Zone: status.Zone, Cluster: status.ClusterID,
			Partitioned: status.Partitioned, CaughtUp: hook.Of(h.g).IsCaughtUp(),
			Stopped: hasStopped(h.g), Incarnation: status.Incarnation, ClockOffset: status.ClockOffset.Seconds(),
			Started: status.Started, Program: h.program, Infos: status.Infos, InfosLimit: status.InfosLimit,
			LagSince: status.Lag.Since, LagWrites: status.Lag.Writes, Stalled: status.Lag.Stalled, Withheld: status.Withheld,
		},
		Links: []link{}, Attempts: []attempt{}, Unreachable: []attempt{}, Callbacks: []callback{}, Stats: h.g.Stats(),
	}
	s.Usage, s.reported = h.usage(status), h.reportedProblems()
	s.pauses, s.dropsLargePackets = hook.Of(h.g).Pauses(), hook.Of(h.g).DropsLargePackets()
	s.hasGivenUp = hook.Of(h.g).HasGivenUp()
	s.Node.Paused = s.pauses.IsRecovering
	s.retention, s.withdrawalRetention, s.busyPrefix = status.Retention, status.WithdrawalRetention, h.private(status.BusyPrefix)
	if id := status.Lag.Peer; id != 0 {
		s.Node.LagPeer = label(id, h.g.NodeName(id))
	}
	if err := h.g.CheckReady(); err != nil {
		s.Node.NotReady = h.private(strings.TrimPrefix(err.Error(), gossip.ErrNotReady.Error()+": "))
	} else {
		s.Node.Ready = true
	}
	if status.StoreError != nil {
		s.Node.StoreError = h.private(status.StoreError.Error())
	}
	if status.AddressError != nil {
		s.Node.AddressError = h.private(status.AddressError.Error())
	}
	if err := transport.CheckTLS(h.opts.TLS); err != nil {
		s.Node.Certificate = h.private(err.Error())
	}
	s.Node.Left = hasLeft(h.g, status)
	for _, k := range status.Links {
		s.Links = append(s.Links, link{
			ID: k.Peer.NodeID, Name: k.Peer.Name, Zone: k.Zone, Address: k.Peer.Addr.String(),
			Dialed: k.Peer.Dialed, Admitted: k.Admitted, Caller: k.Caller,
			RoundTrip: k.RoundTrip.Seconds(), BytesSent: k.BytesSent, BytesReceived: k.BytesReceived,
		})
	}
	s.Node.AllowPlaintext = status.AllowPlaintext
	for _, p := range status.PlaintextLinks {
		s.PlaintextLinks = append(s.PlaintextLinks, plaintextLink{p.NodeID, p.Name, p.Addr.String()})
	}
	for _, a := range status.Attempts {
		s.Attempts = append(s.Attempts, attempt{Target: cmp.Or(h.private(a.Resolver), a.Addr.String()), Time: a.At, Why: h.private(a.Why)})
	}
	for _, a := range status.Unreachable {
		s.Unreachable = append(s.Unreachable, attempt{label(a.Node, h.g.NodeName(a.Node)), a.Addr.String(), a.At, h.private(a.Why)})
	}
	all := h.g.Callbacks()
	for i, c := range all {
		if i < maxCallbacks {
			s.Callbacks = append(s.Callbacks, callback{h.private(c.Name), c.Behind.Seconds()})
		} else {
			s.MoreCallbacks++
			if c.Behind.Seconds() >= slowCallbackLag {
				s.MoreLagging++
			}
		}
	}
	s.Events, s.MoreEvents = h.opts.History.last(s.Time)
	s.Calls, s.Topics = h.methods(), h.topics(s.Time)
	s.Members = h.members(&s)
	for _, m := range s.Members.all {
		if m.Self && m.Build != "" {
			s.Node.Program = m.Build
		}
	}
	s.partitions, s.cutOff = findPartitions(&s, nodes)
	s.Verdict = assess(&s)
	return s
}

// Since returns the number of seconds from t to s.Time.
func (s state) Since(t time.Time) float64 { return s.Time.Sub(t).Seconds() }

// MayLackEntries reports whether a key that the node does not have may exist on other nodes.
func (s state) MayLackEntries() bool {
	return s.Node.NotReady != "" || s.Node.Withheld > 0 || s.Usage.Incomplete
}

// Lagging returns the callbacks that are too slow: those whose lag has reached slowCallbackLag.
func (s state) Lagging() []callback {
	n := slices.IndexFunc(s.Callbacks, func(c callback) bool { return c.Behind < slowCallbackLag })
	if n < 0 {
		n = len(s.Callbacks)
	}
	return s.Callbacks[:n]
}

// Delay returns an upper bound on a quantile of the time that entries from other nodes took to arrive.
func (s state) Delay(share float64) time.Duration { return quantile(s.Stats.Delays, share) }

// quantile returns an upper bound on a quantile of a histogram with the buckets of gossip.DelayBound. The argument
// share selects the quantile, such as 0.99 for the 99th percentile. The result is 0 if there are no samples or the
// quantile is beyond the histogram's range.
func quantile(buckets [gossip.DelayBuckets]uint64, share float64) time.Duration {
	total, count := uint64(0), uint64(0)
	for _, n := range buckets {
		total += n
	}
	for i, n := range buckets[:gossip.DelayBuckets-1] { // the last bucket has no upper bound
		count += n
		if total > 0 && float64(count) >= share*float64(total) {
			return gossip.DelayBound(i)
		}
	}
	return 0
}

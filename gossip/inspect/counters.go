package inspect

import (
	"slices"

	"github.com/grapevine-go/grapevine/gossip"
)

// A counter is a row in the page's table of counters.
type counter struct {
	Name    string
	Value   uint64
	Meaning string
	Problem bool // a nonzero value needs the operator's attention
}

// counters returns the scalar counters in s, starting with those that indicate a problem. For those counters,
// Meaning has the form "description: advice", and state.problemSummary splits it at the colon.
func counters(s gossip.Stats) []counter {
	return []counter{
		{"InfosRefused", s.InfosRefused, "local or remote entries that this node rejected: see the log for the reason", true},
		{"LimitHits", s.LimitHits, "times that data was rejected because of Limits.Infos, Bytes or Origins: raise the limit, or find out which node writes the most", true},
		{"WritesLimited", s.WritesLimited, "local writes refused because of a limit on total bytes, entries, rate or queued calls: delete entries, write less, or raise the limit", true},
		{"TombstonesEvicted", s.TombstonesEvicted, "tombstones evicted although an absent node may need them, so deleted keys may reappear: raise Limits.Tombstones, or Limits.Origins if that limit was reached", true},
		{"RetentionExceeded", s.RetentionExceeded, "times that a node appears to have been offline for longer than tombstones are retained: deleted keys may have reappeared, or withdrawn announcements may remain; the log says which", true},
		{"VersionsBlocked", s.VersionsBlocked, "versioned writes that had no effect because the key has a timestamp in the future: see the log for the key, and write it with WriteOptions.Repair (put --repair in gossipd)", true},
		{"ClocksAhead", s.ClocksAhead, "entries from a node whose clock is ahead: check that node's time synchronization", true},
		{"CallbackPanics", s.CallbackPanics, "panics in application callbacks: see the log for the key and the stack trace", true},
		{"WatchDropped", s.WatchDropped, "events dropped because a watch was too slow", true},
		{"CommandsDropped", s.CommandsDropped, "queued writes lost when the node stopped: stop the writers before stopping the node", true},
		{"EventsDropped", s.EventsDropped, "log records and events dropped because the Logger or Observer was too slow", true},
		{"ResolverErrors", s.ResolverErrors, "failed resolver lookups: see the log for the reason", true},
		{"StoreErrors", s.StoreErrors, "failed writes to the Store: check disk space and permissions", true},
		{"BadSystemConfigs", s.BadSystemConfigs, "system configs that could not be decoded: fix the application that writes them", true},
		{"AcceptsDropped", s.AcceptsDropped, "incoming links closed before the handshake because too many were open: if this keeps growing, find out where they come from", true},
		{"Dials", s.Dials, "attempts to open a link", false},
		{"DialsFailed", s.DialsFailed, "dials that failed or timed out: unless a member has failed or restarted, some member is unreachable at its advertised address", false},
		{"Accepts", s.Accepts, "incoming links, including refused ones", false},
		{"Redirected", s.Redirected, "peers redirected to other nodes because this node was at capacity", false},
		{"RedirectedUs", s.RedirectedUs, "times that a peer redirected this node", false},
		{"InfosSent", s.InfosSent, "entries sent, counted once per peer", false},
		{"InfosReceived", s.InfosReceived, "entries received, including duplicates", false},
		{"InfosTaken", s.InfosTaken, "received entries that were new to this node", false},
		{"Grafts", s.Grafts, "times that this node requested an entry that was advertised but did not arrive in time", false},
		{"InfosExpired", s.InfosExpired, "entries that reached the end of their TTL", false},
		{"WithdrawalsEvicted", s.WithdrawalsEvicted, "tombstones of withdrawn announcements evicted early, which is routine if many users log out", false},
		{"FramesSent", s.FramesSent, "frames sent", false},
		{"FramesReceived", s.FramesReceived, "frames received", false},
		{"BytesSent", s.BytesSent, "total size of the frames sent", false},
		{"BytesSentSameZone", s.BytesSentSameZone, "bytes sent to peers in this node's zone", false},
		{"BytesSentOtherZone", s.BytesSentOtherZone, "bytes sent to peers in other zones", false},
		{"BytesSentUnknownZone", s.BytesSentUnknownZone, "bytes sent while the zone of this node or of the peer was unknown", false},
		{"BytesReceived", s.BytesReceived, "total size of the frames received", false},
		{"Callbacks", s.Callbacks, "calls to application callbacks", false},
		{"CallbacksCoalesced", s.CallbacksCoalesced, "updates superseded before a callback saw them: a high count indicates a slow callback", false},
	}
}

// A refusal is a row in the page's table of refused and closed links.
type refusal struct {
	Name    string
	Refused uint64 // links that this node refused or closed
	ByPeers uint64
	Meaning string
	Problem bool
}

// refusals returns the number of links refused or closed for each reason, starting with the reasons that indicate a
// problem.
func refusals(s gossip.Stats) []refusal {
	by, us := s.Refused, s.RefusedUs
	return []refusal{
		{"OtherCluster", by.OtherCluster, us.OtherCluster, "The cluster IDs differ. Check the ClusterID (--cluster in gossipd) and the seeds of both nodes.", true},
		{"Version", by.Version, us.Version, "The protocol versions are incompatible. Upgrade the older node.", true},
		{"Unauthorized", by.Unauthorized, us.Unauthorized, "A certificate or permission is missing, or was issued for a different name.", true},
		{"NotMember", by.NotMember, us.NotMember, "The name in a certificate is not allowed by Admission.Names.", true},
		{"WrongNodeID", by.WrongNodeID, us.WrongNodeID, "A node's ID does not match its certificate.", true},
		{"Barred", by.Barred, us.Barred, "A banned node tried to reconnect.", true},
		{"Corrupt", by.Corrupt, us.Corrupt, "Received data could not be decoded. Is a different service using that address?", true},
		{"Misbehaved", by.Misbehaved, us.Misbehaved, "A node violated the protocol, or has different Limits.", true},
		{"DuplicateNode", by.DuplicateNode, us.DuplicateNode, "Two processes use the same node ID, or a node has just restarted.", true},
		{"HubFull", by.HubFull, us.HubFull, "A hub is at its limit of dial-only nodes.", true},
		{"Busy", by.Busy, us.Busy, "The node was at capacity. This is normal.", false},
		{"DuplicateLink", by.DuplicateLink, us.DuplicateLink, "The nodes were already linked. This is normal.", false},
		{"Self", by.Self, us.Self, "The node dialed its own address. This is normal.", false},
		{"Leaving", by.Leaving, us.Leaving, "A node was leaving the cluster. This is normal.", false},
		{"Other", by.Other, us.Other, "No reason was given, or the reason is unknown to this release.", false},
	}
}

// Counters returns all counters, for the page template.
func (s state) Counters() []counter { return counters(s.Stats) }

// Problems returns the nonzero counters that need the operator's attention.
func (s state) Problems() []counter {
	return slices.DeleteFunc(s.Counters(), func(c counter) bool { return !c.Problem || c.Value == 0 })
}

// AllProblems returns the rows of the page's table of problems.
func (s state) AllProblems() []counter { return append(s.FailingCalls(), s.Problems()...) }

// Refusals returns the refusal reasons that have occurred at least once.
func (s state) Refusals() []refusal {
	return slices.DeleteFunc(refusals(s.Stats), func(r refusal) bool { return r.Refused+r.ByPeers == 0 })
}

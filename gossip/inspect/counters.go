package inspect

import (
	"slices"

	"github.com/grapevine-go/grapevine/gossip"
)

type counter struct {
	Name    string
	Value   uint64
	Meaning string
	Trouble bool // more than 0 needs attention
}

// counters lists the fields of gossip.Stats but the refusals, those of trouble first.
func counters(s gossip.Stats) []counter {
	return []counter{
		{"InfosRefused", s.InfosRefused, "infos that this node did not accept, from peers or its own program: the log says why", true},
		{"LimitHits", s.LimitHits, "times that Limits.Infos or Limits.Origins kept out data: raise the limit, or find who writes so much", true},
		{"TombstonesEvicted", s.TombstonesEvicted, "deletions that this node forgot early, so deleted keys may come back: raise Limits.Tombstones, or Limits.Origins if that is reached", true},
		{"RetentionExceeded", s.RetentionExceeded, "signs that a node was absent for longer than deletions are retained: check for deleted keys that have come back", true},
		{"ClocksAhead", s.ClocksAhead, "infos from a node whose clock is ahead: check its time synchronisation", true},
		{"CallbackPanics", s.CallbackPanics, "callbacks of this program that panicked: the log has the key and the stack", true},
		{"WatchDropped", s.WatchDropped, "changes that a watch of this program missed, because it is too slow", true},
		{"CommandsDropped", s.CommandsDropped, "writes that were lost when the node stopped: stop what writes before it", true},
		{"EventsDropped", s.EventsDropped, "log lines and events that were lost, because the logger or observer is too slow", true},
		{"ResolverErrors", s.ResolverErrors, "times that looking up other nodes failed: the log says why", true},
		{"StoreErrors", s.StoreErrors, "writes to the store on disk that failed: check its space and permissions", true},
		{"BadSystemConfigs", s.BadSystemConfigs, "system configs that do not decode: correct the program that writes them", true},
		{"AcceptsDropped", s.AcceptsDropped, "links closed before they were admitted, because too many were open: if it grows, find out who opens them", true},
		{"Dials", s.Dials, "links that this node tried to open", false},
		{"DialsFailed", s.DialsFailed, "of these, how many got no answer: if no member has failed or restarted, one cannot be reached at the address that it advertises", false},
		{"Accepts", s.Accepts, "links that other nodes opened to this one", false},
		{"Redirected", s.Redirected, "nodes sent on to others, because this one has enough links", false},
		{"RedirectedUs", s.RedirectedUs, "times that another node sent this one on", false},
		{"InfosReceived", s.InfosReceived, "infos that arrived, each copy counted", false},
		{"InfosTaken", s.InfosTaken, "of these, how many were new", false},
		{"Grafts", s.Grafts, "times that an announced info did not come by itself, and this node asked for it", false},
		{"InfosExpired", s.InfosExpired, "infos whose lifetime has ended", false},
		{"FramesSent", s.FramesSent, "messages sent", false},
		{"FramesReceived", s.FramesReceived, "messages received", false},
		{"BytesSent", s.BytesSent, "bytes in the messages sent", false},
		{"BytesReceived", s.BytesReceived, "bytes in the messages received", false},
		{"Callbacks", s.Callbacks, "calls of the program's callbacks", false},
		{"CallbacksCoalesced", s.CallbacksCoalesced, "updates skipped because a newer one came first: many mean that a callback is slow", false},
		//lint:ignore SA1019 The list has every field of Stats.
		{"InfosOutdated", s.InfosOutdated, "deprecated, and always 0", false},
	}
}

type refusal struct {
	Name    string
	Refused uint64 // by this node
	ByPeers uint64
	Meaning string
	Trouble bool
}

// refusals lists the reasons for which links were refused or ended, those of trouble first.
func refusals(s gossip.Stats) []refusal {
	by, us := s.Refused, s.RefusedUs
	return []refusal{
		{"OtherCluster", by.OtherCluster, us.OtherCluster, "The nodes belong to different clusters. One has a wrong ClusterID or seed.", true},
		{"Version", by.Version, us.Version, "The releases are too far apart. Upgrade the older node.", true},
		{"Unauthorized", by.Unauthorized, us.Unauthorized, "A certificate or a permission is missing, or for another name.", true},
		{"NotMember", by.NotMember, us.NotMember, "The name in a certificate is none of this network's.", true},
		{"WrongNodeID", by.WrongNodeID, us.WrongNodeID, "A node has the ID that belongs to another certificate.", true},
		{"Barred", by.Barred, us.Barred, "A node that an operator has barred tried to come back.", true},
		{"Corrupt", by.Corrupt, us.Corrupt, "Bytes that are no messages. Is another program at that address?", true},
		{"Misbehaved", by.Misbehaved, us.Misbehaved, "A node broke the protocol, or has other Limits.", true},
		{"DuplicateNode", by.DuplicateNode, us.DuplicateNode, "Two processes use one node ID, or a node has just restarted.", true},
		{"Busy", by.Busy, us.Busy, "No room for another link. This is normal.", false},
		{"DuplicateLink", by.DuplicateLink, us.DuplicateLink, "The nodes had a link already. This is normal.", false},
		{"Self", by.Self, us.Self, "The node found its own address. This is normal.", false},
		{"Leaving", by.Leaving, us.Leaving, "A node was leaving. This is normal.", false},
		{"Other", by.Other, us.Other, "No reason was given, or a newer release has a new one.", false},
	}
}

// Counters lists the counters for the page.
func (s state) Counters() []counter { return counters(s.Stats) }

// Troubles lists the counters that need attention.
func (s state) Troubles() []counter {
	return slices.DeleteFunc(s.Counters(), func(c counter) bool { return !c.Trouble || c.Value == 0 })
}

// Refusals lists the reasons that have occurred.
func (s state) Refusals() []refusal {
	return slices.DeleteFunc(refusals(s.Stats), func(r refusal) bool { return r.Refused+r.ByPeers == 0 })
}

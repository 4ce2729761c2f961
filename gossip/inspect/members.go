package inspect

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/nodeview"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// A memberList holds the cluster's members and the number of members in each state. The members are sorted by
// member.rank, and then by ID.
type memberList struct {
	Alive   int      `json:"alive"`
	Suspect int      `json:"suspect"`
	Failed  int      `json:"failed"`
	Barred  int      `json:"barred"`
	List    []member `json:"list"` // the first maxMembers members
	More    int      `json:"more"` // number of members omitted from List
	// Partial is true if the list may be incomplete, because there were too many entries to read; see handler.scan.
	Partial bool `json:"partial"`

	all []member
}

// Total returns the number of members in all states.
func (l memberList) Total() int { return len(l.all) }

// A member is a row in the page's member table.
type member struct {
	ID       gossip.NodeID `json:"id"`
	Name     string        `json:"name,omitempty"`
	Address  string        `json:"address"`
	Zone     string        `json:"zone,omitempty"`
	DialOnly bool          `json:"dial_only,omitempty"`
	Draining bool          `json:"draining,omitempty"`
	Build    string        `json:"build,omitempty"`
	State    string        `json:"state"`           // "alive", "suspect", "failed", "barred" or "stopped"
	Since    *time.Time    `json:"since,omitempty"` // when this node learned that the member is unreachable
	Self     bool          `json:"self"`
	Hops     int           `json:"hops"`          // number of links that the member's descriptor crossed to reach this node
	Via      gossip.NodeID `json:"via,omitempty"` // the peer that delivered the descriptor, or 0 if unknown
	Link     *link         `json:"-"`             // this node's link to the member, or nil

	// Meta is the member's metadata, which may be truncated or hidden. It is the zero value if the member has none.
	Meta value `json:"meta,omitzero"`

	meta []byte // the whole metadata
}

// These are the states of a member. Package members defines the states alive, suspect and failed; this package adds
// the states barred and stopped.
const (
	alive   = "alive"
	suspect = "suspect"
	failed  = "failed"
	barred  = "barred"  // banned by Gossip.Bar, and so expected to be unreachable
	stopped = "stopped" // the page's own node, once its Run has returned
)

// stateLabel returns the word that the page displays for a member state. It differs from the state only for
// "barred", which is named after Gossip.Bar and is displayed as "banned".
func stateLabel(state string) string { return strings.Replace(state, barred, "banned", 1) }

// Limits on how much data one request scans and shows.
const (
	maxMembers = 500
	// maxUnsorted is the number of member rows that fit on a screen. A longer list is sorted by state; see
	// member.rank.
	maxUnsorted     = 20
	maxScanned      = 100_000
	maxScannedBytes = 32 << 20
	// maxAllMeta is the number of bytes of metadata that the members share. Each gets at least maxPreview.
	maxAllMeta = 256 << 10
)

// scan yields, in key order, the entries whose keys start with prefix and are greater than lastKey. It stops early, and
// sets *partial, once it has read maxScanned entries or maxScannedBytes bytes.
func (h *handler) scan(prefix, lastKey string, partial *bool) iter.Seq2[string, gossip.Info] {
	return func(yield func(string, gossip.Info) bool) {
		count, size := 0, 0
		for key, info := range h.g.InfosAfter(prefix, lastKey) {
			if count >= maxScanned || size >= maxScannedBytes {
				*partial = true
				return
			}
			count++
			size += len(key) + len(info.Value)
			if !yield(key, info) {
				return
			}
		}
	}
}

// A suspicion is another node's report that a member is unreachable. The member can refute it by publishing its
// descriptor again; see package members.
type suspicion struct {
	since time.Time
	over  bool // the deadline for refuting the suspicion has passed
}

// members lists the cluster's members, with states as package members defines them. It derives the states from the
// current entries alone, so that nothing has to run between requests.
func (h *handler) members(s *state) memberList {
	list := memberList{List: []member{}}
	suspicions := map[string]suspicion{} // indexed by the suspicion's key
	for key, info := range h.scan(gossip.KeySuspectPrefix+":", "", &list.Partial) {
		if answer, ok := syskeys.RefutationTimeout(string(info.Value)); ok {
			suspicions[key] = suspicion{s.Time.Add(-info.Known), info.Known >= time.Duration(answer)}
		}
	}
	out := map[gossip.NodeID]bool{}
	for key := range h.scan(gossip.KeyBarredPrefix+":", "", &list.Partial) {
		id, _ := syskeys.ParseNode(key, gossip.KeyBarredPrefix+":")
		out[gossip.NodeID(id)] = true
	}
	links := map[gossip.NodeID]*link{} // the oldest link to each peer
	for i := range slices.Backward(s.Links) {
		links[s.Links[i].ID] = &s.Links[i]
	}
	count := map[string]int{} // number of members in each state
	for key, info := range h.scan(gossip.KeyNodeIDPrefix+":", "", &list.Partial) {
		id, d := info.NodeID, syskeys.DecodeDescriptor(info.Value)
		if id == 0 || key != gossip.MakeNodeIDKey(id) || d.GetNodeId() != uint64(id) {
			continue
		}
		m := member{ID: id, Address: d.GetAddress().GetAddress(), Build: d.GetBuild(),
			DialOnly: d.GetDialOnly(), Draining: d.GetDraining(), State: alive, Self: id == s.Node.ID, Hops: info.Hops,
			meta: d.GetMeta()}
		if gossip.CheckName(d.GetName()) == nil {
			m.Name = d.GetName()
		}
		if zone := syskeys.Zone(d.GetLocality()); zone != "" && gossip.CheckName(zone) == nil {
			m.Zone = zone
		}
		suspected := fmt.Sprintf("%s:%d:%d", gossip.KeySuspectPrefix, id, info.Stamp.UnixNano())
		if found, ok := suspicions[suspected]; ok {
			m.State, m.Since = suspect, &found.since
			if found.over {
				m.State = failed
			}
		}
		if out[id] {
			m.State, m.Since = barred, nil
		}
		if m.Self && s.Node.Stopped {
			m.State, m.Since = stopped, nil
		}
		m.Link = links[id]
		count[m.State]++
		list.List = append(list.List, m)
	}
	for _, m := range h.missing(list.List) {
		if out[m.ID] {
			m.State, m.Since = barred, nil
		}
		count[m.State]++
		list.List = append(list.List, m)
	}
	list.Alive, list.Suspect, list.Failed, list.Barred = count[alive], count[suspect], count[failed], count[barred]
	many := len(list.List) > maxUnsorted
	slices.SortFunc(list.List, func(a, b member) int {
		return cmp.Or(cmp.Compare(a.rank(many), b.rank(many)), cmp.Compare(a.ID, b.ID))
	})
	for i := range list.List {
		list.List[i].Meta = h.meta(&list.List[i], max(maxPreview, maxAllMeta/len(list.List)))
	}
	list.all = list.List
	list.limit()
	for i := range list.List {
		m := &list.List[i]
		if e, err := h.g.Explain(gossip.MakeNodeIDKey(m.ID)); err == nil {
			m.Via = e.Peer.NodeID
		}
	}
	return list
}

// meta returns up to limit bytes of m's metadata. The metadata is part of the member's descriptor, and is hidden with it.
func (h *handler) meta(m *member, limit int) value {
	if len(m.meta) == 0 {
		return value{}
	}
	return h.value(gossip.MakeNodeIDKey(m.ID), m.meta, min(limit, gossip.MaxMeta))
}

// view returns the members.View of Options.History or of the grapevine.Node, or nil if neither has one.
func (h *handler) view() *members.View { return cmp.Or(h.opts.History.members(), nodeview.Of(h.g)) }

// missing returns the failed members that are absent from the given list because their descriptors are gone. It
// gets them from the members.View, and returns nil if there is no View.
func (h *handler) missing(list []member) (all []member) {
	view := h.view()
	if view == nil {
		return nil
	}
	known := map[gossip.NodeID]bool{}
	for _, m := range list {
		known[m.ID] = true
	}
	for _, m := range view.Members() {
		if m.State == members.StateFailed && !known[m.NodeID] {
			all = append(all, member{ID: m.NodeID, Name: m.Name, Address: m.Address, Build: m.Descriptor().GetBuild(),
				Zone: m.Zone, DialOnly: m.DialOnly, Draining: m.Draining, State: failed, Since: &m.Since, meta: m.Meta()})
		}
	}
	return all
}

// limit truncates l.List to maxMembers and records the number of omitted members in l.More.
func (l *memberList) limit() {
	l.More = max(0, len(l.List)-maxMembers)
	l.List = l.List[:len(l.List)-l.More]
}

// Large reports whether there are more members than fit on a screen.
func (l memberList) Large() bool { return len(l.all) > maxUnsorted }

// Zoned reports whether any member has a zone.
func (l memberList) Zoned() bool {
	return slices.ContainsFunc(l.all, func(m member) bool { return m.Zone != "" })
}

// HasMeta reports whether any member has metadata.
func (l memberList) HasMeta() bool {
	return slices.ContainsFunc(l.all, func(m member) bool { return len(m.meta) > 0 })
}

// Role returns the page's label for a member that only dials out, and "" for any other member.
func (m member) Role() string {
	if m.DialOnly {
		return "dial-only"
	}
	return ""
}

// Note returns the page's remark on the state of a draining member, and "" for any other member.
func (m member) Note() string {
	if m.Draining {
		return "draining"
	}
	return ""
}

// find returns the members whose name, ID, address, zone, role, build, state or visible metadata contains the given
// text, ignoring case.
func (l memberList) find(text string) memberList {
	text = strings.ToLower(strings.TrimSpace(text))
	l.List = slices.DeleteFunc(slices.Clone(l.all), func(m member) bool {
		about := strings.Join([]string{m.Name, strconv.FormatUint(uint64(m.ID), 10), m.Address, m.Build, m.State,
			stateLabel(m.State), m.Note(), m.Zone, m.Role(), m.Meta.Text}, "\n")
		return !strings.Contains(strings.ToLower(about), text)
	})
	l.limit()
	return l
}

// rank returns m's sort order in the member table. In a large cluster (many is true), failed and suspect members
// come first, then this node and its peers. In a small cluster the order does not depend on state, so that rows and
// their buttons do not move under the mouse pointer when a node fails.
func (m *member) rank(many bool) int {
	switch {
	case m.Self:
		return 2
	case !many:
		return 3
	case m.State == failed:
		return 0
	case m.State == suspect:
		return 1
	case m.State == barred:
		return 5
	case m.Link != nil:
		return 3
	}
	return 4
}

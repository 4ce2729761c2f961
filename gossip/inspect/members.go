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
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// memberList has the members in the order of their rank, and then by ID.
type memberList struct {
	Alive   int      `json:"alive"`
	Suspect int      `json:"suspect"`
	Failed  int      `json:"failed"`
	Barred  int      `json:"barred"`
	List    []member `json:"list"`    // at most maxMembers
	More    int      `json:"more"`    // members that List leaves out
	Partial bool     `json:"partial"` // there are too many descriptors or suspicions to read all

	all []member
}

// Total is the number of members.
func (l memberList) Total() int { return l.Alive + l.Suspect + l.Failed + l.Barred }

// member is a node with a descriptor.
type member struct {
	ID      gossip.NodeID `json:"id"`
	Name    string        `json:"name,omitempty"`
	Address string        `json:"address"`
	Build   string        `json:"build,omitempty"`
	State   string        `json:"state"`           // "alive", "suspect", "failed" or "barred"
	Since   *time.Time    `json:"since,omitempty"` // when this node heard that it does not answer
	Self    bool          `json:"self"`
	Hops    int           `json:"hops"`          // links that its descriptor has crossed
	Via     gossip.NodeID `json:"via,omitempty"` // peer from which it came; 0: not known any more
	Link    *link         `json:"-"`             // nil: none
}

// The states of a member are those of package members, except for barred ones.
const (
	alive   = "alive"
	suspect = "suspect"
	failed  = "failed"
	barred  = "barred" // by Gossip.Bar: it is meant not to answer
)

// What one answer reads and has at most.
const (
	maxMembers      = 500
	maxUnsorted     = 20 // members that fit on a screen
	maxScanned      = 100_000
	maxScannedBytes = 32 << 20
)

// scan yields the infos under prefix that come after a key, until it has read maxScanned infos or
// maxScannedBytes of values. It sets partial if it leaves out any.
func (h *handler) scan(prefix, after string, partial *bool) iter.Seq2[string, gossip.Info] {
	return func(yield func(string, gossip.Info) bool) {
		count, size := 0, 0
		for key, info := range h.g.InfosAfter(prefix, after) {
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

type suspicion struct {
	since time.Time
	over  bool // the node has not answered in time
}

// members lists the nodes with a live descriptor, with the states that package members defines. It
// needs no memory of what was before, so nothing has to run while nobody looks.
func (h *handler) members(s *state) memberList {
	list := memberList{List: []member{}}
	suspicions := map[string]suspicion{} // by key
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
	count := map[string]int{} // by state
	for key, info := range h.scan(gossip.KeyNodeIDPrefix+":", "", &list.Partial) {
		id, d := info.NodeID, syskeys.DecodeDescriptor(info.Value)
		if id == 0 || key != gossip.MakeNodeIDKey(id) || d.GetNodeId() != uint64(id) {
			continue
		}
		m := member{ID: id, Address: d.GetAddress().GetAddress(), Build: d.GetBuild(),
			State: alive, Self: id == s.Node.ID, Hops: info.Hops}
		if gossip.CheckName(d.GetName()) == nil {
			m.Name = d.GetName()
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
		if at := slices.IndexFunc(s.Links, func(k link) bool { return k.ID == m.ID }); at >= 0 {
			m.Link = &s.Links[at]
		}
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

// missing returns the failed members that are not in list, since they have no descriptor any more.
func (h *handler) missing(list []member) (all []member) {
	view := h.opts.History.members()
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
				State: failed, Since: &m.Since})
		}
	}
	return all
}

// limit leaves out the members behind the first maxMembers.
func (l *memberList) limit() {
	l.More = max(0, len(l.List)-maxMembers)
	l.List = l.List[:len(l.List)-l.More]
}

// Large reports whether there are more members than fit on a screen.
func (l memberList) Large() bool { return len(l.all) > maxUnsorted }

// find lists the members whose name, ID, address, build or state contains text, in any case.
func (l memberList) find(text string) memberList {
	text = strings.ToLower(strings.TrimSpace(text))
	l.List = slices.DeleteFunc(slices.Clone(l.all), func(m member) bool {
		about := strings.Join([]string{m.Name, strconv.FormatUint(uint64(m.ID), 10), m.Address, m.Build, m.State}, "\n")
		return !strings.Contains(strings.ToLower(about), text)
	})
	l.limit()
	return l
}

// rank sorts members. Of many, those come first that need attention, then this node and those with a
// link to it. Few stay where they are, so that no other one comes under the mouse when a node fails.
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

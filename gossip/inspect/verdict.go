package inspect

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// A verdict is the health summary at the top of the page.
type verdict struct {
	Level   string   `json:"level"`   // "ok", "warning" or "error"
	Text    string   `json:"text"`    // the most serious problem, in one sentence
	Details []string `json:"details"` // explanations, advice and any further problems
}

// The levels of a verdict.
const (
	levelOK      = "ok"
	levelWarning = "warning"
	levelError   = "error"
)

// assess returns the verdict for s. It checks for problems in order of severity: the first that it finds becomes
// the verdict's Text, and the rest go in Details.
func assess(s *state) verdict {
	v := verdict{Level: levelOK, Details: []string{}}
	say := func(level, text, detail string) {
		if v.Text == "" {
			v.Level, v.Text = level, text
		} else {
			v.Details = append(v.Details, text)
		}
		if detail != "" {
			v.Details = append(v.Details, detail)
		}
	}
	linked := 0
	for _, k := range s.Links {
		if k.Admitted && !k.Caller {
			linked++
		}
	}
	m := &s.Members
	switch {
	case s.Node.Stopped:
		say(levelError, "This node has stopped.",
			"The rest of this page is its last state, and is out of date. For the reason, see the log or the error returned by Run.")
		return v
	case s.Node.Incarnation == 0 && s.Node.StoreError != "":
		say(levelError, "This node cannot start because its Store is failing.", "Check the disk: "+s.Node.StoreError+".")
		return v
	case s.Node.Incarnation == 0:
		say(levelError, "This node has not started yet.",
			"The application has not called Run, or the Store is not responding.")
		return v
	case s.Node.Left:
		say(levelWarning, "This node has left the cluster.", "The page still shows the node's replica.")
		return v
	// A pause or a stall comes before a partition, because it closes links and lets the sentinel expire, and so is the cause.
	case s.Node.Paused && (s.Node.Stalled || s.Node.Partitioned):
		say(levelError, paused, s.pauseSummary())
		v.Details = append(v.Details, "It has not caught up with its peers since, so its entries may be out of date.")
	case s.Node.Paused:
		say(levelWarning, paused, s.pauseSummary())
	case s.Node.Stalled:
		advice := " Check whether a peer is paused, short of CPU, unreachable or full."
		if s.dropsLargePackets {
			advice = " Peers answer promptly, and then each link falls silent. " +
				"Check whether the network drops large packets, as a tunnel or VPN with the wrong MTU does."
		}
		say(levelError, "This node is behind its peers and is not advancing.", s.lagSummary()+advice)
	case s.Node.Partitioned && linked == 0:
		say(levelError, "This node is isolated: it has no links to other nodes.", "")
		if len(s.Attempts) > 0 {
			v.Details = append(v.Details, fmt.Sprintf("It is still trying to connect. Cause: %s: %s",
				s.Attempts[0].Target, s.Attempts[0].Why))
		}
	case s.hasGivenUp:
		say(levelError, "This node may be stale: the cluster has restarted without some of its members.",
			"Their stores may hold later writes. Start them or, if they are gone for good, bootstrap this node.")
	// The sentinel also expires if the node that publishes it has crashed. The failed members below then say what is known.
	case s.Node.Partitioned && s.partitions == 0 && m.Failed+m.Suspect == 0:
		say(levelError, "The cluster is partitioned, or is recovering from a partition.", noSentinel)
	}
	if s.partitions > 1 {
		detail := "A write reaches only the nodes on its own side."
		if len(s.cutOff) > 0 {
			detail += " Cut off from this node: " + firstNames(s.cutOff) + "."
		}
		say(levelError, fmt.Sprintf("The cluster is split into %d partitions.", s.partitions), detail)
	}
	if s.Node.AddressError != "" && !s.Node.Paused { // a paused node answers no dials
		say(levelWarning, "Other nodes cannot reach this node at its advertised address.", "Cause: "+s.Node.AddressError+".")
	}
	if s.Node.StoreError != "" {
		say(levelWarning, "This node cannot write to its Store: "+s.Node.StoreError+".",
			"Check disk space and permissions, unless the error names another cause. The node keeps running and retries every minute. "+
				"Do not stop the whole cluster until a write succeeds, or entries that no node has persisted will be lost.")
	}
	isFull := false
	if n := s.Node; 5*n.Infos > 4*n.InfosLimit {
		isFull = true
		level, text := levelWarning, "This node is nearly full."
		switch {
		case n.Infos >= n.InfosLimit+n.InfosLimit/4 && s.Stats.LimitHits > 0:
			level, text = levelError, "This node is full and is missing entries that other nodes have."
		case n.Infos >= n.InfosLimit:
			text = "This node is full and rejects writes of new keys."
		}
		say(level, text, fmt.Sprintf("It holds %s entries, and Limits.Infos is %s. Raise the limit on all nodes, "+
			"or write fewer keys. The log shows which node writes the most.", count(n.Infos), count(n.InfosLimit)))
	}
	if u := s.Usage; u.Bytes >= u.Warning || u.Incomplete && s.Node.Infos < s.Node.InfosLimit {
		isFull = true
		level, text := levelWarning, "The entries are approaching the limit on bytes."
		if u.Incomplete {
			level, text = levelError, "This node is missing entries because it had no room for them."
		}
		say(level, text, fmt.Sprintf("It holds %s, and Limits.Bytes of node %s is %s. Delete entries, or raise the limit. "+
			"The section Memory lists the largest writers and key prefixes.", size(u.Bytes), u.LimitNode, size(u.Limit)))
	}
	if isFull && s.Usage.Hidden > 0 {
		v.Details = append(v.Details, s.Usage.HiddenSummary())
	}
	if u := s.Usage; u.Quota > 0 && u.Own >= u.Quota-u.Quota/5 {
		say(levelWarning, "This node has nearly used up its quota.", fmt.Sprintf(
			"Its entries take %s, and Limits.WriterBytes is %s. Delete some of them, or raise the quota.", size(u.Own), size(u.Quota)))
	}
	for _, p := range s.reported {
		say(levelWarning, p.headline, p.detail)
	}
	if s.busyPrefix != "" {
		// Keep the prefix out of the headline, because it alternates between prefixes that are equally busy.
		say(levelWarning, "This node is running out of room for tombstones.", fmt.Sprintf(
			"It evicts those with the prefix %q first. Give such keys a TTL instead of deleting them, or raise Limits.Tombstones "+
				"(Limits.Bytes if the tombstones are few but large). %s", s.busyPrefix, s.retentionSummary()))
	}
	if n := s.Node.Withheld; n > 0 {
		say(levelWarning, fmt.Sprintf("This node is missing %s because of size limits.", plural(n, "entry", "entries")),
			"Raise Limits.Key, Limits.Value or Limits.Frame (for gossipd, --max-value) on the nodes that log "+
				"\"entry exceeds this node's size limits\". Until then, readers on this node see the previous values.")
	}
	if n := s.Node; n.CaughtUp && !n.LagSince.IsZero() && !n.Stalled {
		say(levelWarning, "This node is behind its peers and is catching up.", s.lagSummary()+
			" If their number does not fall, write less, or give the node more bandwidth or CPU.")
	}
	if s.Node.Certificate != "" {
		say(levelWarning, "This node's certificate needs attention: "+s.Node.Certificate+".",
			"Renew the certificate and key. New links will fail once the certificate expires.")
	}
	if m.Failed > 0 {
		detail := "They may have crashed, hung, stopped without leaving, or been cut off by a network partition."
		if m.Failed == 1 {
			detail = "It may have crashed, hung, stopped without leaving, or been cut off by a network partition."
		}
		say(levelWarning,
			fmt.Sprintf("%s: %s.", plural(m.Failed, "member is not responding", "members are not responding"),
				m.names(failed)), detail)
		v.Details = append(v.Details, m.replacements()...)
	}
	if m.Suspect > 0 {
		detail := "Other nodes cannot reach them. They have a few seconds to respond."
		if m.Suspect == 1 {
			detail = "Another node cannot reach it. It has a few seconds to respond."
		}
		say(levelWarning,
			fmt.Sprintf("%s: %s.", plural(m.Suspect, "member may have failed", "members may have failed"),
				m.names(suspect)), detail)
	}
	if s.Node.Partitioned && !s.hasGivenUp && linked > 0 && s.partitions <= 1 && !s.Node.Paused && !slices.Contains(v.Details, noSentinel) {
		say(levelWarning, "The sentinel has expired.", noSentinel)
	}
	for _, a := range s.Unreachable[:min(len(s.Unreachable), 3)] {
		say(levelWarning, fmt.Sprintf("%s is alive, but this node cannot dial it at its advertised address, %s.", a.Node, a.Target),
			"Its port is blocked, or its address or certificate is wrong: "+a.Why+".")
	}
	if n := len(s.Unreachable) - 3; n > 0 {
		v.Details = append(v.Details, fmt.Sprintf("This node cannot dial %s, which state.json lists.", plural(n, "more member", "more members")))
	}
	if addr, several := m.sharedAddress(); several != "" {
		say(levelWarning, fmt.Sprintf("Several members advertise the same address, %s: %s.", addr, several),
			"At most one of them is reachable. Give each node's transport its own advertised address.")
	}
	failing := s.callProblems()
	for _, p := range failing[:min(len(failing), 3)] {
		say(levelWarning, p.headline, p.detail)
	}
	if n := len(failing) - 3; n > 0 {
		v.Details = append(v.Details, fmt.Sprintf("The section Problems lists %s.", plural(n, "more failing method", "more failing methods")))
	}
	if s.Node.ID == 0 {
		say(levelWarning, "This node has no ID yet.",
			"It receives entries, but cannot publish any until the application sets an ID.")
	}
	if s.Node.ClockOffset != 0 {
		off, direction := s.Node.ClockOffset, "behind"
		if off < 0 { // a negative offset means that the node has to correct a clock that is ahead
			off, direction = -off, "ahead of"
		}
		say(levelWarning, fmt.Sprintf("This machine's clock is %s %s most of its peers.",
			span(seconds(off).Round(100*time.Millisecond)), direction),
			"Check time synchronization (NTP). In the meantime, this node corrects the timestamps of its writes.")
	}
	if slow := s.Lagging(); len(slow) > 0 {
		// Keep the lag out of the headline. It changes every second, and screen readers would read out each change.
		say(levelWarning, fmt.Sprintf("%s %s.",
			plural(len(slow)+s.MoreLagging, "callback is lagging:", "callbacks are lagging. The slowest is"),
			short(60, slow[0].Name)),
			fmt.Sprintf("It is %s behind. If the lag grows steadily, the callback is stuck; otherwise it is slow. "+
				"A goroutine profile shows where it is blocked. The node and other callbacks are not affected.", ago(slow[0].Behind)))
	}
	if !s.Node.CaughtUp && linked > 0 && !s.Usage.Incomplete && s.Node.Withheld == 0 {
		say(levelWarning, "This node is still catching up with the cluster.",
			"In a rolling restart, wait for it to finish before restarting the next node.")
		if n := s.Node; n.LagWrites > 0 && !n.Stalled {
			v.Details = append(v.Details, fmt.Sprintf("Entries so far: %s. Writes still to arrive: at least %s.",
				count(n.Infos), count(n.LagWrites)))
		}
	} else if s.Node.NotReady != "" {
		say(levelWarning, "This node is not ready.",
			"Cause: "+s.Node.NotReady+". In a rolling restart, do not stop the next node yet.")
	}
	if s.pauses.Lost > 0 && !s.Node.Paused {
		say(levelWarning, paused, s.pauseSummary())
	}
	if s.Node.AllowPlaintext {
		detail := "It has no plaintext links. Once that is true of all nodes, remove AllowPlaintext to require encryption."
		if n := len(s.PlaintextLinks); n > 0 {
			detail = fmt.Sprintf("It has %s, which the section Links lists. Keep AllowPlaintext until none remains.",
				plural(n, "plaintext link", "plaintext links"))
		}
		say(levelWarning, "This node allows plaintext links, so anyone who can reach it can join.", detail)
	}
	switch {
	case v.Text != "":
	case linked == 0:
		say(levelOK, "This node is healthy and has no peers.",
			"Other nodes can join the cluster through its address.")
	default:
		say(levelOK, "The cluster is connected and this node is healthy.",
			fmt.Sprintf("%s, and this node has %s.", plural(m.Alive, "member is alive", "members are alive"),
				plural(linked, "link", "links")))
	}
	if names := m.list(func(o member) bool { return o.Draining && o.State == alive }); names != "" {
		v.Details = append(v.Details, "Draining: "+names+".")
	}
	if m.Barred > 0 {
		v.Details = append(v.Details, "Banned: "+m.names(barred)+".")
	}
	if problems := s.problemSummary(); problems != "" {
		v.Details = append(v.Details, "Problems since this node was created: "+problems+". See the tables at the bottom of the page for advice.")
	}
	// The retention may have recovered since the last eviction, so it does not raise the level of the verdict.
	if s.busyPrefix == "" && s.Stats.TombstonesEvicted > 0 {
		v.Details = append(v.Details, s.retentionSummary())
	}
	// Evicting withdrawals is routine on a busy service, so it does not raise the level either.
	if s.withdrawalRetention < fullWithdrawalRetention {
		v.Details = append(v.Details, fmt.Sprintf("This node remembers every withdrawn announcement of the last %s. "+
			"A node that is out of contact for longer can list users who have logged out. "+
			"To allow for longer outages, raise Limits.Tombstones.", ago(s.withdrawalRetention.Seconds())))
	}
	return v
}

// fullWithdrawalRetention is the value of Status.WithdrawalRetention unless evictions have shortened it.
const fullWithdrawalRetention = time.Hour

const noSentinel = "This node has links, but no longer receives updates from the node that publishes the sentinel."

// paused is the headline for a node whose event loop was late.
const paused = "This node was paused or is short of CPU."

// pauseSummary says how much time the node has lost, and what to do.
func (s *state) pauseSummary() string {
	return fmt.Sprintf("It has lost %s, most recently %s ago. Meanwhile, links may close and members may appear to fail. "+
		"Check for CPU limits, swapping, and a suspended process or machine.", span(s.pauses.Lost), ago(s.pauses.Ago.Seconds()))
}

// retentionSummary says for how long deletions hold.
func (s *state) retentionSummary() string {
	if s.retention == math.MaxInt64 {
		return "It has not yet evicted a tombstone that an absent node may need."
	}
	return fmt.Sprintf("This node remembers the deletions of the last %s that an absent node may need. "+
		"A node or a disk that has been absent for longer can bring deleted keys back.", ago(s.retention.Seconds()))
}

// lagSummary says for how long and by how much the node is behind. These figures stay out of the verdict's Text,
// because screen readers read out each change of it.
func (s *state) lagSummary() string {
	writes := "unknown"
	if s.Node.LagWrites > 0 {
		writes = "at least " + count(s.Node.LagWrites)
	}
	if s.Node.LagPeer != "" {
		writes += ", some of which are on " + s.Node.LagPeer
	}
	return fmt.Sprintf("It has been behind for %s. Missing writes: %s.", ago(s.Since(s.Node.LagSince)), writes)
}

// problemSummary describes the refused links and the counters that need attention. Their cause may be on another
// node. It omits the refusal reasons DuplicateNode and Barred, which are expected after a restart or a ban.
func (s *state) problemSummary() string {
	var all []string
	for _, r := range s.Refusals() {
		if r.Problem && r.Name != "DuplicateNode" && r.Name != "Barred" {
			all = append(all, fmt.Sprintf("links refused or closed as %s (%s)", r.Name, count(r.Refused+r.ByPeers)))
		}
	}
	for _, c := range s.Problems() {
		what, _, _ := strings.Cut(c.Meaning, ": ") // drop the advice after the colon
		all = append(all, fmt.Sprintf("%s (%s)", what, count(c.Value)))
	}
	return strings.Join(all, "; ")
}

// names returns the names of the members in the given state, separated by commas.
func (l memberList) names(state string) string {
	return l.list(func(m member) bool { return m.State == state })
}

// replacements returns advice for up to three failed members whose address now belongs to a live member. Such a
// member has probably restarted under a different name or ID.
func (l memberList) replacements() (all []string) {
	at := map[string]member{}
	for _, m := range l.all {
		if m.State == alive {
			at[m.Address] = m
		}
	}
	for _, m := range l.all {
		if now, ok := at[m.Address]; ok && m.State == failed && m.Address != "" && len(all) < 3 {
			all = append(all, fmt.Sprintf("%s now has the address of %s. If it is a replacement, "+
				"use Forget to remove %[2]s from the member list.", label(now.ID, now.Name), label(m.ID, m.Name)))
		}
	}
	return all
}

// sharedAddress returns an address that several live members advertise, and the names of those members. It returns
// empty strings if all addresses are distinct.
func (l memberList) sharedAddress() (addr, several string) {
	seen := map[string]bool{}
	for _, m := range l.all {
		if m.State != alive || m.Address == "" {
			continue
		}
		if seen[m.Address] {
			return m.Address, l.list(func(o member) bool { return o.State == alive && o.Address == m.Address })
		}
		seen[m.Address] = true
	}
	return "", ""
}

func (l memberList) list(has func(m member) bool) string {
	var names []string
	for _, m := range l.all {
		if has(m) {
			names = append(names, label(m.ID, m.Name))
		}
	}
	return firstNames(names)
}

// firstNames returns the first few names, separated by commas.
func firstNames(names []string) string {
	const most = 4
	if len(names) > most {
		return strings.Join(names[:most], ", ") + ", and others"
	}
	return strings.Join(names, ", ")
}

func label(id gossip.NodeID, name string) string {
	switch n := named(id, name); {
	case n.Name != "" && n.ID != 0:
		return fmt.Sprintf("%s (node %d)", name, id)
	case n.Name != "":
		return name
	case id != 0:
		return fmt.Sprintf("node %d", id)
	}
	return "unknown node"
}

type nodeName struct {
	ID   gossip.NodeID // 0 if the ID is unknown or was derived from Name
	Name string
}

// named returns the name and ID to display for a node. It omits an ID that was derived from the name, because such
// IDs are long and add no information.
func named(id gossip.NodeID, name string) nodeName {
	if name != "" && id == gossip.MakeNodeID(name) {
		id = 0
	}
	return nodeName{id, name}
}

func plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return count(n) + " " + many
}

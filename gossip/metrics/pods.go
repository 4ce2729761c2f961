package metrics

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// generated matches one character of the hash of a pod template, or of the random suffix of a pod's name.
const generated = `[bcdfghjklmnpqrstvwxz24-9]`

// These expressions match the names that Kubernetes gives to pods. The groups capture the name of the workload.
var (
	deploymentPod  = regexp.MustCompile(`^(.+)-` + generated + `{6,10}-` + generated + `{5}$`) // NAME-HASH-SUFFIX
	daemonSetPod   = regexp.MustCompile(`^(.+)-` + generated + `{5}$`)                         // NAME-SUFFIX
	statefulSetPod = regexp.MustCompile(`-[0-9]+$`)                                            // NAME-ORDINAL

	// Kubernetes cuts the part before the suffix to 58 characters, so a name of maxPodName characters may be missing some
	// or all of the hash, and even the end of the workload's name.
	truncatedPod = regexp.MustCompile(`^(.+?)(?:-` + generated + `{0,10}-?)?` + generated + `{5}$`)
)

const maxPodName = 63

// anyAddress is the workload of the members that are named after an IP address. No pod can have this name.
const anyAddress = "IP address"

// workloadOf returns what a member's name has in common with that of a replacement, or "" if the name does not look
// like one that changes when the member is replaced.
func workloadOf(name string) string {
	host, _, err := net.SplitHostPort(name)
	hasPort := err == nil
	if hasPort {
		name = host
	}
	if _, err := netip.ParseAddr(name); err == nil {
		return anyAddress
	}
	if hasPort {
		name, _, _ = strings.Cut(name, ".") // the node advertises the host name of its pod
	}
	if m := deploymentPod.FindStringSubmatch(name); m != nil {
		return m[1]
	}
	pattern := daemonSetPod
	if len(name) == maxPodName {
		pattern = truncatedPod
	}
	if m := pattern.FindStringSubmatch(name); m != nil && !statefulSetPod.MatchString(name) {
		return m[1]
	}
	return ""
}

// podOverlap is how long before a pod fails its replacement may have joined. A rollout starts the new pod first, and
// a node that has just started sees the live members slightly before it sees the failed ones.
const podOverlap = 2 * time.Minute

// replacements finds the failed members that will never return, because another member has replaced them under a new
// name. The zero value is ready to use, and safe for concurrent use.
type replacements struct {
	mu sync.Mutex // guards joined

	// joined has the Member.Since of each listed member as of the first scrape at which it had not failed. Later
	// values would make a member that restarts, or refutes a suspicion, look like a new one.
	joined map[gossip.NodeID]time.Time
}

// find returns the IDs of the failed members in list that have been replaced.
//
// Each member that has joined a workload replaces one that has failed, even if it has since left or failed itself. That
// requires having seen them all. For a member that no scrape saw before it failed, any newer member counts.
func (r *replacements) find(list []members.Member) map[gossip.NodeID]bool {
	joined := r.update(list)
	failed := slices.DeleteFunc(slices.Clone(list), func(m members.Member) bool { return m.State != members.StateFailed })
	if len(failed) == 0 {
		return nil
	}
	workloads := make(map[string][]gossip.NodeID) // the members of each workload, in the order in which they joined
	for _, m := range list {
		if _, ok := joined[m.NodeID]; ok {
			name := workloadOf(m.Name)
			workloads[name] = append(workloads[name], m.NodeID)
		}
	}
	delete(workloads, "")
	for _, ids := range workloads {
		slices.SortStableFunc(ids, func(a, b gossip.NodeID) int { return joined[a].Compare(joined[b]) })
	}
	slices.SortStableFunc(failed, func(a, b members.Member) int { return a.Since.Compare(b.Since) })
	replaced, used := make(map[gossip.NodeID]bool), make(map[gossip.NodeID]bool)
	for _, m := range failed {
		at, wasSeen := joined[m.NodeID]
		for _, id := range workloads[workloadOf(m.Name)] {
			if !joined[id].After(m.Since.Add(-podOverlap)) || wasSeen && (used[id] || !joined[id].After(at)) {
				continue
			}
			replaced[m.NodeID], used[id] = true, used[id] || wasSeen
			break
		}
	}
	return replaced
}

// update records the members of list that are new, forgets those that are no longer listed, and returns the resulting
// map, which the caller must not modify.
func (r *replacements) update(list []members.Member) map[gossip.NodeID]time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	joined := make(map[gossip.NodeID]time.Time, len(list))
	for _, m := range list {
		if at, ok := r.joined[m.NodeID]; ok {
			joined[m.NodeID] = at
		} else if m.State != members.StateFailed {
			joined[m.NodeID] = m.Since
		}
	}
	r.joined = joined
	return joined
}

package metrics

import (
	"regexp"
	"time"

	"github.com/grapevine-go/grapevine/gossip/members"
)

// podName matches the names that Kubernetes gives the pods of a Deployment: the name of the Deployment, the hash of
// the pod template and a random suffix. The last two use an alphabet without vowels.
var podName = regexp.MustCompile(`^(.+)-[bcdfghjklmnpqrstvwxz24-9]{6,10}-[bcdfghjklmnpqrstvwxz24-9]{5}$`)

// podOverlap is how long before a pod fails its replacement may have joined. A rollout starts the new pod first, and
// a node that has just started sees the live members slightly before it sees the failed ones.
const podOverlap = 2 * time.Minute

// deployments maps the name of each Deployment to the latest time at which one of its pods changed to a state other
// than failed. Pods that have left count too, because a scale-down removes the newest pod first.
type deployments map[string]time.Time

// newestPods returns the deployments that the given members belong to.
func newestPods(list []members.Member) deployments {
	d := make(deployments)
	for _, m := range list {
		if m.State == members.StateFailed {
			continue
		}
		if match := podName.FindStringSubmatch(m.Name); match != nil && m.Since.After(d[match[1]]) {
			d[match[1]] = m.Since
		}
	}
	return d
}

// replaced reports whether the failed member m was the pod of a Deployment that has started another pod since. Such a
// member never returns, because its replacement has a new name.
func (d deployments) replaced(m members.Member) bool {
	match := podName.FindStringSubmatch(m.Name)
	return match != nil && d[match[1]].After(m.Since.Add(-podOverlap))
}

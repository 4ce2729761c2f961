package cli

import (
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// This file decides what it means that a node does not have a key, and explains it to the user.

// whyNotSafe returns the reason why the node with the status s may not have received the cluster's data, or "" if it
// has. A daemon that is too old for the safe check can only report whether it is ready.
func whyNotSafe(s api.Status) string {
	switch {
	case s.Safe != nil && !*s.Safe:
		return "this node is not safe: " + s.SafeReason
	case !s.Ready:
		return "this node is not ready: " + s.Reason
	}
	return ""
}

// isLeaving reports whether the node fails the safe check because it is stopping, which takes no data from it.
func isLeaving(s api.Status) bool {
	return s.SafeReason == api.ReasonLeaving || s.SafeReason == api.ReasonDraining
}

// whyLimited returns the limit because of which the node is missing keys, or "" if there is none.
func whyLimited(s api.Status) string {
	switch {
	case s.Withheld > 0:
		return describeWithheld(s.Withheld)
	case isIncomplete(s), s.SafeReason == api.ReasonNoRoom:
		return noRoom
	}
	return ""
}

// whyIncomplete returns the reason why other nodes may have keys that the node lacks, or "" if there is none.
func whyIncomplete(s api.Status) string {
	if why := whyLimited(s); why != "" || s.Ready && isLeaving(s) {
		return why
	}
	return whyNotSafe(s)
}

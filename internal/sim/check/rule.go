package check

import (
	"fmt"
	"time"
)

// Rule is a guarantee of the protocol.
type Rule uint8

// The rules that a [Checker] verifies.
const (
	Merge    Rule = iota + 1 // every entry at a node matches a write that actually happened
	Coverage                 // a node has every write that it claims to have (see [sim.Origin.Covered])
	Order                    // a node never replaces an entry with an older write
	Lifetime                 // an entry expires when its TTL has elapsed, provided that clocks do not drift
	Equal                    // nodes that can reach each other converge once no frames are in flight
	Copies                   // once its broadcast tree has formed, an update reaches each node once from each parent
	Trees                    // broadcast trees have no cycles once no frames are in flight
	Bounds                   // the number of links is limited, and a link queues each [sim.Origin] at most once
	// Incarnations requires that a node never reuses a sequence number between two restarts, and that a restarted
	// node has a higher incarnation number than before.
	Incarnations
	Survival // no write is lost that ideal flooding would have preserved; see [Flood]
	// Together requires that nodes that can reach each other eventually form one cluster, regardless of what their
	// resolvers initially returned.
	Together
	Current  // a node receives its peers' entries within [Lag], even under continuous writes
	Restored // from its first step on, a node has each entry it persisted, or a newer one
)

var rules = [...]string{
	Merge: "merge", Coverage: "coverage", Order: "order", Lifetime: "lifetime", Equal: "equal", Copies: "copies", Trees: "trees",
	Bounds: "bounds", Incarnations: "incarnations", Survival: "survival", Together: "together",
	Current: "current", Restored: "restored",
}

// String returns the name of r, in lower case.
func (r Rule) String() string {
	if r > 0 && int(r) < len(rules) {
		return rules[r]
	}
	return fmt.Sprintf("Rule(%d)", uint8(r))
}

// Violation is the error reported when the protocol breaks a [Rule].
type Violation struct {
	Rule Rule          // the broken rule
	Seed uint64        // seed of the Swarm
	At   time.Duration // virtual time at which the violation was detected
	Text string        // description of the violation
}

// Error formats the violation, including its seed and time.
func (v *Violation) Error() string {
	return fmt.Sprintf("check: seed %d, at %v: %v: %s", v.Seed, v.At, v.Rule, v.Text)
}

package modeltest

import (
	"slices"

	"github.com/grapevine-go/grapevine/gossip/events"
)

// An excuse is a known fault of the product, which the oracle tolerates in the situation that its text describes.
// TestDeploys reports how often each was used. Whoever fixes a fault removes its excuse.
type excuse string

// KNOWN FAULTS. This is the complete list.
const (
	waitsForOldEvents excuse = "a new subscriber waits for overwritten events, and more are overwritten meanwhile"
)

func (f *fleet) excuse(e excuse) bool {
	f.excused[e]++
	return true
}

func (f *fleet) excuseGap(p *pod, gap *events.Gap) bool {
	return gap.Reason == events.Missed && f.plan.fewEvents && slices.Contains(p.waitedFor, gap.Sender) &&
		f.excuse(waitsForOldEvents)
}

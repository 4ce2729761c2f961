// Package nodeview finds the member list that a grapevine.Node keeps, given only its *gossip.Gossip. The status page
// and the metrics use that list, so that a program need not run a second one.
//
// Package gossip/metrics is a separate module, and its releases must build against later releases of this one. [Of] is
// therefore as permanent as a public function.
package nodeview

import (
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// Set records v as the running View of g. Only the first call for each node has an effect.
func Set(g *gossip.Gossip, v *members.View) {
	hook.Attach(hook.Of(g), func(*hook.Callbacks) *members.View { return v })
}

// Of returns the View that was passed to Set, or nil if g is nil or does not belong to a grapevine.Node.
func Of(g *gossip.Gossip) *members.View {
	if g == nil {
		return nil
	}
	v, _ := hook.Attached[*members.View](hook.Of(g))
	return v
}

package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/seeds"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file explains why a node whose seed is "*" is not ready.

const (
	// refusalShown is how long a refusal explains why a group of nodes waits. Each of them dials the seed again within that time.
	refusalShown = 20 * time.Minute

	// maxWaitingShown is the number of other waiting nodes that an error names.
	maxWaitingShown = 20
)

// whyNoneOnBroker returns the error of whyNotReady if the node is waiting for the seed "*", and otherwise nil. It advises a
// bootstrap only if nothing but silence is in the way.
func (g *Gossip) whyNoneOnBroker(s *snapshot) error {
	isAny := func(a wire.Addr) bool { return a.Address == plugin.AnyNode }
	if s.obstacle != noLink && s.obstacle != missingSeeds || !slices.ContainsFunc(s.missingSeeds, isAny) {
		return nil
	}
	if refusal := firstRefusal(s.attempts); refusal != nil {
		return refusal
	}

	dial := slices.IndexFunc(s.attempts, func(a Attempt) bool { return isAnyNode(a.Addr) })
	switch {
	case s.isBootstrapped && s.refusal == nil:
		return errors.New("it has been bootstrapped, and is looking for other nodes for a few more seconds")
	case dial >= 0 && errors.Is(s.attempts[dial].Err, errNoResponseYet):
		return errors.New("no seed has answered yet: it is looking for other nodes on the broker")
	case dial >= 0:
		return fmt.Errorf("no seed has answered (%s)", summarize(s.attempts, Attempt.String))
	case len(s.missingSeeds) > 1:
		return nil // named seeds are missing too
	case s.obstacle == noLink && s.isAlone:
		return seeds.ErrNobody
	case s.obstacle == noLink:
		return nil
	case s.refusal != nil && g.now().Mono-s.refusedAt < int64(refusalShown): // nodes that share a wrong key find each other
		return fmt.Errorf("no ready node has answered through the broker, and %w; bootstrap only if that node is the misconfigured one", s.refusal)
	}
	return seeds.Waivable(fmt.Errorf("no ready node has answered through the broker, only others that are waiting too (%s); %s",
		g.otherMembers(), seeds.FirstNodeAdvice))
}

// otherMembers lists the other live members, so that an operator can see whether all nodes with a disk have arrived.
func (g *Gossip) otherMembers() string {
	var names []string
	for key := range g.Infos(KeyNodeIDPrefix + separator) {
		if id, ok := descriptorNode(key); ok && id != g.GetNodeID() && g.liveness.IsAlive(uint64(id)) {
			names = append(names, cmp.Or(g.NodeName(id), fmt.Sprint("node ", id)))
		}
	}
	slices.Sort(names)
	if more := len(names) - maxWaitingShown; more > 0 {
		names = append(names[:maxWaitingShown], fmt.Sprint("and ", more, " more"))
	}
	return strings.Join(names, ", ")
}

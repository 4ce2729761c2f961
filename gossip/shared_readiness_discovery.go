package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/node/seeds"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file explains why a node whose seed is "*" is not ready, and names the members that a waiting node knows of.

const (
	// refusalShown is how long a refusal explains why a group of nodes waits. Each of them dials the seed again within that time.
	refusalShown = 20 * time.Minute

	// maxMembersShown is the number of waiting or missing members that an error names.
	maxMembersShown = 20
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
	case dial >= 0 && timedOut(s.attempts[dial].Err) && g.outageError() == nil: // a dial-only node never finds that it is alone
		return seeds.Waivable(fmt.Errorf("no seed has answered (%s); start a node that accepts links, and %s",
			summarize(s.attempts, Attempt.String), seeds.FirstNodeAdvice))
	case dial >= 0:
		return fmt.Errorf("no seed has answered (%s)", summarize(s.attempts, Attempt.String))
	case len(s.missingSeeds) > 1:
		return nil // named seeds are missing too
	case s.obstacle == noLink && s.isAlone:
		return g.unlessStoreIsShared(s, seeds.ErrNobody)
	case s.obstacle == noLink:
		return nil
	case s.refusal != nil && g.now().Mono-s.refusedAt < int64(refusalShown): // nodes that share a wrong key find each other
		return fmt.Errorf("no ready node has answered through the broker, and %w; bootstrap only if that node is the misconfigured one", s.refusal)
	}
	return g.unlessStoreIsShared(s, seeds.Waivable(fmt.Errorf("no ready node has answered through the broker, only others that are waiting too (%s); %s",
		g.otherMembers(), seeds.FirstNodeAdvice)))
}

// unlessStoreIsShared returns err, which advises a bootstrap because the broker is silent. With a shared store, that wait ends on its own,
// provided that the transport has resolved the seed, and that the node misses no entries that it has dropped.
func (g *Gossip) unlessStoreIsShared(s *snapshot, err error) error {
	if g.cfg.SharedStore && s.searches && !s.lacksRoom {
		return errors.New("no ready node has answered through the broker, so it will start from the shared store in a few seconds")
	}
	return err
}

// otherMembers lists the other live members, so that an operator can see whether all nodes with a disk have arrived.
func (g *Gossip) otherMembers() string {
	var names []string
	for key := range g.Infos(KeyNodeIDPrefix + separator) {
		if id, ok := descriptorNode(key); ok && id != g.GetNodeID() && g.liveness.IsAlive(uint64(id)) {
			names = append(names, cmp.Or(g.NodeName(id), fmt.Sprint("node ", id)))
		}
	}
	return listMembers(names)
}

// missingMembers lists the members of the previous run that are not alive now.
func (g *Gossip) missingMembers(s *snapshot) string {
	var names []string
	for _, d := range s.formerMembers {
		if id := d.GetNodeId(); !g.liveness.IsAlive(id) {
			names = append(names, cmp.Or(remote.SanitizeName(d.GetName()), fmt.Sprint("node ", id)))
		}
	}
	return listMembers(names)
}

// listMembers sorts the names of members in place, and joins up to maxMembersShown of them.
func listMembers(names []string) string {
	slices.Sort(names)
	if more := len(names) - maxMembersShown; more > 0 {
		names = append(names[:maxMembersShown], fmt.Sprint("and ", more, " more"))
	}
	return strings.Join(names, ", ")
}

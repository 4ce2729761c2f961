package gossip

import (
	"fmt"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/seeds"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/printable"
	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file says what to change while a node waits for its seeds. A bootstrap ends every such wait, but it leaves a wrong seed
// in place, and a program that bootstraps at every start can lose its data. It therefore comes after all other remedies.

const (
	seedAdvice = "correct any seed that is wrong, and start any seed that is down"

	// A node cannot tell that it runs in Kubernetes, or what a name stands for. A Service with the default settings lists no
	// pod until one is ready, and an ordinary Service hides the pods behind one address.
	serviceAdvice = "a seed must accept links before it is ready, so in Kubernetes, " +
		"name a headless Service (clusterIP: None) that sets publishNotReadyAddresses: true"

	bootstrapAdvice = "only if the seeds are correct but cannot all run, " +
		"and the cluster is new or can do without their data, bootstrap one of its nodes"
)

// adviseOnSeeds returns an error with the given text, followed by the remedies for seeds that lead to no ready node.
func adviseOnSeeds(s *snapshot, format string, args ...any) error {
	parts := []string{fmt.Sprintf(format, args...), seedAdvice}
	if mayAwaitService(s) {
		parts = append(parts, serviceAdvice)
	}
	return seeds.Waivable(fmt.Errorf("%s; %s", strings.Join(parts, "; "), bootstrapAdvice))
}

// mayAwaitService reports false if the node waits only for seeds on its own machine, or for the seeds of other members.
func mayAwaitService(s *snapshot) bool {
	isRemote := func(a wire.Addr) bool {
		return a.Network == simhook.Network || !endpoint.IsLocalOnly(a.Network, a.Address)
	}
	return s.obstacle != othersSeeds && (len(s.missingSeeds) == 0 || slices.ContainsFunc(s.missingSeeds, isRemote))
}

// adviseOnAddresses says how a running node comes to count as a seed, and lists the addresses that would count.
func (g *Gossip) adviseOnAddresses() string {
	var all []string
	for key := range g.Infos(KeyNodeIDPrefix + separator) {
		if id, ok := descriptorNode(key); ok && (id == g.GetNodeID() || g.liveness.IsAlive(uint64(id))) {
			if addr := g.advertisedAddr(id); !addr.IsZero() {
				all = append(all, g.networkPrefix(addr.Network())+nodelog.Shown(addr))
			}
		}
	}
	slices.Sort(all)
	return fmt.Sprintf("a running node counts only under its advertised address (%s), and only if it has an ID, "+
		"so list those addresses as the seeds, or set Config.Advertise of each node to its seed",
		summarize(all, func(text string) string { return text }))
}

// summarizeSeeds lists the addresses of seeds.
func (g *Gossip) summarizeSeeds(all []wire.Addr) string {
	return summarizeFirst(maxSeedsNamed, all, func(a wire.Addr) string { return g.networkPrefix(a.Network) + redact.URL(a.Address) })
}

// networkPrefix returns what precedes an address of the given network in an error. It is empty unless the network itself may be
// the mistake. A seed in the network "tcp" stands for an address in any network; see wire.Addr.AsSeed.
func (g *Gossip) networkPrefix(network string) string {
	if network == g.addr.Network() || network == "tcp" {
		return ""
	}
	return printable.String(network) + ":"
}

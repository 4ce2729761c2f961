package memnet

// This file finds the faults that name only nodes that never existed, which fail a test. Its functions need Network.mu.

import (
	"fmt"
	"runtime"
	"slices"

	"github.com/grapevine-go/grapevine/internal/sim/nethook"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
	"github.com/grapevine-go/grapevine/transport"
)

// A ghost is a fault of which no address referred to a node when it was injected. Such a node may still start.
type ghost struct {
	roles []role
	addrs []transport.Addr
	stack callStack

	// goroutine is the ID of the goroutine that injected the fault, if no test had started a node on the network by then.
	goroutine string
}

// A callStack identifies a call together with its callers. The calls of a loop have the same one. Two calls of a helper
// from different lines do not.
type callStack [16]uintptr

// noteFault records a fault whose addresses have been passed in the given roles.
func (n *Network) noteFault(addrs []transport.Addr, roles ...role) {
	var stack callStack
	runtime.Callers(2, stack[:])
	if slices.ContainsFunc(addrs, n.isKnown) {
		n.hits[stack] = true
		return
	}
	g := ghost{roles: roles, addrs: addrs, stack: stack}
	if nethook.Of(n).Tests.Load() == 0 {
		g.goroutine = goroutines.ID()
	}
	n.ghosts = append(n.ghosts, g)
}

// ghostFault describes the first fault that names only nodes that never existed, for the test on the given goroutine. It
// returns "" if no fault does.
//
// A fixture may describe more nodes than one test starts. So a fault is excused if its loop has also named a real node, or if all
// real nodes have been passed in its place too.
func (n *Network) ghostFault(test string) string {
	ghosts := slices.DeleteFunc(n.ghosts, func(g ghost) bool {
		isReal := slices.ContainsFunc(g.addrs, n.isKnown)
		if isReal {
			n.hits[g.stack] = true
		}
		return isReal
	})
	used, coversAll := n.usedEndpoints(), make(map[role]bool)
	isExcused := func(r role) bool {
		coversAll[r] = coversAll[r] || len(n.unmentioned(r, used)) == 0
		return coversAll[r]
	}
	for _, g := range ghosts {
		// If an enclosing test has injected the fault, another of its subtests may yet start the node.
		isInherited := g.goroutine != "" && g.goroutine != test
		if !isInherited && !n.hits[g.stack] && !slices.ContainsFunc(g.roles, isExcused) {
			return fmt.Sprintf("Network.%s had no effect: it was called for %q, but no node has had such an address or Name; use one of %s",
				g.roles[0].method, g.addrs, abridge(n.unmentioned(g.roles[0], used)))
		}
	}
	return ""
}

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/grapevine-go/grapevine/transport"
)

// A gate is a Transport that dials only the node's seeds, so that a scenario decides which nodes are linked, and which end of
// each link is the dialer.
type gate struct {
	transport.Transport
	seeds []string

	mu     sync.Mutex // guards the fields below
	isCut  bool
	dialed []transport.Link
}

// Unwrap lets the node find the optional interfaces of the wrapped Transport.
func (g *gate) Unwrap() transport.Transport { return g.Transport }

// Dial fails unless the address is a seed and the gate is not cut.
func (g *gate) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	if !slices.Contains(g.seeds, to.String()) {
		return nil, fmt.Errorf("dial %v: not a seed", to)
	}
	l, err := g.Transport.Dial(ctx, to)
	if err != nil {
		return nil, err
	}
	if !g.add(l) {
		return nil, errors.Join(fmt.Errorf("dial %v: the network is cut", to), l.Close())
	}
	return l, nil
}

// add records a new link, and reports whether the node may use it.
func (g *gate) add(l transport.Link) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.isCut {
		g.dialed = append(g.dialed, l)
	}
	return !g.isCut
}

// cut closes the links that the node has dialed, and makes its dials fail until heal is called.
func (g *gate) cut() {
	g.mu.Lock()
	links := g.dialed
	g.dialed = nil
	g.isCut = true
	g.mu.Unlock()

	for _, l := range links {
		_ = l.Close() // the node may have closed the link already
	}
}

func (g *gate) heal() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isCut = false
}

package simhost

// This file supports nodes that have a transport of the application instead of that of their host.

import (
	"context"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// AttachTransport implements simhook.Machine.
func (c Clock) AttachTransport(addr transport.Addr, onExit func()) { c.r.attachTransport(addr, onExit) }

// AttachTransport implements simhook.Machine.
func (t Transport) AttachTransport(addr transport.Addr, onExit func()) {
	t.r.attachTransport(addr, onExit)
}

func (r *Run) attachTransport(addr transport.Addr, onExit func()) {
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	r.onExit = append(r.onExit, onExit)
	if r.dead {
		r.announceExit()
		return
	}
	if r.host.advertised == nil {
		r.host.advertised = make(map[string]transport.Addr)
	}
	r.host.advertised[addr.Network()] = addr
}

// announceExit calls the functions that were passed to AttachTransport. The caller must hold World.mu.
func (r *Run) announceExit() {
	if !r.killed {
		for _, f := range r.onExit {
			go r.withLabels(f)
		}
	}
	r.onExit = nil
}

// A hostResolver lists the seed hosts.
type hostResolver struct {
	r       *Run
	network string // see ForNetwork; "" lists the hosts' own addresses
}

var _ simhook.HostResolver = hostResolver{}

func (h hostResolver) Resolve(ctx context.Context) ([]transport.Addr, error) {
	return h.r.resolve(ctx, h.network)
}

// ForNetwork implements simhook.HostResolver.
func (h hostResolver) ForNetwork(network simhook.NetworkName) resolver.Resolver {
	return hostResolver{h.r, string(network)}
}

// seedAddr returns the address that a node of h has last advertised in the given network. Until there is one, it returns the host's
// own address. Omitting the host instead would let a node become ready without a seed that is merely slow to start. The caller must
// hold World.mu.
func (h *Host) seedAddr(network string) transport.Addr {
	if addr, ok := h.advertised[network]; ok && network != "" {
		return addr
	}
	return Addr(h.id)
}

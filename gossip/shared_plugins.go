package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/localstore"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/transport"
)

// pluginTraits holds what the plugins say about themselves. These properties never change, so New asks for each only once.
type pluginTraits struct {
	addr            transport.Addr // the Transport's advertised address
	maxFrame        int            // see transport.MaxFrame
	allowsPlaintext bool           // see transport.PlaintextAllower
	isClockManual   bool           // see clock.Manual
	isStoreLocal    bool           // see package localstore

	nameRecorders []simhook.NameRecorder // the layers of the Transport that belong to a test's network
	machine       simhook.Machine        // the simulated process that the Clock or the Transport belongs to, or nil

	// hasOwnTransport is set if the node has a machine, but the application has supplied the Transport.
	hasOwnTransport bool
}

// traitsOf asks the plugins of c, which may be nil, for their traits. It returns an error if one of them panics.
func traitsOf(c *Config) (t pluginTraits, err error) {
	ask := func(method string, f func()) {
		if err == nil {
			err = callout.Call(method, func() error { f(); return nil })
		}
	}
	t.isStoreLocal = localstore.Is(c.Store)
	ask("Clock.Unwrap", func() { _, t.isClockManual = plugin.As[clock.Manual](c.Clock) })
	if c.Transport == nil {
		return t, err
	}
	var limiter transport.FrameLimiter
	var allower transport.PlaintextAllower
	ask("Transport.Addr", func() { t.addr = c.Transport.Addr() })
	ask("Transport.Unwrap", func() {
		limiter, _ = plugin.As[transport.FrameLimiter](c.Transport)
		allower, _ = plugin.As[transport.PlaintextAllower](c.Transport)
		t.machine = simhook.MachineOf(c.Clock, c.Transport)
		t.hasOwnTransport = t.machine != nil && !simhook.IsMachineTransport(c.Transport)
		for layer := range plugin.Layers(c.Transport) {
			if r, ok := layer.(simhook.NameRecorder); ok {
				t.nameRecorders = append(t.nameRecorders, r)
			}
		}
	})
	if limiter != nil {
		ask("Transport.MaxFrame", func() { t.maxFrame = limiter.MaxFrame() })
	}
	if allower != nil {
		ask("Transport.AllowsPlaintext", func() { t.allowsPlaintext = allower.AllowsPlaintext() })
	}
	return t, err
}

// attachToMachine adapts the plugins of c to the simulated process that the node belongs to, if there is one. It modifies the
// elements of c.Resolvers.
func (t *pluginTraits) attachToMachine(c *Config) {
	if t.machine != nil && c.Store != nil {
		c.Store = t.machine.AttachStore(c.Store)
	}
	for i, r := range c.Resolvers {
		if hosts, ok := r.(simhook.HostResolver); ok && t.hasOwnTransport {
			c.Resolvers[i] = hosts.ForNetwork(simhook.NetworkName(t.addr.Network()))
		}
	}
}

// errProcessExited stops a node whose simulated process has exited. It wraps the error that would stop a node on the machine's transport.
var errProcessExited = fmt.Errorf("gossip: the simulated process has exited: %w", transport.ErrClosed)

// askTimeout is how long the event loop waits for a method of a plugin that must not block, in real time.
const askTimeout = time.Second

// askPlugin calls f, which calls the named method of a plugin to configure it or to learn about it, and waits for that. A mistake
// there is returned as an error, and can neither end nor block the event loop.
func (v *env) askPlugin(method string, f func()) error {
	call := func() error { f(); return nil }
	if v.sched != nil { // the simulator must know all goroutines, and reports a stuck one itself
		return callout.Call(method, call)
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), askTimeout, errors.New("it must not block"))
	defer cancel()
	return callout.Await(ctx, method, call, nil)
}

// transportMistake returns the event for a Transport or a link that has broken its contract.
func transportMistake(err error) nodelog.Event {
	rule, _, _ := strings.Cut(err.Error(), ":") // so that the rate limit does not hide one mistake behind another
	return nodelog.Event{Level: slog.LevelError, Text: "transport violated its contract", Err: err, Variant: rule}
}

// reportTransport implements remote.Transport.Report.
func (v *env) reportTransport(peer transport.Addr, mistake error) {
	e := transportMistake(mistake)
	e.Peer.Addr = peer
	v.report(e)
}

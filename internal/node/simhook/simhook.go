// Package simhook defines optional interfaces through which a simulated clock makes a node deterministic. Such a
// clock decides, in place of the Go scheduler, when the node's goroutines start, in which order the application's
// calls reach the node, and how inputs are batched. It can also trace the inputs and outputs of the node's core,
// and record the node's calls and events.
package simhook

import (
	"context"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// Scheduler is an optional interface of a clock.Clock. A node with such a clock starts all its goroutines with the
// Go method.
//
// The methods are safe for concurrent use. Go and Post never call f synchronously, so the caller may hold a lock
// that f acquires.
type Scheduler interface {
	// Go runs f on a new goroutine at some later time. name and n identify the goroutine: it is the n-th that the
	// node starts with this name.
	Go(name string, n uint64, f func())

	// Post schedules f, which passes a command to the node. Post does not wait for f, and f must not block.
	//
	// Commands take effect in call order, whichever goroutines post them. The arguments what, key and value
	// describe the command. They let the Scheduler put concurrent commands in a fixed order where the callers
	// cannot tell the difference: "sync", "catch up" and "gossip" may be delayed, and two "register" commands may
	// be swapped. A ticket may follow what.
	Post(what, key, value string, f func())

	// Gate blocks until the Scheduler lets the caller proceed. A blocking method of the node calls Gate just before
	// returning, so that callers resume in a deterministic order. The argument is the name of that method,
	// followed by a ticket if several goroutines may be waiting in the same method.
	Gate(what string)

	// Ticket returns a suffix for the argument of Gate. Callers of Gate whose names are otherwise equal proceed in the order
	// in which their tickets were taken. Take one before blocking, or when creating the object that goroutines wait for.
	Ticket() string
}

// Batcher is an optional interface of a Scheduler that decides how the inputs of
// the core are batched. The batches that the event loop takes from its inbox
// depend on goroutine timing, so a reproducible simulation cannot use them.
type Batcher interface {
	// More is called before each step of the core, and returns core.Input.More
	// for that step. After it has returned true, the Batcher may call flush to
	// ask for another step, which ends the batch. flush must not block.
	More(flush func()) bool
}

// Killer is an optional interface of a clock.Clock whose simulator can crash a node's process. It may then kill the node's
// goroutines without running their deferred functions.
type Killer interface {
	// OnKill arranges for f to be called after the goroutines were killed. It reports false if they never will be.
	OnKill(f func()) bool

	// HasExited reports whether the process has crashed or halted.
	HasExited() bool
}

// Registry is an optional interface of a clock.Clock whose simulator keeps track of which hosts run nodes. Like a
// [Recorder], it takes no lock under the seeded runtime overlay, unless an earlier cluster has no node.
type Registry interface {
	// AddNode is called when a node has been created.
	AddNode(check StartCheck, traits NodeTraits)

	// BeforeRun is called when a node begins to run, and may block until other goroutines have. The node's first timers would otherwise
	// race with those that the caller of Gossip.Start sets next.
	BeforeRun()

	// FirstNodeHost returns the index of the first host of the first cluster that runs nodes. The caller's cluster counts as one.
	FirstNodeHost() int
}

// A Machine is a clock.Clock or a transport.Transport that belongs to a simulated process, or to a test's network. Its crashes and faults must also reach a
// store that the application has supplied.
type Machine interface {
	// AttachStore returns the store that a node of the process uses in place of s, which is not nil. It does not call s.
	AttachStore(s Store) storage.Store

	// AttachTransport is called when a node begins to run on a transport that is not the Machine's, and that therefore survives
	// a crash. The node advertises addr. Once the process has exited, the Machine calls onExit on a new goroutine, unless it has
	// killed the node's goroutines.
	AttachTransport(addr transport.Addr, onExit func())

	// NoteStart is called when a node of the process begins to run. It takes no lock.
	NoteStart()

	// NoteStop is called when that node has ended its handover. It takes no lock. Before it returns, it may call hasLastCopies, which reports
	// whether the node has writes that no other node has confirmed. Even if they are persisted, they are lost unless the machine returns.
	NoteStop(hasLastCopies func() bool)
}

// MachineOf returns the Machine that c or else t belongs to, or nil. Either may be nil. It calls their Unwrap methods.
func MachineOf(c clock.Clock, t transport.Transport) Machine {
	m, ok := plugin.As[Machine](c)
	if !ok {
		m, _ = plugin.As[Machine](t)
	}
	return m
}

// IsMachineTransport reports whether t is or wraps a transport that a Machine provides. It calls the Unwrap methods of t.
func IsMachineTransport(t transport.Transport) bool {
	for layer := range plugin.Layers(t) {
		_, isMachine := layer.(Machine)
		if _, isLabel := layer.(machineTransport); isMachine && !isLabel {
			return true
		}
	}
	return false
}

// HostResolver is an optional interface of a resolver.Resolver that lists simulated hosts by the addresses of their own transports.
type HostResolver interface {
	// ForNetwork returns the resolver that a node with another transport uses instead. It lists the addresses that the nodes
	// on those hosts advertise in the given network.
	ForNetwork(network NetworkName) resolver.Resolver
}

// A NetworkName is the network of a transport.Addr. It has its own type so that only this module can implement [HostResolver].
type NetworkName string

// WithMachine returns a wrapper of t that belongs to m.
func WithMachine(t transport.Transport, m Machine) transport.Transport { return machineTransport{t, m} }

type machineTransport struct {
	transport.Transport
	Machine
}

func (t machineTransport) Unwrap() transport.Transport { return t.Transport }

// Store is a storage.Store. It has its own type so that only this module can implement [Machine].
type Store interface{ storage.Store }

// NodeTraits are the settings of a node that decide which other nodes it waits for, and which wait for it.
type NodeTraits struct {
	IsDialOnly        bool
	WaitsForReadiness bool // Config.DrainUntilReady, which grapevine.Config.WaitReady sets
}

// Network is the network name in the addresses of a test's in-memory network.
const Network = "mem"

// NameRecorder is an optional interface of a transport.Transport that belongs to a test's network, whose faults can then
// find a node by its name, however the node was started.
type NameRecorder interface {
	// RecordName is called when a node that uses the transport has been created. The name may be empty.
	RecordName(name NodeName)
}

// A NodeName is the Name of a gossip.Config. It has its own type so that only this module can implement [NameRecorder].
type NodeName string

// A StartCheck returns the error of a node's CheckReady method, or nil once the node has been ready or has stopped. It also
// reports whether the application waits for the node to become ready.
type StartCheck func() (isAwaited bool, why error)

type nodeKey struct{}

// WithNode marks the context that a node passes to its plugins, so that a simulated resolver can recognize the node's lookups.
func WithNode(ctx context.Context) context.Context { return context.WithValue(ctx, nodeKey{}, true) }

// IsNode reports whether ctx derives from a result of [WithNode].
func IsNode(ctx context.Context) bool { return ctx.Value(nodeKey{}) != nil }

// Of returns clock as a Scheduler, or nil if it does not implement the interface.
func Of(clock any) Scheduler {
	s, _ := clock.(Scheduler)
	return s
}

type dialKey struct{}

// WithDial returns a context for the dial with the number n, which must be positive and unique within the node. A
// simulated transport uses the numbers to order concurrent dials to one address.
func WithDial(ctx context.Context, n uint64) context.Context {
	return context.WithValue(ctx, dialKey{}, n)
}

// Dial returns the number that was passed to [WithDial], or 0.
func Dial(ctx context.Context) uint64 {
	n, _ := ctx.Value(dialKey{}).(uint64)
	return n
}

// Times is an optional interface of a clock.Clock whose wall time can jump independently of its monotonic time.
// Clock.Now cannot report such a jump, because only package time can create a time.Time whose two readings
// disagree.
type Times interface {
	// Times returns the monotonic time, in nanoseconds since an arbitrary instant, and the wall time, in
	// nanoseconds since the Unix epoch.
	Times() (mono, wall int64)
}

// Tracer is an optional interface of a clock.Clock that observes the inputs and outputs of a node's core.
type Tracer interface {
	// Begin is called before the node starts, with the configuration of its core.
	Begin(cfg core.Config)

	// Step is called by the node's event loop after each step of the core. It must not retain its arguments.
	Step(now core.Now, in *core.Input, out *core.Outputs)
}

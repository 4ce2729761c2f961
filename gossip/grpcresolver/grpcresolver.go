// Package grpcresolver lets a gRPC client find its backends through gossip.
//
// Each backend publishes its address in a key family, normally with [gossip.KeyOptions.Ephemeral], and the client
// passes the result of [New] to grpc.WithResolvers. This is a name resolver for gRPC; the resolvers with which a node
// finds its peers are in package resolver.
//
// # Which backends are listed
//
// A backend is removed immediately when its entry is deleted or its node leaves. A backend counts as lost when its
// entry expires or its node fails or restarts. It counts as draining while its node is draining; see
// [gossip.Gossip.SetDraining]. Every other backend is live. The resolver lists the first of these groups that is
// not empty:
//
//  1. The live backends, including those on the client's own node.
//  2. The draining backends.
//  3. The backends that were lost last, within ten seconds of each other, while the client's node may be cut off.
//
// The resolver forgets a lost backend as soon as its node hears from any peer, normally within two seconds, because the
// address may soon belong to another service. If no backend remains, calls fail. That includes a partition in which several
// clients are on one side and all backends on the other.
//
// A node without a gossip link cannot tell whether the backends have failed or only gossip has. That includes the last
// survivor of a cluster, such as a client whose only peer was its backend. The resolver then keeps its last list, until the
// node has had a link again for ten seconds, or for the time given to [NewWithLimit]. Meanwhile, only a backend on the client's
// own node makes the resolver omit lost or draining backends. If the node has been cut off since its start, the backends
// on other nodes that it has restored from its Store count as lost last, including any that had left earlier. [NewWithLimit]
// omits them.
//
// Set a keepalive on the client, as the example does. Without one, gRPC keeps sending calls to a listed backend whose
// machine has lost power until TCP gives up, which takes about 15 minutes on Linux.
//
// gRPC discards the resolver of an idle channel, by default after 30 minutes, and with it the expired entries that
// the resolver kept. Use grpc.WithIdleTimeout(0) if an idle client must outlast a failure of gossip.
package grpcresolver

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/platform/guard"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// Scheme is the scheme of the targets that the resolver handles, as in "gossip:///api". The rest of the target does
// not select backends. gRPC uses it as the authority, and so as the server name for TLS.
const Scheme = "gossip"

// New returns a builder of resolvers that list one backend for each entry in the family of key on node g. The
// function addr returns the "host:port" of a value, or "" to omit the backend, and must be safe for concurrent use.
// Values that cannot be decoded are omitted. So are those for which addr panics, and the node logs the panic.
//
// Calls wait until the node has joined the cluster or found that it is alone. If the node stops, the client keeps
// its last backends. If an argument is invalid, or the node has already stopped, calls fail with the status
// Unavailable and the reason.
//
// If there is no backend, calls fail with an error that says so and, if the node has no link, gives the reason, such
// as a cluster ID mismatch. Once a channel has had backends, gRPC's round_robin policy replaces that error
// with its own.
func New[T any](g *gossip.Gossip, key gossip.Key[T], addr func(T) string) resolver.Builder {
	return NewWithLimit(g, key, addr, unlimited)
}

const unlimited time.Duration = math.MaxInt64

// NewWithLimit is like [New], but lists a lost backend for at most the given time, to within a second, even while the node is
// cut off. A limit of zero never lists a lost backend, and a negative limit is invalid.
//
// A channel omits the backends that were lost before its first call or while it was idle, because it cannot tell
// how long ago that happened.
func NewWithLimit[T any](
	g *gossip.Gossip, key gossip.Key[T], addr func(T) string, limit time.Duration,
) resolver.Builder {
	return &builder[T]{g: g, key: key, addr: addr, limit: limit}
}

type builder[T any] struct {
	g     *gossip.Gossip
	key   gossip.Key[T]
	addr  func(T) string
	limit time.Duration // how long a lost backend may be listed
}

func (*builder[T]) Scheme() string { return Scheme }

func (b *builder[T]) Build(_ resolver.Target, cc resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	w, err := b.watch(cc)
	if err != nil {
		return nil, err // gRPC gives it the status Unavailable
	}
	return w, nil
}

// watch starts the resolver of the channel cc.
func (b *builder[T]) watch(cc resolver.ClientConn) (*watcher[T], error) {
	if b.g == nil || b.addr == nil {
		return nil, errors.New("grpcresolver: New was called with a nil node or function")
	}
	if b.limit < 0 {
		return nil, fmt.Errorf("grpcresolver: NewWithLimit was called with the negative limit %v", b.limit)
	}
	view, err := b.key.View(b.g, &gossip.ViewOptions[T]{SkipGone: true})
	if err != nil {
		return nil, fmt.Errorf("grpcresolver: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	changes, err := view.Changes(ctx)
	var events iter.Seq[[]gossip.Event]
	if err == nil {
		// The view does not say why an entry is gone or that its writer is draining, so watch the entries and the
		// descriptors too.
		pattern := "^(" + regexp.QuoteMeta(b.key.String()) + "|" + gossip.KeyNodeIDPrefix + "):"
		events, err = b.g.WatchBatches(ctx, pattern, nil)
	}
	if err != nil {
		cancel()
		return nil, fmt.Errorf("grpcresolver: %w", err)
	}
	w := &watcher[T]{builder: b, view: view, cc: cc, cancel: cancel, wake: make(chan struct{}, 1)}
	w.wg.Go(func() {
		for range changes {
			w.signal()
		}
	})
	w.wg.Go(func() {
		for batch := range events {
			w.noteEvents(batch)
			w.signal()
		}
	})
	name := "gRPC resolver" + hook.Of(b.g).Ticket()
	w.wg.Go(func() { w.run(ctx, func() { hook.Of(b.g).Gate(name) }) })
	return w, nil
}

// A watcher is the resolver of one gRPC channel.
type watcher[T any] struct {
	*builder[T]
	view   *gossip.View[T]
	cc     resolver.ClientConn
	cancel context.CancelFunc
	wg     sync.WaitGroup
	wake   chan struct{}

	mistake error // a mistake of the function addr during the last read, if any; belongs to the goroutine of run

	mu     sync.Mutex
	events []event // the additions and ends of entries and descriptors since the last update
}

// ResolveNow does nothing, because the watcher reports every change without being asked.
func (*watcher[T]) ResolveNow(resolver.ResolveNowOptions) {}

func (w *watcher[T]) Close() {
	w.cancel()
	w.wg.Wait()
}

func (w *watcher[T]) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *watcher[T]) noteEvents(batch []gossip.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range batch {
		if e.Kind != gossip.Updated {
			w.events = append(w.events, event{e.Key, e.Kind})
		}
	}
}

func (w *watcher[T]) takeEvents() []event {
	w.mu.Lock()
	defer w.mu.Unlock()
	events := w.events
	w.events = nil
	return events
}

// run reports the backends to gRPC whenever they change, until ctx is done or the node stops. It calls gate to take its turn
// in a simulation.
func (w *watcher[T]) run(ctx context.Context, gate func()) {
	gate()
	// An empty list makes calls fail, so do not report one merely because the node is still joining. A node that its
	// peers refuse keeps trying, so carry on after that error, which noBackends finds in the node's status.
	if _, err := hook.Of(w.g).WaitJoined(ctx); errors.Is(err, gossip.ErrStopped) {
		w.cc.ReportError(fmt.Errorf("grpcresolver: %w", err))
		return
	}
	recheck := w.g.Clock().AfterFunc(0, w.signal)
	defer recheck.Stop()
	known := make(backends)
	if w.limit == unlimited && !w.isLinked() {
		known = w.lostLast()
	}
	var node contact
	watched := watchedKeys{live: make(map[string]struct{})}
	var reported []string
	var reason string // the text of the error that was reported after that list, if any
	for {
		select {
		case <-w.wake:
		case <-ctx.Done():
		case <-w.g.Done():
		}
		gate()
		if ctx.Err() != nil {
			return
		}
		select {
		case <-w.g.Done():
			if len(reported) == 0 {
				w.cc.ReportError(fmt.Errorf("grpcresolver: %w", gossip.ErrStopped))
			}
			return
		default:
		}
		known.remove(watched.apply(w.takeEvents()))
		current, now := w.read(), w.g.Clock().Now()
		node.linked, node.frames = w.isLinked(), w.g.Stats().FramesReceived // after read, so that no earlier frame seems to follow a loss
		if !node.linked {
			node.cutOffAt = now
		}
		known.removeUnwatched(current, &watched)
		known = shrink.Map(known)
		addrs, hasLost := known.update(current, node, now, w.limit)
		if hasLost || len(addrs) == 0 {
			recheck.Reset(time.Second) // no event reports a frame, or that a link has opened, closed or been refused
		}
		// An empty list must only replace one that had backends. Each list clears the resolver's error, and the first
		// one starts the balancing policy, which may ignore later errors.
		if !slices.Equal(addrs, reported) {
			reported, reason = addrs, ""
			w.report(addrs)
		}
		if len(addrs) == 0 {
			if err := w.noBackends(node.linked); err.Error() != reason {
				reason = err.Error()
				w.cc.ReportError(err)
			}
		}
	}
}

func (w *watcher[T]) isLinked() bool { return len(w.g.Outgoing()) > 0 || len(w.g.Incoming()) > 0 }

// lostLast returns the list that a resolver would have kept if it had been running when the node was cut off: the backends whose
// nodes were the last to be suspected. A node that was suspected well before some other node has failed while gossip still
// worked. So has an earlier run of a node, whose permanent entries outlive it.
//
// A node that has been cut off since its start knows of no failure, so it keeps all backends on other nodes that it has restored.
func (w *watcher[T]) lostLast() backends {
	suspected := make(map[string]time.Duration) // the age of each node's latest suspicion, by the key of its descriptor
	latest := unlimited
	for key, info := range w.g.Infos(gossip.KeySuspectPrefix + ":") {
		id, _, _ := strings.Cut(strings.TrimPrefix(key, gossip.KeySuspectPrefix+":"), ":")
		descriptor := gossip.KeyNodeIDPrefix + ":" + id
		if age, ok := suspected[descriptor]; !ok || info.Known < age {
			suspected[descriptor] = info.Known
		}
		latest = min(latest, info.Known)
	}
	kept := make(backends)
	for key, b := range w.read() {
		age, isSuspected := suspected[b.descriptor]
		incarnation, isUnchecked := hook.Of(w.g).Writer(key)
		writer, err := w.g.Explain(b.descriptor)
		wasLostLast := isSuspected && age-latest < grace && err == nil && incarnation >= writer.Incarnation
		if wasLostLast || isUnchecked && !b.local {
			b.lost = false // the first update records the loss
			kept[key] = b
		}
	}
	return kept
}

// noBackends returns the error for an empty list. If the node has no link, the error says why.
func (w *watcher[T]) noBackends(linked bool) error {
	text := fmt.Sprintf("grpcresolver: no backend under the key %q", w.key.String())
	if w.mistake != nil {
		summary, _, _ := strings.Cut(w.mistake.Error(), "\n") // the node logs the stack trace
		return errors.New(text + ": " + summary)
	}
	if !linked {
		text += ", and the node has no link to a peer"
		if attempts := w.g.Status().Attempts; len(attempts) > 0 {
			text += ": " + attempts[0].String() // the first is the most informative
		}
	}
	return errors.New(text)
}

// read returns the family's current entries, by key.
func (w *watcher[T]) read() backends {
	all := make(backends)
	w.mistake = nil
	for suffix, info := range w.key.ReadFamily(w.g) {
		key, writer := w.key.For(suffix).String(), info.NodeID
		b := backend{descriptor: gossip.MakeNodeIDKey(writer), local: writer == w.g.GetNodeID()}
		if info.Err == nil {
			// Read the descriptor first. Otherwise a writer that leaves in between would seem live without ever having had one.
			d, _ := w.g.GetNodeDescriptor(writer) // nil if the writer has no descriptor
			b.draining = d.GetDraining()
			b.described = d != nil
			_, isLive := w.view.Get(suffix)
			b.addr, b.lost = w.addrOf(info.Value), !isLive
		}
		all[key] = b
	}
	return all
}

// addrOf returns the address in value. After a mistake in the application's function, it returns "", which omits the backend.
func (w *watcher[T]) addrOf(value T) string {
	addr, err := guard.Call("the function addr of grpcresolver.New", func() (string, error) { return w.addr(value), nil })
	if err != nil {
		w.mistake = err
		hook.Of(w.g).Report(hook.Problem{Text: "gRPC resolver omits a backend", Subject: w.key.String(), Cause: err})
	}
	return addr
}

func (w *watcher[T]) report(addrs []string) {
	var state resolver.State
	for _, addr := range addrs {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: addr})
	}
	_ = w.cc.UpdateState(state) // an error asks for another lookup, which would give the same result
}

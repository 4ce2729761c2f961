// Package grpcresolver lets a gRPC client find its backends through gossip.
//
// Each backend publishes its address in a key family, normally with [gossip.KeyOptions.Ephemeral], and the client
// passes the result of [New] to grpc.WithResolvers. This is a name resolver for gRPC; the resolvers with which a node
// finds its peers are in package resolver.
//
// # When a backend is removed
//
// A backend is removed immediately when its entry is deleted or its node leaves. It is also removed when its entry
// expires or its node fails or restarts, unless the client's node is cut off: it has no gossip link, or it has lost
// every backend on other nodes. Such a node cannot tell dead backends from a failure of gossip alone, so the
// resolver keeps the backends that it lost from ten seconds before until ten seconds after being cut off. Keeping a
// dead backend costs little, because gRPC sends calls only to backends that it can connect to. If several clients
// are cut off together, the list may shrink for a few seconds until the last backend times out.
//
// gRPC discards the resolver of an idle channel, by default after 30 minutes, and with it the expired entries that
// the resolver kept. Use grpc.WithIdleTimeout(0) if an idle client must outlast a failure of gossip.
package grpcresolver

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/grapevine-go/grapevine/gossip"
)

// Scheme is the scheme of the targets that the resolver handles, as in "gossip:///api". The rest of the target does
// not select backends. gRPC uses it as the authority, and so as the server name for TLS.
const Scheme = "gossip"

// New returns a builder of resolvers that list one backend for each entry in the family of key on node g. The
// function addr returns the "host:port" of a value, or "" to omit the backend, and must be safe for concurrent use.
// Values that cannot be decoded are omitted.
//
// Calls wait until the node has joined the cluster or found that it is alone. If the node stops, the client keeps
// its last backends. If an argument is invalid, or the node has already stopped, calls fail with the reason.
func New[T any](g *gossip.Gossip, key gossip.Key[T], addr func(T) string) resolver.Builder {
	return &builder[T]{g: g, key: key, addr: addr}
}

type builder[T any] struct {
	g    *gossip.Gossip
	key  gossip.Key[T]
	addr func(T) string
}

func (*builder[T]) Scheme() string { return Scheme }

func (b *builder[T]) Build(_ resolver.Target, cc resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	if b.g == nil || b.addr == nil {
		return nil, errors.New("grpcresolver: New was called with a nil node or function")
	}
	view, err := b.key.View(b.g, &gossip.ViewOptions[T]{SkipGone: true})
	if err != nil {
		return nil, fmt.Errorf("grpcresolver: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	changes, err := view.Changes(ctx)
	var events iter.Seq[[]gossip.Event]
	if err == nil {
		// The view does not say why an entry is gone, so watch for deleted entries and descriptors too.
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
			w.noteDeletions(batch)
		}
	})
	w.wg.Go(func() { w.run(ctx) })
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

	mu      sync.Mutex
	deleted []string // keys of the entries and descriptors that were deleted since the last update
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

func (w *watcher[T]) noteDeletions(batch []gossip.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range batch {
		if e.Kind == gossip.Deleted {
			w.deleted = append(w.deleted, e.Key)
			w.signal()
		}
	}
}

func (w *watcher[T]) takeDeletions() (keys []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	keys, w.deleted = w.deleted, nil
	return keys
}

// run reports the backends to gRPC whenever they change, until ctx is done or the node stops.
func (w *watcher[T]) run(ctx context.Context) {
	// An empty list makes calls fail, so do not report one merely because the node is still joining. A node that its
	// peers refuse keeps trying, so carry on after an error.
	if _, err := w.g.WaitJoined(ctx); err != nil && ctx.Err() == nil {
		w.cc.ReportError(fmt.Errorf("grpcresolver: %w", err))
	}
	recheck := w.g.Clock().AfterFunc(0, w.signal)
	defer recheck.Stop()
	known := w.read() // includes the backends that are already lost, in case the node is cut off now
	for key, b := range known {
		b.lost = false // the first update records the loss
		known[key] = b
	}
	var reported []string
	for first := true; ; first = false {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return
		case <-w.g.Done():
			return
		}
		known.remove(w.takeDeletions())
		linked := len(w.g.Outgoing()) > 0 || len(w.g.Incoming()) > 0
		addrs, hasLost := known.update(w.read(), linked, w.g.Clock().Now())
		if hasLost {
			recheck.Reset(time.Second) // no event reports that a link has opened or closed
		}
		if first || !slices.Equal(addrs, reported) {
			reported = addrs
			w.report(addrs)
		}
	}
}

// read returns the family's current entries, by key.
func (w *watcher[T]) read() backends {
	all := make(backends)
	for suffix, info := range w.key.All(w.g) {
		b := backend{descriptor: gossip.MakeNodeIDKey(info.NodeID), local: info.NodeID == w.g.GetNodeID()}
		if info.Err == nil {
			_, isLive := w.view.Get(suffix)
			b.addr, b.lost = w.addr(info.Value), !isLive
		}
		all[w.key.For(suffix).String()] = b
	}
	return all
}

func (w *watcher[T]) report(addrs []string) {
	var state resolver.State
	for _, addr := range addrs {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: addr})
	}
	_ = w.cc.UpdateState(state) // an error asks for another lookup, which would give the same result
}

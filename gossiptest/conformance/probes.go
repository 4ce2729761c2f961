package conformance

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// A probe is a plugin that has every optional interface, and that produces on demand what a real plugin produces only
// rarely. The suites pass probes to a harness's Wrap, and observe what comes out of the wrapper.

// A probeTransport has links that are all in plaintext, or all authenticated under two names.
type probeTransport struct {
	transport.Transport
	isPlaintext bool
	refused     atomic.Pointer[func(transport.Addr, error)]
}

// newProbeTransports returns a transport of each kind. The caller must close them.
func newProbeTransports() []*probeTransport {
	network := memnet.New(clock.System(), nil)
	return []*probeTransport{{Transport: network.Listen("secure")}, {Transport: network.Listen("plaintext"), isPlaintext: true}}
}

func (t *probeTransport) MaxFrame() int                           { return transport.MaxFrame(t.Transport) }
func (t *probeTransport) AllowsPlaintext() bool                   { return true }
func (t *probeTransport) OnRefused(f func(transport.Addr, error)) { t.refused.Store(&f) }
func (t *probeTransport) Accept() (transport.Link, error)         { return t.link(t.Transport.Accept()) }

func (t *probeTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	return t.link(t.Transport.Dial(ctx, to))
}

func (t *probeTransport) link(l transport.Link, err error) (transport.Link, error) {
	if err != nil {
		return nil, err
	}
	if t.isPlaintext {
		return probeLink{l, nil}, nil
	}
	return probeLink{l, []string{"first", "second"}}, nil
}

// refuse reports a refused connection.
func (t *probeTransport) refuse() {
	if f := t.refused.Load(); f != nil && *f != nil {
		(*f)(transport.MakeAddr("mem", "stranger"), transport.ErrUnauthorized)
	}
}

type probeLink struct {
	transport.Link
	names []string
}

func (l probeLink) Names() []string         { return l.names }
func (l probeLink) CopiesFrames()           {}
func (l probeLink) Send(frame []byte) error { return l.Link.Send(append([]byte(nil), frame...)) }

func (l probeLink) SendBatch(frames [][]byte) error {
	for _, frame := range frames {
		if err := l.Send(frame); err != nil {
			return err
		}
	}
	return nil
}

func (l probeLink) Peer() transport.Peer {
	peer := l.Link.Peer()
	if peer.Plaintext = l.names == nil; !peer.Plaintext {
		peer.Identity, peer.AllNames = l.names[0], plugin.JoinNames(l.names)
	}
	return peer
}

// A probeResolver always has the same result, and reports one change to each watcher.
type probeResolver struct {
	addrs []transport.Addr
	err   error
}

func (r probeResolver) Resolve(context.Context) ([]transport.Addr, error) {
	return append([]transport.Addr(nil), r.addrs...), r.err
}

func (r probeResolver) Watch(ctx context.Context, changed func()) error {
	changed()
	<-ctx.Done()
	return nil
}

// A probeStore can fail, and can delay the result of a Get.
type probeStore struct {
	storage.Memory
	err     error         // if not nil, all calls fail with it
	isDown  atomic.Bool   // makes all calls fail with errOutage
	release chan struct{} // if not nil, Get returns only once this is closed
}

func (s *probeStore) Get(ctx context.Context, key string) ([]byte, error) {
	if err := s.failure(); err != nil {
		return nil, err
	}
	value, err := s.Memory.Get(ctx, key)
	if s.release != nil {
		<-s.release
	}
	return value, err
}

func (s *probeStore) Put(ctx context.Context, key string, value []byte) error {
	if err := s.failure(); err != nil {
		return err
	}
	return s.Memory.Put(ctx, key, value)
}

func (s *probeStore) Delete(ctx context.Context, key string) error {
	if err := s.failure(); err != nil {
		return err
	}
	return s.Memory.Delete(ctx, key)
}

func (s *probeStore) List(ctx context.Context, prefix string) ([]string, error) {
	if err := s.failure(); err != nil {
		return nil, err
	}
	return s.Memory.List(ctx, prefix)
}

func (s *probeStore) failure() error {
	if s.isDown.Load() {
		return errOutage
	}
	return s.err
}

var errOutage = errors.New("the source is down")

// A probeSource is a resolver whose behavior a case replaces.
type probeSource struct{ resolve atomic.Pointer[resolver.Func] }

func (s *probeSource) set(f resolver.Func) { s.resolve.Store(&f) }

func (s *probeSource) Resolve(ctx context.Context) ([]transport.Addr, error) {
	return (*s.resolve.Load())(ctx)
}

// A probeWatcher is a resolver whose first Watch fails.
type probeWatcher struct {
	probeResolver
	calls atomic.Int32
}

func (w *probeWatcher) Watch(ctx context.Context, changed func()) error {
	if w.calls.Add(1) == 1 {
		return errOutage
	}
	return w.probeResolver.Watch(ctx, changed)
}

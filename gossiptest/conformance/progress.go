package conformance

import (
	"context"

	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// A progress counts the steps that a case has completed, so that a slow plugin can be told from a hung one. Only
// changes of the count matter, so a lost increment is harmless.
//
// The counter is deliberately not synchronized. An atomic operation after each call would order the plugin's calls
// in the eyes of the race detector, and hide the data races that the suites are meant to expose.
type progress struct{ steps int }

//go:norace
//go:noinline
func (p *progress) note() { p.steps++ }

//go:norace
//go:noinline
func (p *progress) count() int { return p.steps }

// A countedTransport notes each Dial and Accept that returns, and wraps the links to do the same. It also
// records an unexpected error of Accept.
type countedTransport struct {
	transport.Transport
	progress *progress
	accepts  *acceptWatch
}

func (t countedTransport) MaxFrame() int { return transport.MaxFrame(t.Transport) }

func (t countedTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	return t.wrap(t.Transport.Dial(ctx, to))
}

func (t countedTransport) Accept() (transport.Link, error) {
	return t.wrap(t.accepts.accept(t.Transport))
}

func (t countedTransport) Close() error {
	t.accepts.isClosed.Store(true)
	return t.Transport.Close()
}

func (t countedTransport) wrap(l transport.Link, err error) (transport.Link, error) {
	t.progress.note()
	if l != nil {
		l = countedLink{l, t.progress}
	}
	return l, err
}

// A countedLink notes each Send and Recv that returns.
type countedLink struct {
	transport.Link
	progress *progress
}

func (l countedLink) Send(frame []byte) error {
	defer l.progress.note()
	return l.Link.Send(frame)
}

func (l countedLink) Recv() ([]byte, error) {
	defer l.progress.note()
	return l.Link.Recv()
}

// bareLink returns the plugin's own link, which has the optional interfaces that a countedLink hides.
func bareLink(l transport.Link) transport.Link { return l.(countedLink).Link }

// A countedResolver notes each Resolve that returns.
type countedResolver struct {
	resolver.Resolver
	progress *progress
}

func (r countedResolver) Resolve(ctx context.Context) ([]transport.Addr, error) {
	defer r.progress.note()
	return r.Resolver.Resolve(ctx)
}

// A countedStore notes each call that returns.
type countedStore struct {
	storage.Store
	progress *progress
}

func (s countedStore) Get(ctx context.Context, key string) ([]byte, error) {
	defer s.progress.note()
	return s.Store.Get(ctx, key)
}

func (s countedStore) Put(ctx context.Context, key string, value []byte) error {
	defer s.progress.note()
	return s.Store.Put(ctx, key, value)
}

func (s countedStore) Delete(ctx context.Context, key string) error {
	defer s.progress.note()
	return s.Store.Delete(ctx, key)
}

func (s countedStore) List(ctx context.Context, prefix string) ([]string, error) {
	defer s.progress.note()
	return s.Store.List(ctx, prefix)
}

package calls_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

// A batchTransport has links that take a millisecond for each write, however many frames it has.
type batchTransport struct {
	transport.Transport
	t      *testing.T
	writes atomic.Int64
}

func (b *batchTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	return b.wrap(b.Transport.Dial(ctx, to))
}

func (b *batchTransport) Accept() (transport.Link, error) { return b.wrap(b.Transport.Accept()) }

func (b *batchTransport) wrap(l transport.Link, err error) (transport.Link, error) {
	if err != nil {
		return nil, err
	}
	return batchLink{l, b}, nil
}

type batchLink struct {
	transport.Link
	of *batchTransport
}

func (l batchLink) Send(frame []byte) error { return l.SendBatch([][]byte{frame}) }

func (l batchLink) SendBatch(frames [][]byte) error {
	l.of.writes.Add(1)
	if size := len(slices.Concat(frames...)); len(frames) > 1 && size > 21<<10 {
		l.of.t.Errorf("a batch of %d frames has %d bytes, want at most 21 KiB", len(frames), size)
	}
	time.Sleep(time.Millisecond)
	for _, frame := range frames {
		if err := l.Link.Send(frame); err != nil {
			return err
		}
	}
	return nil
}

func TestConcurrentCallsShareWrites(t *testing.T) {
	const callers = 120
	for _, isRelayed := range []bool{false, true} {
		t.Run(fmt.Sprint("relayed=", isRelayed), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
				var transports []*batchTransport
				var endpoints []*calls.Endpoint
				for i := range gossip.NodeID(3) {
					cfg := nodetest.Config(net, i+1)
					tr := &batchTransport{Transport: cfg.Transport, t: t}
					cfg.Transport, cfg.DialOnly = tr, isRelayed && i > 0
					transports, endpoints = append(transports, tr), append(endpoints, calls.For(nodetest.Start(t, cfg)))
				}
				must(t, endpoints[2].Handle("mirror", mirror, nil))
				time.Sleep(10 * time.Second)
				callAll := func(sizes ...int) {
					var wg sync.WaitGroup
					for i := range callers {
						wg.Go(func() {
							want := bytes.Repeat([]byte{byte(i)}, sizes[i%len(sizes)])
							if got, err := endpoints[1].Call(t.Context(), 3, "mirror", want); err != nil || !bytes.Equal(got, want) {
								t.Errorf("call %d returns %d bytes and the error %v, want its request", i, len(got), err)
							}
						})
					}
					wg.Wait()
				}
				callAll(10, 4000, 60_000) // opens the connection, and tests the limit on a batch
				for _, tr := range transports {
					tr.writes.Store(0)
				}
				callAll(10)
				for i, tr := range transports {
					if got := tr.writes.Load(); got > callers/4 {
						t.Errorf("node %d makes %d writes for %d calls, want at most %d", i+1, got, callers, callers/4)
					}
				}
			})
		})
	}
}

package gossipmock_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/golang/mock/gomock"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/gossipmock"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// This example runs a node on mocks of all four plugins. It asserts that the node dials the seed address that its resolver
// returns, persists writes, and closes its transport.
func Example_plugins() {
	t := &exampleT{} // in a real test, use the *testing.T
	ctrl := gossipmock.NewController(t)
	self, seed := transport.MakeAddr("tcp", "192.0.2.1:7946"), transport.MakeAddr("tcp", "192.0.2.2:7946")

	seeds := gossipmock.NewMockResolver(ctrl)
	seeds.EXPECT().Resolve(gomock.Any()).Return([]transport.Addr{seed}, nil).MinTimes(1)

	dialed, closed := make(chan struct{}), make(chan struct{})
	noteDial := sync.OnceFunc(func() { close(dialed) })
	tr := gossipmock.NewMockTransport(ctrl)
	tr.EXPECT().Addr().Return(self).AnyTimes()
	tr.EXPECT().Dial(gomock.Any(), seed).Do(func(context.Context, transport.Addr) { noteDial() }).
		Return(nil, errors.New("connection refused")).MinTimes(1)
	// Accept must block until Close. If it returns an error earlier, or no link, the node stops.
	tr.EXPECT().Accept().Do(func() { <-closed }).Return(nil, transport.ErrClosed).AnyTimes()
	tr.EXPECT().Close().Do(func() { close(closed) }).Return(nil)

	// A node does not start unless List shows what it has put, so the mock passes the calls to a real store. The store sees only
	// the node's own keys, which begin with "gossip.". Entries are encoded together in the values, so the matchers Key and Value
	// cannot find one.
	var memory storage.Memory
	var isPersisted atomic.Bool
	store := gossipmock.NewMockStore(ctrl)
	store.EXPECT().Get(gomock.Any(), gomock.Any()).DoAndReturn(memory.Get).AnyTimes()
	store.EXPECT().List(gomock.Any(), gomock.Any()).DoAndReturn(memory.List).AnyTimes()
	store.EXPECT().Delete(gomock.Any(), gomock.Any()).DoAndReturn(memory.Delete).AnyTimes()
	store.EXPECT().Put(gomock.Any(), gomock.Any(), gomock.Any()).DoAndReturn(func(ctx context.Context, key string, value []byte) error {
		isPersisted.CompareAndSwap(false, bytes.Contains(value, []byte("order:7")))
		return memory.Put(ctx, key, value)
	}).AnyTimes()

	// The node needs timers that fire, for example to repeat a failed write or to send a batch of frames. This mock therefore
	// passes its calls to the real clock. To control the time, use gossiptest.NewClock instead.
	system := clock.System()
	clk := gossipmock.NewMockClock(ctrl)
	clk.EXPECT().Now().DoAndReturn(system.Now).AnyTimes()
	clk.EXPECT().AfterFunc(gomock.Any(), gomock.Any()).DoAndReturn(system.AfterFunc).AnyTimes()

	g, err := gossip.New(gossip.Config{
		NodeID:    1,
		Transport: tr,
		Resolvers: []resolver.Resolver{seeds},
		Store:     store,
		KeepInfos: []string{"order:"},
		Clock:     clk,
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	stop := g.Start(t.Context())
	<-dialed // the node dials on a goroutine of its own
	err = g.Put(t.Context(), "order:7", []byte("paid"), &gossip.WriteOptions{Stored: true})
	fmt.Println("put:", err)
	err = g.Put(t.Context(), "order:8", []byte("open"), &gossip.WriteOptions{Stored: true})
	fmt.Println("put:", err)
	fmt.Println("persisted:", isPersisted.Load())
	fmt.Println("undelivered:", errors.Is(stop(), gossip.ErrTooFewPeers)) // the seed has never answered

	t.end() // fails the test if Resolve, Dial or Close has not been called
	fmt.Println("failed:", t.failed)
	// Output:
	// put: <nil>
	// put: <nil>
	// persisted: true
	// undelivered: true
	// failed: false
}

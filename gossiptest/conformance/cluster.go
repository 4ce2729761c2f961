package conformance

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// The cases in this file run real nodes on a plugin, to find what no specific case has thought of. They judge only what
// does not depend on the speed of the machine.

const clusterNodes = 5

// soakCluster runs three nodes, lets a fourth join, and restarts that one at another address.
func soakCluster(ctx context.Context, tr *transportTrial) {
	echo := calls.NewMethod("echo", gossip.Bytes(), gossip.Bytes(), nil)
	largest := 256 << 10
	if limit := cmp.Or(transport.MaxFrame(tr.ts[0]), tr.harness.MaxFrame); limit > 0 {
		largest = min(largest, limit/2) // a node refuses an entry that does not fit in a frame with its overhead
	}
	data, begin := newNoise(256<<10), time.Now()
	var losses linkLosses
	var nodes []*gossip.Gossip
	var callers []*calls.Endpoint
	var stops []func() error
	defer func() {
		var wg sync.WaitGroup
		for _, stop := range stops {
			wg.Go(func() { stop() })
		}
		wg.Wait()
	}()
	start := func(id int) {
		g, err := gossip.New(gossip.Config{
			ClusterID: "conformance", NodeID: gossip.NodeID(id), Seed: uint64(len(stops) + 1),
			Transport: transport.Wrap(tr.ts[len(stops)], losses.watch), Resolvers: []resolver.Resolver{resolver.Static(tr.ts[0].Addr())},
			Limits: gossip.Limits{Bytes: 1 << 30, CommandBytes: 64 << 20}, // the defaults depend on the memory limit
			Timers: gossip.Timers{Ping: 5 * time.Second, Dial: tr.patience()},
		})
		tr.must(err)
		e := calls.For(g)
		tr.must(echo.Handle(e, func(_ context.Context, _ calls.Caller, b []byte) ([]byte, error) { return b, nil }))
		nodes, callers, stops = append(nodes[:id-1], g), append(callers[:id-1], e), append(stops, g.Start(ctx))
	}
	want := make(map[string][]byte)
	round := func(n int) {
		what := fmt.Sprintf("in a cluster of %d nodes, after %v", len(nodes), time.Since(begin).Round(time.Second))
		for i := range 50 {
			key, size := fmt.Sprint(n, "/", i), 1+i*i
			if i == 0 {
				size = largest
			}
			want[key] = data.piece(n*50+i, size)
			tr.mustAfter(what, nodes[(n+i)%3].Put(ctx, key, want[key], nil))
		}
		for i, g := range nodes {
			tr.mustAfter(what, tr.retry(ctx, 3*tr.patience(), func() error { return wantEntries(g, want) }))
			to, request := nodes[(i+1)%len(nodes)].GetNodeID(), data.piece(n+i, 1+(n+i)%3*25_000)
			var response []byte
			tr.mustAfter(what, tr.retry(ctx, 3*tr.patience(), func() (err error) {
				response, err = echo.Call(ctx, callers[i], to, request)
				return err
			}))
			tr.mustAfter(what, sameFrame("the response to a call", response, request))
		}
	}

	for id := 1; id <= 3; id++ {
		start(id)
	}
	const rounds = 8
	for n := range rounds {
		if n == rounds/2 {
			start(4)
		}
		round(n)
		if !sleep(ctx, time.Until(begin.Add(tr.extra*time.Duration(n+1)/(rounds+1)))) {
			return
		}
	}
	tr.must(losses.err())
	stops[3]() // its error says only that the shutdown was slow
	start(4)
	round(rounds)
}

// wantEntries checks that g has the entries in want.
func wantEntries(g *gossip.Gossip, want map[string][]byte) error {
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if got, err := g.GetInfo(key); err != nil || !bytes.Equal(got, want[key]) {
			return fmt.Errorf("node %d has %s and error %v for entry %q, want %s", g.GetNodeID(), showValue(got), err, key, showValue(want[key]))
		}
	}
	return nil
}

// linkLosses finds links that have ended although no node closed them. Each end that a node closes explains the failure
// of one other end. A link that has carried no frame does not count, because its Dial may have been canceled.
type linkLosses struct {
	mu          sync.Mutex // guards the fields below, and those of each watchedLink
	closed      int        // ends that a node has closed, less the failures that they explain
	unexplained error
}

func (w *linkLosses) watch(l transport.Link) transport.Link {
	return &watchedLink{Batcher: l.(transport.Batcher), losses: w}
}

func (w *linkLosses) err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.unexplained
}

type watchedLink struct {
	transport.Batcher
	losses           *linkLosses
	isUsed, hasEnded bool
}

func (l *watchedLink) CopiesFrames() {}

func (l *watchedLink) Recv() ([]byte, error) {
	f, err := l.Batcher.Recv()
	w := l.losses
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil && l.isUsed && !l.hasEnded {
		w.closed--
		if w.closed < 0 && w.unexplained == nil {
			w.unexplained = fmt.Errorf("in a cluster, a link was lost although neither node closed it: %w", err)
		}
	}
	l.isUsed, l.hasEnded = true, l.hasEnded || err != nil
	return f, err
}

func (l *watchedLink) Close() error {
	l.losses.mu.Lock()
	if !l.hasEnded {
		l.hasEnded = true
		l.losses.closed++
	}
	l.losses.mu.Unlock()
	return l.Batcher.Close()
}

// tryNodeOnStore restarts a node that persists its entries, so the store gets the keys and values of the real thing.
func tryNodeOnStore(ctx context.Context, tr *storeTrial) {
	data, want := newNoise(256<<10), make(map[string][]byte)
	var id gossip.NodeID
	run := func(n int) error {
		g, err := gossip.New(gossip.Config{ClusterID: "conformance", Seed: uint64(n + 1), KeepNodeID: true, KeepInfos: []string{"kept/"},
			Transport: memnet.New(clock.System(), nil).Listen("node"), Store: tr.s})
		if err != nil {
			return err
		}
		defer g.Start(ctx)()
		if err := g.WaitRestored(ctx); err != nil {
			return err
		}
		if err := errors.Join(g.Sync(ctx), tr.retry(ctx, tr.patience(), func() error { return wantEntries(g, want) })); err != nil {
			return err
		}
		if n > 0 && g.GetNodeID() != id {
			return fmt.Errorf("the node has ID %d, want %d as before", g.GetNodeID(), id)
		}
		id = g.GetNodeID()
		for i := range 12 {
			key := fmt.Sprint("kept/", n*6+i)
			want[key] = data.piece(n+i, scaled(256<<10, 4<<10)>>i)
			if err := g.Put(ctx, key, want[key], nil); err != nil {
				return err
			}
		}
		return g.WaitStored(ctx)
	}
	for n := range 3 {
		tr.mustAfter(fmt.Sprintf("in run %d of a node on the store", n+1), run(n))
		tr.restart(ctx, n)
	}
}

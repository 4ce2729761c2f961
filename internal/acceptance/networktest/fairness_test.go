package networktest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

func noise(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// While 100 workers fill a line of 20 Mbit/s, 99% of another method's calls must finish within 200 ms. The buffers of
// the network hold more than a second of data, so taking turns at the sender is not enough.
func TestSmallCallsBesideLargeOnes(t *testing.T) {
	const duration, large = 4 * time.Second, 4 << 20
	for _, tt := range []struct {
		name              string
		request, response int // in bytes
		methods           int // the number of methods that the workers share, if it is more than one
		fromLeaf, toLeaf  bool
		oneWay            time.Duration
	}{
		{name: "requests", request: 60_000},
		{name: "responses", response: 60_000},
		{name: "twenty methods", request: 60_000, methods: 20},
		{name: "both", request: 60_000, response: 60_000},
		{name: "long path", request: 60_000, oneWay: 25 * time.Millisecond},
		{name: "4 MiB requests to a dial-only node", request: large, toLeaf: true},
		{name: "4 MiB responses to a dial-only node", response: large, fromLeaf: true},
		{name: "4 MiB requests through a hub", request: large, fromLeaf: true, toLeaf: true},
		{name: "4 MiB responses through a hub", response: large, fromLeaf: true, toLeaf: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				d.buffer = 4 << 20
				if tt.oneWay > 0 {
					d.setLatency(tt.oneWay)
				}
				d.with = []podOption{servesWhoAmI}
				d.grow(1) // the hub, whose line has no limit
				d.rate = 20 * mbit
				start := func(isLeaf bool) *pod {
					if isLeaf {
						return d.grow(1, dialOnlyPod)[0]
					}
					return d.grow(1)[0]
				}
				from, to := start(tt.fromLeaf), start(tt.toLeaf)
				must(t, from.ask(to, 0, time.Second))
				changes := d.memberEvents(from)

				size, request, response := max(tt.request, tt.response), noise(tt.request), noise(tt.response)
				var bulk []calls.Method[[]byte, []byte]
				for i := range max(tt.methods, 1) {
					m := calls.NewMethod(fmt.Sprint("bulk", i), gossip.Bytes(), gossip.Bytes(), &calls.Options{MaxSize: size})
					must(t, m.Handle(to, func(_ context.Context, _ calls.Caller, got []byte) ([]byte, error) {
						if !bytes.Equal(got, request) {
							return nil, errors.New("the request has changed")
						}
						return response, nil
					}))
					bulk = append(bulk, m)
				}
				ctx, cancel := context.WithTimeout(t.Context(), duration)
				defer cancel()
				var wg sync.WaitGroup
				var moved atomic.Int64
				for i := range 100 {
					wg.Go(func() {
						for {
							got, err := bulk[i%len(bulk)].Call(ctx, from, to.GetNodeID(), request)
							if err != nil || !bytes.Equal(got, response) {
								if ctx.Err() == nil {
									t.Errorf("a large call returns %d bytes and the error %v", len(got), err)
								}
								return
							}
							moved.Add(int64(size))
						}
					})
				}
				took := make([]time.Duration, 100)
				for i := range took {
					wg.Go(func() {
						t.RunFor(duration * time.Duration(i) / 100)
						began := time.Now()
						if err := from.ask(to, 0, time.Minute); err != nil {
							t.Error(err)
						}
						took[i] = time.Since(began)
					})
				}
				t.RunFor(duration / 2)
				must(t, from.AddInfo("news", nil, 0))
				t.RunFor(300 * time.Millisecond)
				if _, err := to.GetInfo("news"); err != nil {
					t.Errorf("a write has not arrived after 300 ms: %v", err)
				}
				wg.Wait()

				slices.Sort(took)
				use := float64(moved.Load()) / (duration.Seconds() * float64(d.rate))
				t.Logf("median %v, 99th percentile %v; the large calls used %.0f%% of the line", took[49], took[98], 100*use)
				if took[98] > 200*time.Millisecond || use < 0.8 {
					t.Error("want at most 200 ms and at least 80%")
				}
				if changes.others() > 0 {
					t.Errorf("the members changed: %v", changes)
				}
			})
		})
	}
}

// A sender that waits for acknowledgments must still fill a path whose round trip takes long, or suddenly takes longer.
func TestLargeCallsFillALongPath(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.rate, d.buffer = 20*mbit, 4<<20
		all := d.grow(2)
		var received atomic.Int64
		must(t, all[1].Handle("bulk", func(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) {
			received.Add(int64(len(request)))
			return nil, nil
		}, nil))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		request := make([]byte, 60_000)
		for range 100 {
			d.wg.Go(func() {
				for ctx.Err() == nil {
					if _, err := all[0].Call(ctx, all[1].GetNodeID(), "bulk", request); err != nil && ctx.Err() == nil {
						t.Error(err)
						return
					}
				}
			})
		}
		t.RunFor(time.Second)
		t.Impose(fault.Fault{Kind: fault.Slow, Nodes: []int{all[0].id}, Amount: 300}) // 150 ms
		t.RunFor(6 * time.Second)
		received.Store(0)
		t.RunFor(2 * time.Second)
		if got, want := received.Load(), int64(2*d.rate*9/10); got < want {
			t.Errorf("%d bytes arrived in two seconds, want at least %d", got, want)
		}
	})
}

func TestShutdownDeliversLargeResponse(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.rate = 4 * mbit // the response takes two seconds
		all := d.grow(2)
		method := calls.NewMethod("large", gossip.Bytes(), gossip.Bytes(), &calls.Options{MaxSize: 1 << 20})
		stopped := make(chan error, 1)
		must(t, method.Handle(all[1], func(context.Context, calls.Caller, []byte) ([]byte, error) {
			go func() { stopped <- d.shutDown(all[1]) }()
			return make([]byte, 1<<20), nil
		}))
		_, err := method.Call(t.Context(), all[0], all[1].GetNodeID(), nil)
		must(t, err)
		must(t, <-stopped)
	})
}

// Half of the members stop responding. Before gossip has noticed, a query must reach all of the others.
func TestQueryWhileHalfAreDark(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.with = []podOption{servesWhoAmI}
		all := d.grow(8)
		slices.SortFunc(all, func(a, b *pod) int { return cmp.Compare(a.GetNodeID(), b.GetNodeID()) })
		dark, healthy := all[:4], all[4:] // the dark members are asked first
		opts := &calls.QueryOptions{Concurrency: 2}
		must(t, whoAmI.Query(t.Context(), healthy[0], 0, opts).Wait())
		d.isolate(dark...)
		for i, how := range []string{"with connections", "without connections"} {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			q, answers := whoAmI.Query(ctx, healthy[i], 0, opts), 0
			for range q.Answers() {
				answers++
			}
			var missed *calls.QueryError
			if err := q.Wait(); answers != len(healthy) || !errors.As(err, &missed) || len(missed.Missing) != len(dark) {
				t.Errorf("%s: %d of %d healthy members answered, and Wait = %v", how, answers, len(healthy), err)
			}
		}
	})
}

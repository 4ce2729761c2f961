package threadtest_test

import (
	"context"
	"errors"
	"maps"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// After Close, no callback runs, and the calls that were in progress end with ErrStopped.
func TestNothingRunsAfterClose(t *testing.T) {
	r := newRace(t)
	for round := range scaled(10) {
		r.closeBesideCalls(r.nodes(1, grapevine.Config{})[0], round%10)
	}
}

// closeBesideCalls closes n during a callback, once each kind of call that can succeed has done so the given number of times.
func (r *race) closeBesideCalls(n *grapevine.Node, after int64) {
	const most = 50 // the number of times that each kind of call is made at most
	ctx := r.patient()
	var isClosed atomic.Bool
	callback := func(string, []byte) {
		runtime.Gosched()
		r.want(!isClosed.Load(), "a callback runs after Close")
	}

	var callers, begun sync.WaitGroup
	isCalling := make(chan struct{})
	must(n.RegisterCallback("^held$", func(k string, value []byte) {
		close(isCalling)
		for n.Put(ctx, "probe", nil, nil) == nil { // until the node begins to stop
		}
		for range 100 {
			callback(k, value)
		}
	}))
	callers.Go(func() {
		_, err := n.WaitFor(ctx, "never", nil)
		r.want(errors.Is(err, gossip.ErrStopped), "WaitFor = %v, want ErrStopped", err)
	})
	for name, call := range map[string]func(i int64) error{
		"Put":      func(i int64) error { return n.Put(ctx, key(i%5), enc(i), nil) },
		"Sync":     func(int64) error { return n.Sync(ctx) },
		"AddInfos": func(int64) error { return n.AddInfos(ctx, maps.All(map[string]gossip.Info{"k:b": {}})) },
		"Announce": func(int64) error {
			withdraw, err := n.Announce(ctx, "k:a", nil)
			withdraw()
			return err
		},
		"RegisterCallback": func(int64) error {
			_, err := n.RegisterCallback("^k:", callback)
			return err
		},
	} {
		begun.Add(1)
		callers.Go(func() {
			for i := range int64(most) {
				if i == after {
					begun.Done()
				}
				err := call(i)
				r.want(err == nil || errors.Is(err, gossip.ErrStopped), "%s = %v, want nil or ErrStopped", name, err)
			}
		})
	}

	begun.Wait()
	r.ok(n.AddInfo("held", nil, 0))
	<-isCalling
	closeNode := func() {
		r.ok(n.Close())
		isClosed.Store(true)
	}
	together(closeNode, closeNode)
	callers.Wait()
}

// Shutdown loses no write that the node has accepted, and other members see those writes before the event Left.
func TestShutdownHandsOverAcceptedWrites(t *testing.T) {
	const writers, most = 3, 200
	r := newRace(t)
	for round := range scaled(5) {
		nodes := r.nodes(2, grapevine.Config{})
		stays, leaves := nodes[0], nodes[1]
		ctx, cancel := context.WithTimeout(t.Context(), patience)

		var wg sync.WaitGroup
		var accepted, atLeft [writers]int64
		events := stays.WatchMembers(ctx)
		wg.Go(func() {
			for e := range events {
				if e.Kind == members.Left {
					atLeft = [writers]int64{get(stays, key(0)), get(stays, key(1)), get(stays, key(2))}
					return
				}
			}
		})
		for w := range int64(writers) {
			wg.Go(func() {
				for i := int64(1); i <= most && leaves.Put(ctx, key(w), enc(i), nil) == nil; i++ {
					accepted[w] = i
				}
			})
		}

		must(leaves.WaitFor(ctx, key(0), func(info gossip.Info) bool { return dec(info.Value) > round%10*5 }))
		r.ok(leaves.Shutdown(ctx))
		wg.Wait()
		for w := range accepted {
			r.want(atLeft[w] >= accepted[w], "at Left, the peer has write %d of %d", atLeft[w], accepted[w])
		}
		cancel()
		r.ok(stays.Close())
	}
}

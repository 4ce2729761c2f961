package clocktest_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
)

// immediateOperations returns the operations that finish while a manual clock stands still.
func immediateOperations() []operation {
	return slices.Concat(entryOperations(), messageOperations(), lifecycleOperations())
}

// inThePast returns cells whose deadlines have passed in real time.
func inThePast() []cell { return []cell{{in1970, mockDeadline}, {hoursAgo, mockDeadline}} }

// hasOwnDeadline reports whether the deadline of a cell comes from the nodes' clock.
func hasOwnDeadline(c cell) bool { return c.context == mockDeadline && c.clock != kitClock }

func entryOperations() []operation {
	onNewMock := []cell{{in1970, noDeadline}, {in1970, realDeadline}, {in1970, mockDeadline}}
	return []operation{
		{name: "Overwrite", prepare: direct(func(ctx context.Context, e *cluster) error {
			for i, writer := range []*grapevine.Node{e.a, e.b, e.c, e.b, e.a} {
				check(typedKey().Put(ctx, writer, i, nil))
				for _, n := range e.nodes() {
					if _, err := typedKey().WaitFor(ctx, n.Gossip, func(x int) bool { return x == i }); err != nil {
						return err
					}
				}
			}
			return nil
		})},
		{name: "PutStoredAndReplicated", prepare: direct(func(ctx context.Context, e *cluster) (err error) {
			for range 20 {
				err = errors.Join(err, e.b.Put(ctx, "p:k", nil, &gossip.WriteOptions{Stored: true, Replicas: 1}))
			}
			return err
		})},
		{name: "PutVersion", sample: onNewMock, prepare: direct(func(ctx context.Context, e *cluster) error {
			if err := e.a.Put(ctx, "k", nil, &gossip.WriteOptions{Version: e.now()}); err != nil {
				return err
			}
			return errOf(e.b.WaitFor(ctx, "k", nil))
		})},
		{name: "Import", sample: onNewMock, prepare: direct(func(ctx context.Context, e *cluster) error {
			check(e.a.Put(ctx, "k", nil, nil))
			return errOf(e.b.Import(ctx, e.a.Infos("k")))
		})},
		{name: "Repair", sample: inThePast(), prepare: (*cluster).repair},
		{
			name: "RepairThatDoesNotFit", prepare: (*cluster).repair, timeout: 10 * time.Millisecond, want: timesOut,
			only: hasOwnDeadline, sample: []cell{{in1970, mockDeadline}, {in2040, mockDeadline}},
		},
		{name: "Delete", prepare: direct(func(ctx context.Context, e *cluster) error {
			check(e.a.Put(ctx, "p:k", nil, nil))
			return e.a.Delete(ctx, "p:k", &gossip.WriteOptions{Stored: true, Replicas: 1})
		})},
		{name: "WaitStored", prepare: direct(func(ctx context.Context, e *cluster) error {
			return errors.Join(e.b.WaitRestored(ctx), e.b.Put(ctx, "p:k", nil, nil), e.b.WaitStored(ctx))
		})},
		{name: "SyncAndRelease", prepare: direct(func(ctx context.Context, e *cluster) error {
			return errors.Join(e.a.Put(ctx, "k", nil, &gossip.WriteOptions{Ephemeral: true}), e.a.Sync(ctx), e.a.Release(ctx, "k"))
		})},
		{name: "AddInfos", prepare: direct(func(ctx context.Context, e *cluster) error {
			infos := make(map[string]gossip.Info)
			for i := range 2000 {
				infos[fmt.Sprint("k", i)] = gossip.Info{Value: make([]byte, 500)}
			}
			return errors.Join(e.a.AddInfos(ctx, maps.All(infos)), e.a.Put(ctx, "end", nil, nil), errOf(e.b.WaitFor(ctx, "end", nil)))
		})},
		{name: "Revision", prepare: direct(func(ctx context.Context, e *cluster) error {
			check(e.a.Put(ctx, "k", nil, &gossip.WriteOptions{TTL: time.Hour}))
			return errors.Join(e.b.WaitRevision(ctx, "k", must(e.a.Revision(ctx, "k"))), errOf(e.b.GetInfo("k")))
		})},
		{name: "Follow", prepare: direct(func(ctx context.Context, e *cluster) error {
			changes := must(typedKey().Follow(ctx, e.b, nil))
			check(typedKey().Put(ctx, e.a, 1, nil))
			return first(ctx, changes)
		})},
		{name: "View", prepare: direct(func(ctx context.Context, e *cluster) error {
			a, b := must(typedKey().View(e.a.Gossip, nil)), must(typedKey().View(e.b.Gossip, nil))
			check(a.Update(ctx, "x", func(int, bool) (int, error) { return 1, nil }))
			for range must(b.Changes(ctx)) {
				if _, ok := b.Get("x"); ok {
					return nil
				}
			}
			return endedEarly(ctx)
		})},
		{name: "Announce", prepare: direct(func(ctx context.Context, e *cluster) error {
			withdraw := must(e.a.Announce(ctx, "k", nil))
			must(e.b.WaitFor(ctx, "k", nil))
			withdraw()
			return poll(ctx, func() bool { return !has(e.b, "k") })
		})},
		{name: "Presence", prepare: direct(func(ctx context.Context, e *cluster) error {
			a, b := rosterOf(e.a), rosterOf(e.b)
			_, changes, err := b.Follow(ctx, "room")
			check(err)
			session := must(a.Enter(ctx, "room", "u", 1))
			return errors.Join(first(ctx, changes), session.Update(ctx, 2), poll(ctx, func() bool { return b.List("room")["u"] == 2 }))
		})},
		{name: "CounterDelete", prepare: direct(func(ctx context.Context, e *cluster) error {
			c := must(counter.New(e.a.Gossip, "n"))
			c.Add(1)
			return c.Delete(ctx)
		})},
	}
}

func messageOperations() []operation {
	return []operation{
		{name: "Call", sample: append(inThePast(), cell{kitClock, mockDeadline}), prepare: func(e *cluster) action {
			e.handle(answer)
			return e.call(e.b)
		}},
		{name: "CallSelf", sample: inThePast(), prepare: func(e *cluster) action {
			e.handle(answer)
			return e.call(e.a)
		}},
		{name: "CallFromHandler", sample: inThePast(), prepare: func(e *cluster) action {
			e.handle(answer)
			check(e.b.Handle("outer", func(ctx context.Context, _ calls.Caller, _ []byte) ([]byte, error) {
				ctx, cancel := context.WithTimeout(ctx, generous/2)
				defer cancel()
				return nil, e.call(e.c)(ctx)
			}, nil))
			return func(ctx context.Context) error { return errOf(e.a.Call(ctx, e.b.GetNodeID(), "outer", nil)) }
		}},
		{name: "CallWithoutHandler", prepare: direct(func(ctx context.Context, e *cluster) error {
			if err := e.call(e.a)(ctx); !errors.Is(err, calls.ErrNoHandler) {
				return fmt.Errorf("the error %v", err)
			}
			return nil
		})},
		{name: "Query", sample: inThePast(), prepare: func(e *cluster) action {
			e.handle(answer)
			return e.query
		}},
		{name: "Publish", prepare: direct(func(ctx context.Context, e *cluster) error {
			events, missing := must(e.b.Subscribe(ctx, "t", nil)), 50
			for range missing {
				check(e.a.Publish(ctx, "t", nil, nil))
			}
			for event := range events {
				missing--
				if _, err := event.Value(); err != nil || missing == 0 {
					return err
				}
			}
			return endedEarly(ctx)
		})},
	}
}

func lifecycleOperations() []operation {
	return []operation{
		{name: "Start", prepare: direct(func(ctx context.Context, e *cluster) error {
			n := must(e.startFourth(ctx, grapevine.Config{Seeds: []string{"mem:" + e.a.Addr()}}))
			return poll(ctx, func() bool { return countAlive(n) == 4 })
		})},
		{name: "Join", prepare: func(e *cluster) action {
			n := must(e.startFourth(e.t.Context(), grapevine.Config{}))
			return func(ctx context.Context) error { return errOf(n.Join(ctx, "mem:"+e.a.Addr())) }
		}},
		{name: "WatchMembers", prepare: direct(func(ctx context.Context, e *cluster) error {
			check(e.a.SetMeta([]byte("new")))
			for event := range e.b.WatchMembers(ctx) {
				if string(event.Member.Meta()) == "new" {
					return nil
				}
			}
			return endedEarly(ctx)
		})},
		{name: "Leave", prepare: direct(func(ctx context.Context, e *cluster) error { return errOf(e.b.Leave(ctx)) })},
		{name: "Stop", prepare: func(e *cluster) action { return e.b.Stop }},
		{name: "ShutdownAll", prepare: direct(func(ctx context.Context, e *cluster) error {
			return errors.Join(e.a.Shutdown(ctx), e.b.Shutdown(ctx), e.c.Shutdown(ctx))
		})},
		{name: "ShutdownAfterUse", prepare: func(e *cluster) action {
			ctx := e.t.Context()
			e.handle(answer)
			check(e.query(ctx))
			must(counter.New(e.a.Gossip, "n")).Add(1)
			must(rosterOf(e.a).Enter(ctx, "room", "u", 1))
			check(e.a.Publish(ctx, "t", nil, nil))
			return e.a.Shutdown
		}},
		{name: "ShutdownWithSharedKey", sample: inThePast(), prepare: func(e *cluster) action {
			e.moveUser()
			return e.a.Shutdown
		}},
		{name: "LeaveWithSharedKey", sample: inThePast(), prepare: func(e *cluster) action {
			e.moveUser()
			return func(ctx context.Context) error { return errOf(e.a.Leave(ctx)) }
		}},
		{name: "ShutdownWithLimiter", sample: inThePast(), prepare: shutDownLimiter(4 * time.Second)},
		{
			name: "HurriedShutdownWithLimiter", prepare: shutDownLimiter(2 * time.Second), timeout: 8 * time.Second,
			only: hasOwnDeadline, sample: []cell{{today, mockDeadline}, {in2040, mockDeadline}},
		},
	}
}

// shutDownLimiter prepares a shutdown that must give the copies of a rate limiter the given grace.
func shutDownLimiter(want time.Duration) func(*cluster) action {
	return func(e *cluster) action {
		must(ratelimit.New(e.a.Gossip, "l", 10, time.Minute)).Allow("x")
		return func(ctx context.Context) error {
			if err := e.a.Shutdown(ctx); err != nil {
				return err
			}
			notice := must(e.b.WaitFor(ctx, fmt.Sprintf("ratelimit:l:%d:stopping", uint64(e.a.GetNodeID())), nil)).Value
			_, size := binary.Uvarint(notice[1:]) // the incarnation follows the version byte
			if millis, _ := binary.Uvarint(notice[1+size:]); int64(millis) != want.Milliseconds() {
				return fmt.Errorf("a grace of %d ms instead of %v", millis, want)
			}
			return nil
		}
	}
}

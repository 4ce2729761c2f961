package featuretest_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/resolver"
)

// A request is one operation of a client on one host.
type request struct {
	*app
	ctx   context.Context
	rand  *rand.Rand
	other *app // the latest run of a random host; never nil, but its Node may be
}

func all(results ...any) []any { return results }

func (r request) key(prefix string) string { return gossip.MakeKey(prefix, fmt.Sprint(r.rand.IntN(3))) }
func (r request) item() gossip.Key[int]    { return item.For(fmt.Sprint(r.rand.IntN(3))) }
func (r request) value() []byte            { return fmt.Append(nil, r.rand.IntN(1000)) }

func (r request) peer() gossip.NodeID {
	list := r.Members()
	if len(list) == 0 {
		return r.GetNodeID()
	}
	return list[r.rand.IntN(len(list))].NodeID
}

func (r request) bulk() map[string]gossip.Info {
	return map[string]gossip.Info{r.key("bulk"): {Value: make([]byte, r.rand.IntN(40<<10)), Stamp: r.Clock().Now()}}
}

// operations are what clients do. Each returns its results.
var operations = []func(r request) []any{
	// Writes.
	func(r request) []any {
		return all(r.Put(r.ctx, r.key("kept"), r.value(), &gossip.WriteOptions{TTL: maybe(r.rand, time.Second), Stored: maybe(r.rand, true),
			Replicas: r.rand.IntN(3), Ephemeral: maybe(r.rand, true), SkipUnchanged: maybe(r.rand, true)}))
	},
	func(r request) []any {
		version := r.Clock().Now().Add(maybe(r.rand, time.Hour))
		return all(r.Put(r.ctx, r.key("kept"), r.value(), &gossip.WriteOptions{Version: version, Repair: maybe(r.rand, true)}),
			r.Put(r.ctx, r.key("kept"), r.value(), &gossip.WriteOptions{NoWait: true}))
	},
	func(r request) []any {
		return all(r.Delete(r.ctx, r.key("kept"), nil), r.Release(r.ctx, r.key("kept")), r.item().Remove(r.ctx, r, nil))
	},
	func(r request) []any {
		return all(r.AddInfo(r.key("kept"), r.value(), 0), r.AddInfoProto("proto", wrapperspb.Int32(1), time.Second),
			r.AddInfoProto(gossip.KeySystemConfig, &gossip.SystemConfig{}, 0), r.Sync(r.ctx), r.WaitStored(r.ctx))
	},
	func(r request) []any { return all(r.AddInfos(r.ctx, maps.All(r.bulk()))) },
	func(r request) []any { return all(r.Import(r.ctx, maps.All(r.bulk()))) },
	func(r request) []any {
		return all(r.item().Put(r.ctx, r, r.rand.IntN(3), nil), item.SetAll(r.ctx, r.Gossip, item.ReadFamily(r)),
			backend.For(r.host.String()).Put(r.ctx, r, r.Addr(), nil))
	},
	func(r request) []any {
		return all(r.view.Update(r.ctx, "0", func(n int, _ bool) (int, error) { return n + 1, nil }))
	},
	func(r request) []any {
		withdraw, err := r.Announce(r.ctx, r.key("online"), r.value())
		defer withdraw()
		withdrawItem, errItem := r.item().Announce(r.ctx, r, 7)
		defer withdrawItem()
		<-r.ctx.Done()
		return all(err, errItem)
	},

	// Reads and waits.
	func(r request) []any {
		value, err := r.GetInfo(r.key("kept"))
		n, errItem := r.item().Read(r)
		m, ok := r.view.Get("0")
		text, errJSON := r.GetInfosAsJSON()
		return all(value, err, n, errItem, m, ok, len(text), errJSON, maps.Collect(r.view.All()), r.view.Version(),
			maps.Collect(r.Infos("kept:")), maps.Collect(r.InfosAfter("item:", "item:0")), r.GetSystemConfig() != nil,
			r.GetInfoProto("proto", new(wrapperspb.Int32Value)), r.WriteInfosAsJSON(io.Discard, "item:"))
	},
	func(r request) []any { return all(r.Explain(r.key("kept"))) },
	func(r request) []any { return all(r.WaitFor(r.ctx, r.key("kept"), nil)) },
	func(r request) []any {
		return all(r.item().WaitFor(r.ctx, r.Gossip, func(n int) bool { return n > 0 }))
	},
	func(r request) []any {
		if r.other.Node == nil {
			return nil
		}
		key := r.key("kept")
		revision, err := r.Revision(r.ctx, key)
		if err != nil {
			return all(err)
		}
		r.other.observe("revision", r.other.WaitRevision(r.ctx, key, revision))
		return all(revision)
	},
	func(r request) []any {
		return all(r.WaitRestored(r.ctx), r.WaitReady(r.ctx), r.CheckReady())
	},
	func(r request) []any {
		missing, err := r.WaitMissing(r.ctx)
		return all(len(missing), err)
	},

	// Members.
	func(r request) []any {
		id := r.peer()
		m, ok := r.members.Member(id)
		d, err := r.GetNodeDescriptor(id)
		addr, errAddr := r.GetNodeIDAddress(id)
		return all(m.String(), ok, d.GetMeta(), err, fmt.Sprint(addr), errAddr, r.NodeName(id), r.MembersVersion(), r.members.Version(),
			fmt.Sprint(r.members.Members(), members.Owners(r.members.Living(), "key", 2, &members.OwnerOptions{SpreadZones: true})))
	},
	func(r request) []any {
		return all(r.SetMeta(r.value()), r.SetDraining(maybe(r.rand, true)), r.SetResolvers([]resolver.Resolver{r.host.Resolver()}))
	},
	func(r request) []any { return all(r.SetNodeDescriptor(&gossip.NodeDescriptor{Meta: r.value()})) },
	func(r request) []any {
		peer, err := r.Join(r.ctx, r.other.host.String())
		again, errAgain := r.Gossip.Join(r.ctx, r.other.host.Transport().Addr())
		return all(peer.NodeID, err, again.NodeID, errAgain)
	},
	func(r request) []any {
		_, err := r.Gossip.Gossip(r.ctx, &gossippb.Request{NodeId: 1000})
		return all(err)
	},

	// Calls, events, counters and rate limits.
	func(r request) []any { return all(echo.Call(r.ctx, r, r.peer(), r.rand.IntN(2))) },
	func(r request) []any { return all(r.Call(r.ctx, r.peer(), "hang", nil)) },
	func(r request) []any {
		q := echo.Query(r.ctx, r, 1, &calls.QueryOptions{Concurrency: r.rand.IntN(3), Filter: func(m members.Member) bool { return !m.Draining }})
		var order []gossip.NodeID
		for m := range q.Answers() {
			order = append(order, m.NodeID)
		}
		return all(order, q.Wait())
	},
	func(r request) []any {
		e := calls.For(r.Gossip)
		defer e.Unhandle("brief")
		err := e.Handle("brief", func(context.Context, calls.Caller, []byte) ([]byte, error) { return nil, nil }, nil)
		_, errCall := e.Call(r.ctx, r.peer(), "brief", nil)
		return all(err, errCall, calls.MayHaveRun(errCall), len(e.Members()), e.Stats(), e.MethodStats())
	},
	func(r request) []any {
		var errs []any
		for n := range 8 { // more than the topic's capacity
			errs = append(errs, news.Publish(r.ctx, r, n))
		}
		return append(errs, r.Publish(r.ctx, "raw", r.value(), &events.Options{Replicas: 1}))
	},
	func(r request) []any {
		bus := events.For(r.Gossip)
		from, err := bus.Position("raw")
		typed, errTyped := news.Position(bus)
		results := all(err, typed, errTyped, bus.Publish(r.ctx, "raw", nil, nil), bus.Stats())
		if resumed, err := bus.Subscribe(r.ctx, "raw", &events.SubscribeOptions{From: from}); err == nil {
			for e := range resumed {
				results = append(results, describeEvent(e))
			}
		}
		return results
	},
	func(r request) []any {
		c := r.counters[r.rand.IntN(len(r.counters))]
		c.Add(1)
		if r.rand.IntN(4) == 0 {
			return all(c.Delete(r.ctx))
		}
		return all(c.Value(), c.Err())
	},
	func(r request) (results []any) {
		for _, l := range r.limiters {
			results = append(results, l.Allow("t"), l.AllowN(r.key("tenant"), 4), l.Delay("t", 9), l.Stats().Tenants,
				l.SetLimit(5+r.rand.IntN(10), time.Second), l.SetTenantLimit("t", r.rand.IntN(20), time.Second),
				l.SetAllowance(r.rand.Float64()))
		}
		return results
	},
	func(r request) (results []any) {
		for _, l := range r.limiters {
			w := httptest.NewRecorder()
			ratelimit.Handler(l, ratelimit.ByAddress, http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
			results = append(results, l.Decide("t", 2), w.Code, w.Header())
		}
		return results
	},

	// Presence.
	func(r request) []any {
		roster, user := r.rosters[r.rand.IntN(len(r.rosters))], r.key("user")
		session, err := roster.Enter(r.ctx, "lobby", user, 1)
		if err != nil {
			return all(err)
		}
		defer session.Leave()
		err = session.Update(r.ctx, 2)
		<-r.ctx.Done()
		return all(err, roster.List("lobby"), roster.Count("lobby"), roster.Nodes("lobby", user))
	},

	// Monitoring.
	func(r request) []any {
		status := r.Status()
		return all(r.Stats(), r.Usage(), len(r.Callbacks()), r.Incoming(), r.Outgoing(), r.MaxHops(), status.Infos, status.Partitioned,
			isClosed(r.Connected()), isClosed(r.Done()))
	},
	func(r request) []any {
		page, ready := httptest.NewRecorder(), httptest.NewRecorder()
		r.page.ServeHTTP(page, httptest.NewRequestWithContext(r.ctx, "GET", "/", nil))
		bootstrap := httptest.NewRequest("POST", "http://localhost/?bootstrap", nil)
		grapevine.OperatorHandler(r.Node).ServeHTTP(ready, bootstrap)
		probe := httptest.NewRecorder()
		grapevine.ReadyHandler(r.Node).ServeHTTP(probe, httptest.NewRequest("GET", "/", nil))
		return all(page.Code, ready.Code, probe.Code)
	},
}

// disruptions are the operations that end a node or one of its parts.
var disruptions = []func(r request) []any{
	func(r request) []any { return all(r.Shutdown(r.ctx)) },
	func(r request) []any { return all(r.Stop(r.ctx)) },
	func(r request) []any { return all(r.Gossip.Shutdown(r.ctx)) },
	func(r request) []any { return all(r.Gossip.Stop(r.ctx)) },
	func(r request) []any { return all(r.Close()) },
	func(r request) []any { return all(r.Leave(r.ctx)) },
	func(r request) []any { return all(r.members.Forget(r.peer())) },
	func(r request) []any {
		id := r.peer()
		err := r.Bar(id, "test")
		<-r.ctx.Done()
		return all(err, r.Unbar(id))
	},
	func(r request) []any {
		for _, l := range slices.Backward(r.limiters) {
			l.Close()
		}
		return nil
	},
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

package featuretest_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"time"

	grpcresolvers "google.golang.org/grpc/resolver"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/grpcresolver"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
)

const hosts = 4

var (
	item    = gossip.NewKey("item", gossip.JSON[int](), &gossip.KeyOptions{TTL: 10 * time.Second, MaxSize: 100, SkipUnchanged: true})
	backend = gossip.NewKey("backend", gossip.JSON[string](), &gossip.KeyOptions{Ephemeral: true})
	echo    = calls.NewMethod("echo", gossip.JSON[int](), gossip.JSON[int](), &calls.Options{MaxConcurrent: 2, MaxSize: 1 << 10})
	news    = events.NewTopic("news", gossip.JSON[int](), &events.Options{Capacity: 4, Retention: time.Minute})
)

// An app is one run of a host. Its goroutines pass everything that they learn to observe.
type app struct {
	*grapevine.Node // nil if the node could not start

	host       *gossiptest.Host
	database   *gossiptest.Database // nil unless the nodes share a store
	transcript *transcript
	counters   []*counter.Counter
	limiters   []*ratelimit.Limiter
	rosters    []*presence.Roster[int]
	view       *gossip.View[int]
	members    *members.View
	page       http.Handler
	cleanups   []func() // called in turn after the node has stopped
}

// observe adds what a goroutine has learned, and when, to the transcript of the run.
func (a *app) observe(who string, results ...any) {
	for i, r := range results {
		if err, ok := r.(error); ok {
			results[i] = err.Error()
		}
	}
	text, err := json.Marshal(results)
	if err != nil {
		panic(err)
	}
	// The timer does not fire if the host has crashed, after which its goroutines are no longer scheduled.
	a.host.Clock().AfterFunc(0, func() { a.transcript.add(fmt.Sprintf("%v %v %s: %s", a.host.Sim().Now(), a.host, who, text)) })
}

// follow observes all items on a new goroutine.
func follow[T any](a *app, who string, items iter.Seq[T], describe func(T) any) {
	go func() {
		for item := range items {
			a.observe(who, describe(item))
		}
	}()
}

func whole[T any](v T) any { return v }

func newApp(h *gossiptest.Host, db *gossiptest.Database, t *transcript) *app {
	a, r := &app{host: h, database: db, transcript: t}, h.Rand()
	ctx, cancel := context.WithTimeout(h.Sim().Context(), 6*time.Second+time.Duration(h.Index()))
	defer cancel()
	if _, err := grapevine.Start(ctx, a.config(r)); errors.Is(err, gossip.ErrConfig) || a.database != nil && errors.Is(err, gossip.ErrOtherStore) {
		h.Sim().Fatal(err)
	} else if err != nil { // a store is failing, or the seeds are down
		a.cleanUp()
		a.Node = nil
	}
	return a
}

func (a *app) Run(ctx context.Context) error {
	if a.Node != nil {
		_ = a.Node.Run(ctx) // an operation may have stopped or banned the node
	}
	a.cleanUp()
	<-ctx.Done()
	return nil
}

func (a *app) cleanUp() {
	for _, f := range a.cleanups {
		f()
	}
	a.cleanups = nil
}

// maybe returns v half of the time, and otherwise the zero value.
func maybe[T any](r *rand.Rand, v T) (zero T) {
	if r.IntN(2) == 0 {
		return zero
	}
	return v
}

// config draws a configuration. The settings of the store are the same in every run of the host.
func (a *app) config(r *rand.Rand) grapevine.Config {
	h := a.host
	fixed := rand.New(rand.NewPCG(h.Sim().Seed(), uint64(h.Index())))
	cfg := grapevine.Config{
		Host: h, Cluster: "features", Name: maybe(fixed, h.String()), Dir: maybe(fixed, "data"), Setup: a.setUp(maybe(r, true)),
		Zone: maybe(r, fmt.Sprint("zone-", h.Index()%2)), DialOnly: h.Index() == hosts-1 && maybe(r, true),
		Meta: maybe(r, []byte("meta")), WaitReady: maybe(r, true), Logger: maybe(r, slog.New(slog.DiscardHandler)),
		Clock: h.Clock(), Resolvers: maybe(r, []resolver.Resolver{h.Resolver()}), Seeds: []string{"10.0.0.2:7946"},
	}
	cfg.DialOnly = cfg.DialOnly && cfg.Name != ""
	switch r.IntN(3) { // the host replaces the settings of the network
	case 0:
		cfg.Transport = h.Transport()
	case 1:
		cfg.Listen, cfg.TLS, cfg.AllowPlaintext = ":7946", &tls.Config{}, true
	default:
		cfg.Advertise, cfg.Keys = "10.0.0.1:7946", [][]byte{[]byte("0123456789abcdefghijklmnopqrstuv")}
	}
	if cfg.Dir != "" {
		cfg.Persist = []string{"item:", "kept:", "hits:"}
	} else {
		cfg.Store = maybe(fixed, h.Store())
	}
	if a.database != nil {
		cfg.Dir, cfg.Store, cfg.SharedStore = "", a.database.Connect(h, nil), true
		cfg.Keys = nil // nodes that share a store must agree on their keys
	}
	cfg.Configure = func(c *gossip.Config) {
		c.MaxPeers, c.MaxDialOnlyPeers, c.Parents = maybe(r, 2), maybe(r, 1), maybe(r, 2)
		c.Interval, c.KeepSentinel, c.Seed = maybe(r, 20*time.Millisecond), maybe(r, true), r.Uint64()|1
		c.Limits = gossip.Limits{Key: 200, Value: 64 << 10, Frame: maybe(r, 1<<20), Infos: maybe(r, 300), Origins: maybe(r, 100),
			Commands: maybe(r, 200), CommandBytes: maybe(r, 1<<20), Tombstones: maybe(r, 10), Bytes: maybe[int64](r, 4<<20),
			WriterBytes: maybe[int64](r, 2<<20), WriteRate: maybe(r, 200)}
		c.Timers = gossip.Timers{Ping: time.Second, Advert: maybe(r, 100*time.Millisecond), Graft: maybe(r, 200*time.Millisecond),
			Pace: maybe(r, time.Millisecond), Resolve: maybe(r, 5*time.Second), TombstoneTTL: time.Hour, MaxSkew: maybe(r, time.Second),
			Sentinel: maybe(r, 10*time.Second), ClusterID: maybe(r, time.Minute), Dial: maybe(r, 2*time.Second),
			Shutdown: maybe(r, 3*time.Second), Quiet: maybe(r, 5*time.Second), Counter: 500 * time.Millisecond}
		c.ProtectDeletions = []string{"kept:"}
		c.Observer = &gossip.Observer{
			LinkUp:      func(p gossip.Peer) { a.observe("link up", p.NodeID) },
			LinkDown:    func(p gossip.Peer) { a.observe("link down", p.NodeID) },
			Refused:     func(err *gossip.RefusedError) { a.observe("refused", err) },
			InfoRefused: func(key string, err error) { a.observe("info refused", key, err) },
		}
	}
	return cfg
}

// setUp returns the function that starts everything that runs in the background. It starts each thing twice with the same
// arguments, because a simulator can hardly tell such twins apart.
func (a *app) setUp(bootstrap bool) func(*grapevine.Node) error {
	return func(node *grapevine.Node) (err error) {
		a.Node = node
		if bootstrap {
			err = node.Bootstrap()
		}
		for _, twin := range []string{"a", "b"} {
			err = errors.Join(err, a.watchEntries(twin), a.watchOthers(twin), a.startServices(twin))
		}
		return errors.Join(err, item.ShowAsJSON(node.Gossip),
			echo.Handle(node, func(ctx context.Context, from calls.Caller, n int) (int, error) {
				a.observe("echo", from.NodeID, n)
				return n, news.Publish(ctx, node, n)
			}),
			node.Handle("hang", func(ctx context.Context, _ calls.Caller, _ []byte) ([]byte, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			}, nil))
	}
}

// start runs a function that registers something and returns an iterator, and follows that iterator.
func start[T any](a *app, errs *[]error, who string, describe func(T) any) func(iter.Seq[T], error) {
	return func(items iter.Seq[T], err error) {
		*errs = append(*errs, err)
		if err == nil {
			follow(a, who, items, describe)
		}
	}
}

func (a *app) watchEntries(twin string) error {
	var errs []error
	ctx := context.Background()
	keyEvent := func(e gossip.KeyEvent[int]) any { return []any{e.Kind, e.Suffix, e.Value} }
	start(a, &errs, "watch "+twin, whole[gossip.Event])(a.Watch(ctx, "kept:", &gossip.WatchOptions{Prefix: true, Mark: true, Sync: true}))
	start(a, &errs, "every "+twin, whole[gossip.Event])(
		a.Watch(ctx, "^online:", &gossip.WatchOptions{Every: true, Buffer: 2, Redundant: true, SkipOwn: true}))
	start(a, &errs, "batches "+twin, whole[[]gossip.Event])(a.WatchBatches(ctx, "^bulk:", nil))
	start(a, &errs, "follow "+twin, keyEvent)(item.For("0").Follow(ctx, a, nil))
	start(a, &errs, "family "+twin, keyEvent)(item.FollowFamily(ctx, a, nil))
	_, err := a.RegisterCallback("^kept:", func(key string, value []byte) { a.observe("callback "+twin, key, value) })
	_, err2 := a.RegisterSystemConfigCallback(func(*gossip.SystemConfig) { a.observe("system config " + twin) })
	if a.view, _ = item.View(a.Gossip, &gossip.ViewOptions[int]{SkipGone: true, KeepWhenCutOff: true,
		Version: func(int) time.Time { return a.Clock().Now() }}); a.view != nil {
		start(a, &errs, "view "+twin, whole[[]string])(a.view.Changes(ctx))
	}
	return errors.Join(append(errs, err, err2)...)
}

func (a *app) watchOthers(twin string) (err error) {
	var errs []error
	ctx := context.Background()
	memberEvent := func(e members.Event) any { return e.String() }
	follow(a, "members "+twin, a.WatchMembers(ctx), memberEvent)
	start(a, &errs, "news "+twin, describeEvent[int])(news.Subscribe(ctx, a, &events.SubscribeOptions{Replay: true,
		Progress: func(p events.Position) { a.observe("progress "+twin, p) }}))
	start(a, &errs, "raw "+twin, describeEvent[[]byte])(a.Subscribe(ctx, "raw", nil))

	view, err := members.New(a.Gossip, &members.Options{Forget: 5 * time.Second})
	a.members = view
	if err != nil {
		return err
	}
	if twin == "a" {
		_, err = view.Start(ctx) // stops with the node
	} else {
		go view.Run(ctx)
	}
	follow(a, "own members "+twin, view.Watch(ctx), memberEvent)
	history := new(inspect.History)
	go history.Follow(ctx, view)
	history.LinkDown(gossip.Peer{})
	a.page = inspect.Handler(a.Gossip, &inspect.Options{History: history, HideValues: []string{"kept:"},
		Allow: func(*http.Request) bool { return true }})
	return errors.Join(append(errs, err)...)
}

func describeEvent[T any](e events.Event[T]) any {
	v, err := e.Value()
	return []any{v, fmt.Sprint(err), e.Position}
}

func (a *app) startServices(twin string) error {
	hits, err1 := counter.New(a.Gossip, "hits")
	recent, err2 := counter.NewExpiring(a.Gossip, "recent", 5*time.Second)
	limiter, err3 := ratelimit.New(a.Gossip, "api-"+twin, 10, time.Second)
	a.counters, a.limiters = append(a.counters, hits, recent), append(a.limiters, limiter)
	errs := []error{err1, err2, err3, a.startRoster(twin)}
	address := func(s string) string { return s }
	for _, b := range []grpcresolvers.Builder{grpcresolver.New(a.Gossip, backend, address),
		grpcresolver.NewWithLimit(a.Gossip, backend, address, 3*time.Second)} {
		var target grpcresolvers.Target
		target.URL.Path = "/backend"
		r, err := b.Build(target, grpcClient{app: a, who: fmt.Sprint("gRPC ", twin, len(errs))}, grpcresolvers.BuildOptions{})
		errs = append(errs, err)
		if err == nil {
			a.cleanups = append(a.cleanups, r.Close)
		}
	}
	return errors.Join(errs...)
}

func (a *app) startRoster(twin string) error {
	roster, err := presence.New(a.Gossip, "room", gossip.JSON[int](), &presence.Options{RestartDelay: 5 * time.Second})
	if err != nil {
		return err
	}
	a.rosters = append(a.rosters, roster)

	_, lobby, err1 := roster.Follow(context.Background(), "lobby")
	_, everywhere, err2 := roster.FollowAll(context.Background())
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	follow(a, "lobby "+twin, lobby, whole)
	follow(a, "rooms "+twin, everywhere, whole)
	return nil
}

// A grpcClient observes what a resolver reports.
type grpcClient struct {
	grpcresolvers.ClientConn
	app *app
	who string
}

func (c grpcClient) UpdateState(s grpcresolvers.State) error {
	c.app.observe(c.who, fmt.Sprint(s.Addresses, s.Endpoints))
	return nil
}

func (c grpcClient) ReportError(err error) { c.app.observe(c.who, err) }

// Package limiters holds the rate limiters of a daemon. It decides requests, and follows the keys with the tenants' own limits.
package limiters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"sync"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/throttle"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
)

// Config declares the rate limiters of a daemon.
type Config struct {
	// Rates has the default rate of each limiter, by its name.
	Rates map[string]api.Rate

	// Allowances has the shares for [ratelimit.Limiter.SetAllowance], by the limiter's name. A limiter without an entry keeps
	// the library's default.
	Allowances map[string]float64

	// Tenants is the number of buckets at which a limiter refuses new tenants. Zero means that it never does, and evicts
	// buckets at the library's limit instead.
	Tenants int

	// TenantName is the maximum length of a tenant's name in bytes. Zero means DefaultTenantName.
	TenantName int
}

// DefaultTenantName is the default of Config.TenantName.
const DefaultTenantName = 256

// ErrTooManyTenants reports that a limiter refuses a new tenant because of Config.Tenants.
var ErrTooManyTenants = errors.New("too many tenants")

// A Set holds the rate limiters of a daemon. It is safe for concurrent use. Decisions require Start.
type Set struct {
	node   *gossip.Gossip
	cfg    Config
	byName map[string]*limiter // filled by Start, and constant afterward
	loaded chan struct{}       // closed once the limiters have the tenants' limits from the store

	unknownLog, pathLog, headerLog, addressLog throttle.Log // for the mistakes of proxies and clients

	mu        sync.Mutex                 // guards malformed
	malformed map[string]map[string]bool // by limiter, the tenants whose keys have no effect
}

// A limiter is a rate limiter that follows the keys with its tenants' own limits.
type limiter struct {
	*ratelimit.Limiter
	name   string
	prefix string // of the tenants' keys

	malformedLog, fullLog throttle.Log
}

// New returns the limiters that cfg declares on the node g.
func New(g *gossip.Gossip, cfg Config) *Set {
	cfg.TenantName = cmp.Or(cfg.TenantName, DefaultTenantName)
	return &Set{node: g, cfg: cfg, byName: make(map[string]*limiter), loaded: make(chan struct{})}
}

// Start starts the limiters. It must be called before the node starts, and stop after the node has stopped.
func (s *Set) Start() (stop func(), err error) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	stop = func() {
		cancel()
		wg.Wait()
	}

	for name := range s.cfg.Rates {
		l, changes, err := s.newLimiter(ctx, name)
		if err != nil {
			stop()
			return nil, err
		}
		s.byName[name] = l
		wg.Go(func() { s.follow(l, changes) })
	}

	wg.Go(func() {
		defer close(s.loaded)
		if len(s.byName) > 0 && s.node.WaitRestored(ctx) == nil {
			_ = s.node.Sync(ctx) // fails only if the node is stopping
		}
	})
	return stop, nil
}

// newLimiter returns the named limiter, and the changes of its tenants' keys until ctx is done.
func (s *Set) newLimiter(ctx context.Context, name string) (*limiter, iter.Seq[gossip.Event], error) {
	rate := s.cfg.Rates[name]
	shared, err := ratelimit.New(s.node, name, rate.Limit, rate.Period)
	if share, ok := s.cfg.Allowances[name]; ok && err == nil {
		err = shared.SetAllowance(share)
	}
	if err != nil {
		return nil, nil, err
	}
	l := &limiter{Limiter: shared, name: name, prefix: "limit:" + name + ":"}
	changes, err := s.node.Watch(ctx, l.prefix, &gossip.WatchOptions{Prefix: true, Sync: true})
	return l, changes, err
}

// Decide charges a tenant of the named limiter, and adds the headers that describe the result to h.
//
// It does not require the node to be ready. A daemon that is cut off still limits the requests of its proxy, whereas an error
// would make the proxy admit or refuse all of them.
func (s *Set) Decide(h http.Header, name, tenant string, cost int) (ratelimit.Result, error) {
	l := s.byName[name]
	if l == nil {
		if s.unknownLog.IsDue() {
			slog.Warn("a request names an unknown limiter; correct the proxy or the client, or declare it with --rate-limits",
				"limiter", fmt.Sprintf("%.80s", name), "declared", s.names())
		}
		return ratelimit.Result{}, fmt.Errorf("unknown limiter %.80q: declare it with --rate-limits", name)
	}
	if err := s.checkTenant(tenant); err != nil {
		return ratelimit.Result{}, err
	}

	<-s.loaded
	if cost > 0 && !s.hasRoomFor(l, tenant) {
		if l.fullLog.IsDue() {
			slog.Warn("a rate limiter refuses new tenants; raise --max-tenants, or give the node more memory",
				"limiter", name, "max_tenants", s.cfg.Tenants)
		}
		return ratelimit.Result{}, fmt.Errorf("%w: the limit is %d: start the daemon with more memory or a larger --max-tenants",
			ErrTooManyTenants, s.cfg.Tenants)
	}
	result := l.Decide(tenant, cost)
	if cost > 1 && result.RetryAfter == ratelimit.InfDuration {
		return result, fmt.Errorf("the cost %d exceeds the tenant's limit of %d, so a retry cannot succeed", cost, result.Limit)
	}
	if cost > 1 {
		// Count in requests of this cost, so that the headers promise none that would be refused. The limit is at least 1 even
		// if the node has only its share of it.
		result.Limit = max(result.Limit/cost, 1)
		result.Remaining /= cost
	}

	noTenant := func(*http.Request) string { return "" }
	noNext := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	ratelimit.Handler(decided(result), noTenant, noNext).ServeHTTP(headersOnly(h), nil)
	return result, nil
}

// checkTenant returns an error if no request may name tenant.
func (s *Set) checkTenant(tenant string) error {
	switch {
	case tenant == "":
		return errors.New("empty tenant: specify whose limit to charge")
	case len(tenant) > s.cfg.TenantName:
		return fmt.Errorf("the tenant's name has %d bytes, and the limit is %d: "+
			"shorten it, or start the daemon with a larger --max-tenant-name", len(tenant), s.cfg.TenantName)
	}
	return nil
}

// hasRoomFor reports whether l may charge a tenant under --max-tenants. A flood of new names does not affect the tenants
// that already have a bucket or their own limit.
func (s *Set) hasRoomFor(l *limiter, tenant string) bool {
	if s.cfg.Tenants == 0 || l.Stats().Tenants < s.cfg.Tenants || l.Decide(tenant, 0).FullAfter > 0 {
		return true
	}
	_, err := s.node.GetInfo(l.prefix + tenant)
	return err == nil
}

// decided lets [ratelimit.Handler] describe a result that is already known.
type decided ratelimit.Result

func (d decided) Decide(string, int) ratelimit.Result { return ratelimit.Result(d) }

// headersOnly is a ResponseWriter that discards the status and the body.
type headersOnly http.Header

func (h headersOnly) Header() http.Header          { return http.Header(h) }
func (headersOnly) WriteHeader(int)                {}
func (headersOnly) Write(text []byte) (int, error) { return len(text), nil }

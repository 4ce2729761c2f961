package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
)

// RateLimits declares the rate limiters of a daemon.
type RateLimits struct {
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

// DefaultTenantName is the default of RateLimits.TenantName.
const DefaultTenantName = 256

var errTooManyTenants = errors.New("too many tenants")

// limiters holds the state of a daemon's rate limiters.
type limiters struct {
	byName map[string]*limiter // set by startLimiters, and constant afterward
	loaded chan struct{}       // closed once the limiters have the tenants' limits from the store

	mu        sync.Mutex                 // guards malformed
	malformed map[string]map[string]bool // by limiter, the tenants whose keys have no effect
}

// A limiter is a rate limiter that follows the keys with its tenants' own limits.
type limiter struct {
	*ratelimit.Limiter
	name   string
	prefix string // of the tenants' keys

	malformedLog, fullLog throttle
}

// startLimiters creates the limiters, and serves s.Proxies. It must be called before the node starts, and stop after the
// node has stopped. Proxies thus get decisions for as long as the node drains.
func (s *Server) startLimiters() (stop func(), err error) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	stop = func() {
		cancel()
		wg.Wait()
	}

	s.limiters.byName = make(map[string]*limiter)
	for name, rate := range s.RateLimits.Rates {
		l := &limiter{name: name, prefix: "limit:" + name + ":"}
		l.Limiter, err = ratelimit.New(s.Node, name, rate.Limit, rate.Period)
		if err != nil {
			stop()
			return nil, err
		}
		if share, ok := s.RateLimits.Allowances[name]; ok {
			if err := l.SetAllowance(share); err != nil {
				stop()
				return nil, err
			}
		}
		changes, err := s.Node.Watch(ctx, l.prefix, &gossip.WatchOptions{Prefix: true, Sync: true})
		if err != nil {
			stop()
			return nil, err
		}
		s.limiters.byName[name] = l
		wg.Go(func() { s.limiters.follow(l, changes) })
	}

	s.limiters.loaded = make(chan struct{})
	wg.Go(func() {
		defer close(s.limiters.loaded)
		if len(s.limiters.byName) > 0 && s.Node.WaitRestored(ctx) == nil {
			_ = s.Node.Sync(ctx) // fails only if the node is stopping
		}
	})
	if s.Proxies != nil {
		wg.Go(func() { serveProxies(ctx, s.Proxies, s.decideForProxy) })
	}
	return stop, nil
}

// follow applies the changes of the tenants' keys to l. A malformed value restores the default. Keeping the previous limit
// would make a daemon that starts later disagree with the others.
func (ls *limiters) follow(l *limiter, changes iter.Seq[gossip.Event]) {
	for e := range changes {
		var own api.Rate // the zero value restores the default
		var parseErr error
		if e.Kind == gossip.Added || e.Kind == gossip.Updated {
			own, parseErr = api.ParseRate(string(e.Info.Value))
		}
		tenant := strings.TrimPrefix(e.Key, l.prefix)
		err := errors.Join(parseErr, l.SetTenantLimit(tenant, own.Limit, own.Period))

		ls.setMalformed(l.name, tenant, err != nil)
		if err != nil && l.malformedLog.isDue() {
			slog.Warn("a tenant has the default rate limit instead of its own; correct or delete its key", "key", e.Key, "err", err)
		}
	}
}

func (ls *limiters) setMalformed(name, tenant string, is bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if !is {
		delete(ls.malformed[name], tenant)
		return
	}
	if ls.malformed == nil {
		ls.malformed = make(map[string]map[string]bool)
	}
	if ls.malformed[name] == nil {
		ls.malformed[name] = make(map[string]bool)
	}
	ls.malformed[name][strings.Clone(tenant)] = true // the original shares its memory with the value
}

// countMalformed returns the number of tenants of the named limiter whose keys have no effect, and the first of them.
func (ls *limiters) countMalformed(name string) (n int, first string) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for tenant := range ls.malformed[name] {
		if n == 0 || tenant < first {
			first = tenant
		}
		n++
	}
	return n, first
}

// decide charges a tenant of the named limiter, and adds the headers that describe the result to h.
//
// It does not require the node to be ready. A daemon that is cut off still limits its own requests, whereas an error
// would make a proxy admit or refuse all of them.
func (s *Server) decide(h http.Header, name, tenant string, cost int) (ratelimit.Result, error) {
	l, longest := s.limiters.byName[name], cmp.Or(s.RateLimits.TenantName, DefaultTenantName)
	switch {
	case l == nil:
		return ratelimit.Result{}, fmt.Errorf("unknown limiter %.80q: declare it with --rate-limits", name)
	case tenant == "":
		return ratelimit.Result{}, errors.New("empty tenant: specify whose limit to charge")
	case len(tenant) > longest:
		return ratelimit.Result{}, fmt.Errorf("the tenant's name has %d bytes, and the limit is %d: "+
			"shorten it, or start the daemon with a larger --max-tenant-name", len(tenant), longest)
	}

	<-s.limiters.loaded
	if cost > 0 && !s.hasRoomFor(l, tenant) {
		if l.fullLog.isDue() {
			slog.Warn("a rate limiter refuses new tenants; raise --max-tenants, or give the node more memory",
				"limiter", name, "max_tenants", s.RateLimits.Tenants)
		}
		return ratelimit.Result{}, fmt.Errorf("%w: the limit is %d: start the daemon with more memory or a larger --max-tenants",
			errTooManyTenants, s.RateLimits.Tenants)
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

// hasRoomFor reports whether l may charge a tenant under --max-tenants. A flood of new names does not affect the tenants
// that already have a bucket or their own limit.
func (s *Server) hasRoomFor(l *limiter, tenant string) bool {
	if s.RateLimits.Tenants == 0 || l.Stats().Tenants < s.RateLimits.Tenants || l.Decide(tenant, 0).FullAfter > 0 {
		return true
	}
	_, err := s.Node.GetInfo(l.prefix + tenant)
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

// allow serves the route of the control API, whose caller names the tenant.
func (s *Server) allow(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	cost, err := parseCost(query)
	if err != nil {
		respondError(w, r, err)
		return
	}
	result, err := s.decide(w.Header(), query.Get("limiter"), query.Get("tenant"), cost)
	if err != nil {
		respondError(w, r, err)
		return
	}

	w.Header().Set("Content-Type", "application/json")
	d := api.Decision{Allowed: true, Limit: result.Limit, Remaining: result.Remaining}
	if !result.Allowed {
		d = api.Decision{Limit: result.Limit, RetryAfter: result.RetryAfter.Seconds(), Error: "too many requests"}
		w.WriteHeader(http.StatusTooManyRequests)
	}
	writeJSON(w, d, "\n") // fails only if the client disconnected
}

// parseCost returns the cost of a request to [api.AllowPath]. It rejects repeated parameters even without --strict, because
// they are a sign that the caller has not escaped a name that its own client chose.
func parseCost(query url.Values) (int, error) {
	for _, name := range []string{"limiter", "tenant", "cost"} {
		if len(query[name]) > 1 {
			return 0, errors.New("repeated parameter " + name + ": specify it only once, and escape & as %26")
		}
	}
	if !query.Has("cost") {
		return 1, nil
	}
	cost, err := strconv.Atoi(query.Get("cost"))
	if err != nil || cost < 0 {
		return 0, fmt.Errorf("invalid cost %.40q: specify a number of requests, such as 5", query.Get("cost"))
	}
	return cost, nil
}

// reportPrefix begins the keys under which limiters report to each other.
const reportPrefix = "ratelimit:"

// reportKey matches those keys, and captures the ID of their writer.
var reportKey = regexp.MustCompile(`^ratelimit:.+:(\d+)(?::stopping)?$`)

// isReport reports whether a rate limiter on any node has written an entry, which it does up to four times a second.
//
// The prefix cannot be reserved, because clients may keep their own data in keys such as "ratelimit:user:7". A report
// differs from those in that it expires, that its key has the ID of its writer, and that its value begins with a version
// byte, which is no text.
func isReport(key string, info gossip.Info) bool {
	if !strings.HasPrefix(key, reportPrefix) || info.TTL == 0 || len(info.Value) == 0 || info.Value[0] >= '\t' {
		return false
	}
	match := reportKey.FindStringSubmatch(key)
	return match != nil && match[1] == strconv.FormatUint(uint64(info.NodeID), 10)
}

// hidesReport reports whether a listing or a watch of prefix omits an entry because it is a limiter's report.
func hidesReport(prefix, key string, info gossip.Info) bool {
	return !strings.HasPrefix(prefix, reportPrefix) && isReport(key, info)
}

// A reportFilter has the keys of the current reports that a watch has omitted. The end of an entry has no value and no TTL,
// so only this set tells the end of a report from that of a client's key.
type reportFilter map[string]bool

// hides reports whether a watch of prefix omits e. It must be called for each event of the watch.
func (f reportFilter) hides(prefix string, e gossip.Event) bool {
	wasHidden := f[e.Key]
	delete(f, e.Key)
	if e.Kind != gossip.Added && e.Kind != gossip.Updated {
		return wasHidden
	}
	if !hidesReport(prefix, e.Key, e.Info) {
		return false
	}
	f[strings.Clone(e.Key)] = true // the original shares its memory with the value
	return true
}

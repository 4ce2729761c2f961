package config

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/server"
)

const (
	// maxLimiters bounds the items of --rate-limits. Each limiter has its own member list, reports and metrics.
	maxLimiters = 64

	// maxTenantName is the largest value of --max-tenant-name, in bytes. An escaped name of that size fits in a URL.
	maxTenantName = 16 << 10

	// A limiter holds up to libraryTenants buckets of about bucketBytes each before it evicts any.
	libraryTenants = 1 << 18
	bucketBytes    = 200
)

// limiterName matches the names that need no escaping in a path, and that cannot be confused with a tenant in a key.
var limiterName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// parseRateLimits sets s.RateLimits. It must be called after detectMemory. The returned error lists every problem found.
func (s *Settings) parseRateLimits() error {
	var errs []error
	bad := func(is bool, problem string) {
		if is {
			errs = append(errs, errors.New(problem))
		}
	}
	bad(len(s.limiters) > maxLimiters, fmt.Sprintf("--rate-limits has more than %d limiters: give tenants their own limits instead", maxLimiters))
	bad(s.ProxyAPI != "" && len(s.limiters) == 0, "--proxy-api requires --rate-limits")
	bad(s.ProxyAPIGroup != "" && s.ProxyAPI == "", "--proxy-api-group requires --proxy-api")
	bad(s.maxTenants < 0, "--max-tenants must not be negative")
	bad(s.maxTenantName > maxTenantName, "--max-tenant-name exceeds 16KiB: lower it, and pass a hash of a longer name")

	rates := make(map[string]api.Rate)
	for _, item := range s.limiters {
		name, text, hasRate := strings.Cut(item, "=")
		rate, err := api.ParseRate(text)
		_, isRepeated := rates[name]
		switch {
		case !hasRate || !limiterName.MatchString(name):
			err = fmt.Errorf("invalid limiter %.80q: use a value such as api=600/1m, "+
				"whose name has up to 64 letters, digits, dots, dashes and underscores", item)
		case isRepeated:
			err = fmt.Errorf("the limiter %s is declared twice: remove one of them", name)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("--rate-limits: %w", err))
		}
		rates[name] = rate
	}

	s.RateLimits = server.RateLimits{Rates: rates, Tenants: int(s.maxTenants), TenantName: int(s.maxTenantName)}
	if s.maxTenants == 0 && len(rates) > 0 {
		// The limiters share a quarter of the heap. If that holds all of their buckets, they evict instead of refusing.
		if fitting := s.memory.heap / 4 / bucketBytes / int64(len(rates)); fitting < libraryTenants {
			s.RateLimits.Tenants = int(fitting)
		}
	}
	return errors.Join(errs...)
}

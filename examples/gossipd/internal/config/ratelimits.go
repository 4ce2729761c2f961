package config

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/limiters"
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

// parseRateLimits sets s.RateLimits. It must be called after detectMemory. The returned error lists the problems found.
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
		name = strings.TrimSpace(name)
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

	allowances, err := parseAllowances(s.allowances, rates)
	errs = append(errs, err)

	s.RateLimits = limiters.Config{Rates: rates, Allowances: allowances, Tenants: int(s.maxTenants), TenantName: int(s.maxTenantName)}
	if s.maxTenants == 0 && len(rates) > 0 {
		// The limiters share a quarter of the heap. If that holds all of their buckets, they evict instead of refusing.
		if fitting := s.memory.Heap / 4 / bucketBytes / int64(len(rates)); fitting < libraryTenants {
			s.RateLimits.Tenants = int(fitting)
		}
	}
	return joinFirst(errs)
}

// parseAllowances parses the items of --rate-allowances, which must name limiters in rates. The returned error lists the
// invalid items.
func parseAllowances(items []string, rates map[string]api.Rate) (map[string]float64, error) {
	var errs []error
	allowances := make(map[string]float64)
	for _, item := range items {
		name, text, _ := strings.Cut(item, "=")
		name = strings.TrimSpace(name)
		share, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
		isShare := err == nil && share >= 0 && share <= 1 // false for NaN
		_, isDeclared := rates[name]
		_, isRepeated := allowances[name]
		switch {
		case !isShare:
			err = fmt.Errorf("invalid allowance %.80q: use a limiter's name and a number from 0 to 1, such as api=0.5", item)
		case !isDeclared:
			err = fmt.Errorf("unknown limiter %.80q: declare it with --rate-limits", name)
		case isRepeated:
			err = fmt.Errorf("the limiter %s has two allowances: remove one of them", name)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("--rate-allowances: %w", err))
		}
		allowances[name] = share
	}
	return allowances, joinFirst(errs)
}

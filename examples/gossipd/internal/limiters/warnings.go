package limiters

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// ErrMalformed reports that the key of a tenant's limit does not hold a rate.
var ErrMalformed = errors.New("has no effect")

// CheckLimit returns an error if an entry appears to be meant as a tenant's limit, but will not have that effect. Keys that
// neither name a limiter nor hold a rate may be a client's own data, and so may all keys on a daemon without limiters.
//
// The error wraps ErrMalformed if the key names one of the limiters, and the value is not a rate.
func (s *Set) CheckLimit(key string, value []byte) error {
	kind, rest, _ := strings.Cut(key, ":")
	word := strings.Trim(kind, " \ufeff")
	if len(s.cfg.Rates) == 0 || !strings.EqualFold(word, "limit") && !strings.EqualFold(word, "limits") {
		return nil
	}
	name, tenant, _ := strings.Cut(rest, ":")
	_, isDeclared := s.cfg.Rates[name]
	_, err := api.ParseRate(string(value[:min(len(value), 1<<10)])) // no rate is nearly that long

	switch {
	case isDeclared && kind == "limit" && err != nil:
		return fmt.Errorf("the limit in %.128q %w: %v", key, ErrMalformed, err)
	case isDeclared && kind == "limit":
		err = s.checkTenant(tenant)
	case err != nil:
		return nil
	default:
		err = fmt.Errorf("use limit:LIMITER:TENANT, with one of this daemon's limiters: %.200s", s.names())
	}
	if err != nil {
		return fmt.Errorf("the limit in %.128q has no effect: %v", key, err)
	}
	if err := checkSpelling(tenant); err != nil {
		return fmt.Errorf("the limit in %.128q has no effect, unless requests name exactly this tenant: %v", key, err)
	}
	return nil
}

// names lists the limiters.
func (s *Set) names() string { return strings.Join(slices.Sorted(maps.Keys(s.cfg.Rates)), ", ") }

// checkSpelling returns an error if tenant looks like a pattern, or like an address that X-Forwarded-For never yields.
func checkSpelling(tenant string) error {
	if tenant != strings.TrimSpace(tenant) {
		return errors.New("remove the spaces around its name")
	}
	if strings.Contains(tenant, "*") {
		return errors.New("there are no wildcards, and --rate-limits sets the default")
	}
	address := tenant
	if prefix, err := netip.ParsePrefix(tenant); err == nil {
		address = prefix.Addr().String()
	}
	if want, ok := tenantAt(address); ok && want != tenant {
		return fmt.Errorf("X-Forwarded-For yields a single IPv4 address or an IPv6 /64, such as %s", want)
	}
	return nil
}

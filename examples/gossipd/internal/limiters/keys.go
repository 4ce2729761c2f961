package limiters

import (
	"errors"
	"iter"
	"log/slog"
	"strings"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

// follow applies the changes of the tenants' keys to l. A malformed value restores the default. Keeping the previous limit
// would make a daemon that starts later disagree with the others.
func (s *Set) follow(l *limiter, changes iter.Seq[gossip.Event]) {
	for e := range changes {
		var own api.Rate // the zero value restores the default
		var parseErr error
		if e.Kind == gossip.Added || e.Kind == gossip.Updated {
			own, parseErr = api.ParseRate(string(e.Info.Value))
		}
		tenant := strings.TrimPrefix(e.Key, l.prefix)
		err := errors.Join(parseErr, l.SetTenantLimit(tenant, own.Limit, own.Period))

		s.setMalformed(l.name, tenant, err != nil)
		if err != nil && l.malformedLog.IsDue() {
			slog.Warn("a tenant has the default rate limit instead of its own; correct or delete its key", "key", e.Key, "err", err)
		}
	}
}

func (s *Set) setMalformed(name, tenant string, is bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !is {
		delete(s.malformed[name], tenant)
		return
	}
	if s.malformed == nil {
		s.malformed = make(map[string]map[string]bool)
	}
	if s.malformed[name] == nil {
		s.malformed[name] = make(map[string]bool)
	}
	s.malformed[name][strings.Clone(tenant)] = true // the original shares its memory with the value
}

// countMalformed returns the number of tenants of the named limiter whose keys have no effect, and the first of them.
func (s *Set) countMalformed(name string) (n int, first string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for tenant := range s.malformed[name] {
		if n == 0 || tenant < first {
			first = tenant
		}
		n++
	}
	return n, first
}

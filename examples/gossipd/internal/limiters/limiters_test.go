package limiters_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/limiters"
)

func newSet() *limiters.Set {
	return limiters.New(nil, limiters.Config{Rates: map[string]api.Rate{"api": {Limit: 10, Period: time.Hour}}})
}

func TestCheckLimit(t *testing.T) {
	for _, c := range []struct{ key, value, want string }{
		{"limit:api:ann", "100/h", ""},
		{"limit:api:192.0.2.1", "100/h", ""},
		{"limit:api:2001:db8::/64", "100/h", ""},
		{"limit:api:team:7/ann", "100/h", ""},
		{"limit:disk:ann", "10GB", ""},
		{"speed:api:ann", "100/h", ""},
		{"limit:api:ann", "0/1h", "does not block"},
		{"limit:api:ann", "", "invalid rate"},
		{"limit:api:2001:db8::7", "100/h", "such as 2001:db8::/64"},
		{"limit:api:2001:DB8:0:0::/64", "100/h", "such as 2001:db8::/64"},
		{"limit:api:2001:db8::/48", "100/h", "such as 2001:db8::/64"},
		{"limit:api:192.0.2.0/24", "100/h", "single IPv4"},
		{"limit:api:192.0.2.1:80", "100/h", "such as 192.0.2.1"},
		{"limit:api:::ffff:192.0.2.1", "100/h", "such as 192.0.2.1"},
		{"limit:api:*", "100/h", "wildcards"},
		{"limit:api:ann\r", "100/h", "spaces"},
		{"limit:api", "100/h", "empty tenant"},
		{"limit:api:" + strings.Repeat("x", 300), "100/h", "--max-tenant-name"},
		{"limit:API:ann", "100/h", "limiters: api"},
		{"limits:api:ann", "100/h", "limiters: api"},
	} {
		err := newSet().CheckLimit(c.key, []byte(c.value))
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("CheckLimit(%q, %q) = %v, want %q", c.key, c.value, err, c.want)
		}
	}
}

// TestMistakesOfProxiesAreLoggedOnce begins with Caddy's health check, which must not use up the warning about a path.
func TestMistakesOfProxiesAreLoggedOnce(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged) // the default slog handler writes here
	synctest.Test(t, func(*testing.T) {
		s := newSet()
		for _, path := range slices.Repeat([]string{"/health", "/v1/alow", "/v1/allow/api/Usr", "/v1/allow/apj/X-Forwarded-For"}, 3) {
			r := httptest.NewRequest(http.MethodGet, path, nil)
			r.Header.Set("X-Forwarded-For", "unix:")
			s.DecideForProxy(make(http.Header), r)
		}
	})
	for _, want := range []string{"/v1/alow", "Usr", "limiter=apj", "unix:"} {
		if strings.Count(logged.String(), want) != 1 {
			t.Errorf("the log is %q, want %s once", &logged, want)
		}
	}
}

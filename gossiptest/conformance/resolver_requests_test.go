package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// An apiSetup describes a harness on an HTTP server, and its resolver.
type apiSetup struct {
	pageSize   int
	failures   []string // the kinds that Flaky uses in turn: "status", "overload", "body" or "page"
	redirects  bool     // each request is redirected once
	rotates    bool     // each change replaces the token
	keepsToken bool     // the fault of the resolver: it reads its token only once
}

// An api serves a list of addresses in pages to clients that have its token.
type api struct {
	apiSetup

	mu      sync.Mutex // guards the fields below
	size    int
	token   int
	failure string
}

func (a *api) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	from, _ := strconv.Atoi(r.FormValue("from"))
	switch {
	case a.redirects && r.URL.Path == "/":
		http.Redirect(w, r, "/v2?"+r.URL.RawQuery, http.StatusFound)
	case r.FormValue("token") != strconv.Itoa(a.token):
		w.WriteHeader(http.StatusUnauthorized)
	case a.failure == "overload":
		w.WriteHeader(http.StatusTooManyRequests)
	case a.failure == "status", a.failure == "page" && from > 0:
		w.WriteHeader(http.StatusServiceUnavailable)
	case a.failure == "body":
		w.Header().Set("Content-Length", "100")
	default:
		for _, addr := range someAddrs(min(a.size, from+a.pageSize))[from:] {
			fmt.Fprintln(w, addr)
		}
	}
}

// start returns a server with size addresses, and a resolver for it that tries an overloaded server ten times.
func (s apiSetup) start(t *testing.T, size int) (*api, resolver.Resolver) {
	a := &api{apiSetup: s, size: size}
	client := httptest.NewTestServer(t, a).Client()
	page := func(ctx context.Context, from int) (status int, lines []string, err error) {
		a.mu.Lock()
		token := a.token
		a.mu.Unlock()
		if s.keepsToken {
			token = 0
		}
		req, _ := http.NewRequestWithContext(ctx, "GET", fmt.Sprintf("http://localhost/?from=%d&token=%d", from, token), nil)
		resp, err := client.Do(req)
		if err != nil {
			return 0, nil, err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return resp.StatusCode, nil, errors.New(resp.Status)
		}
		body, err := io.ReadAll(resp.Body)
		return resp.StatusCode, strings.Fields(string(body)), err
	}
	return a, resolver.Func(func(ctx context.Context) (addrs []transport.Addr, _ error) {
		for retries := 0; ; {
			status, lines, err := page(ctx, len(addrs))
			if status == http.StatusTooManyRequests && retries < 10 {
				retries++
				continue
			}
			if err != nil {
				return nil, err
			}
			for _, line := range lines {
				addrs = append(addrs, transport.MakeAddr("tcp", line))
			}
			if len(lines) < s.pageSize {
				return addrs, nil
			}
		}
	})
}

func (s apiSetup) harness() conformance.ResolverHarness {
	const size = 20
	return conformance.ResolverHarness{
		Want:   someAddrs(size),
		New:    func(t *testing.T) resolver.Resolver { _, r := s.start(t, size); return r },
		Nobody: func(t *testing.T) resolver.Resolver { _, r := s.start(t, 0); return r },
		Changing: func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
			a, r := s.start(t, size)
			changes := 0
			return r, func() []transport.Addr {
				a.mu.Lock()
				defer a.mu.Unlock()
				changes++
				a.size = size + changes%2
				if changes == 3 { // within a burst of the many-changes case
					a.size = 0
				}
				if s.rotates {
					a.token++
				}
				return someAddrs(a.size)
			}
		},
		Flaky: func(t *testing.T) (resolver.Resolver, func(bool)) {
			a, r := s.start(t, size)
			failures := 0
			return r, func(isFailing bool) {
				a.mu.Lock()
				defer a.mu.Unlock()
				a.failure = ""
				if isFailing {
					a.failure = s.failures[failures%len(s.failures)]
					failures++
				}
			}
		},
	}
}

// TestListOmitsAdviceThatIsFollowed checks the list of what was not checked against what each harness does.
func TestListOmitsAdviceThatIsFollowed(t *testing.T) {
	const (
		longList, laterChange = "a list longer than a page", "a change beyond the first page"
		body, laterPage       = "a response that breaks off", "a later page that fails"
	)
	for _, tt := range []struct {
		how   string
		setup apiSetup
		want  []string
	}{
		{"follows the guide", apiSetup{pageSize: 8, failures: []string{"status", "body", "page"}}, nil},
		{"has one kind of failure", apiSetup{pageSize: 8, failures: []string{"status"}}, []string{body, laterPage}},
		{"causes retries", apiSetup{pageSize: 8, failures: []string{"status", "body", "overload"}}, []string{laterPage}},
		{"has one page behind a redirect", apiSetup{pageSize: 50, redirects: true, failures: []string{"status", "body", "page"}},
			[]string{longList, laterChange, laterPage}},
	} {
		list, err := conformance.ResolverGaps(t, tt.setup.harness(), "nobody", "addresses", "of-the-moment", "outage", "many-changes")
		if err != nil {
			t.Fatalf("%s: %v", tt.how, err)
		}
		if strings.Contains(list, "the removal of the last address") {
			t.Errorf("%s: the list advises emptying the source, which the harness does:\n%s", tt.how, list)
		}
		_, unsure, _ := strings.Cut(list, "possibly not checked")
		for _, advice := range []string{longList, laterChange, body, laterPage, "credentials"} {
			want := advice == "credentials" || slices.Contains(tt.want, advice)
			if advice == laterChange && testing.Short() {
				want = false // -short leaves out the case
			}
			if strings.Contains(unsure, advice) != want {
				t.Errorf("%s: the list has %q: %t, want %t:\n%s", tt.how, advice, !want, want, list)
			}
		}
	}
}

// TestRotatingCredentials checks that the advice to rotate credentials finds a resolver that reads them once.
func TestRotatingCredentials(t *testing.T) {
	for _, keepsToken := range []bool{false, true} {
		err := runResolverCase(t, "of-the-moment", apiSetup{pageSize: 8, rotates: true, keepsToken: keepsToken}.harness())
		if (err != nil) != keepsToken {
			t.Errorf("for a resolver that keeps its token: %t, the case returned %v", keepsToken, err)
		}
	}
}

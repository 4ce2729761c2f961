package server

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/throttle"
)

// requireValidQuery rejects requests with a malformed query string. net/http silently drops malformed parameters,
// so a request with a badly escaped prefix, for example, would otherwise list all keys.
func requireValidQuery(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := checkQuery(r.URL.RawQuery); err != nil {
			writeError(w, r, err.Error()+": escape % as %25 and ; as %3B in the query string", http.StatusBadRequest)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// checkQuery returns the error of [url.ParseQuery]. It does not parse a query that cannot have one, such as that of most decisions.
func checkQuery(query string) error {
	if len(query) <= smallBody && !strings.ContainsAny(query, "%;") {
		return nil
	}
	_, err := url.ParseQuery(query)
	return err
}

// checkParams reports requests with a query parameter that h would ignore, given the names that h knows. A misspelled
// ttl, for example, would otherwise keep a key forever without anyone noticing. Such a request is still served unless
// s.Strict is set, because existing clients may depend on that.
func (s *Server) checkParams(h http.Handler, known []string) http.Handler {
	var warnings throttle.Log
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := clientOf(r)
		c.query = r.URL.Query()
		if err := findIgnored(c.query, known); err != nil {
			if s.Strict {
				jsonHandler(func(*http.Request) (any, error) { return nil, err }).ServeHTTP(w, r)
				return
			}
			w.Header().Add(api.HeaderWarning, err.Error())
			if warnings.IsDue() {
				slog.Warn("ignored a parameter of a control API request; --strict rejects such requests",
					"route", r.Pattern, "err", err)
			}
		}
		h.ServeHTTP(w, r)
	})
}

// findIgnored returns an error for the first parameter that is unknown, is repeated, or is a boolean with a value
// other than true or false. The message is short and in ASCII, so that it fits in a header.
func findIgnored(query url.Values, known []string) error {
	names := make([]string, 0, 8) // stays on the stack, unlike the result of slices.Sorted
	for name := range query {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		switch value := query.Get(name); {
		case !slices.Contains(known, name):
			return fmt.Errorf("unknown parameter %+.40q: this route accepts %s", name, cmp.Or(strings.Join(known, ", "), "none"))
		case len(query[name]) > 1:
			return errors.New("repeated parameter " + name + ": specify it only once")
		case isBoolean(name) && value != "true" && value != "false":
			return fmt.Errorf("invalid %s %+.40q: specify true or false", name, value)
		}
	}
	return nil
}

func isBoolean(param string) bool {
	return slices.Contains([]string{"all", "mark", "newlines", "overwrite", "positions", "progress", "replay", "undelete"}, param)
}

package server

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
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

// checkParams rejects requests with a query parameter that h would ignore, given the names that h knows. A misspelled
// ttl, for example, would otherwise keep a key forever without anyone noticing.
func checkParams(h http.Handler, known ...string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if c, ok := r.Context().Value(clientKey{}).(*client); ok { // the requests to --metrics have no client
			c.query = query
		}
		if err := findIgnored(query, known); err != nil {
			respondError(w, r, err)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// findIgnored returns an error for the first parameter that is unknown, is repeated, or is a boolean with a value
// other than true or false.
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
			return errors.New("repeated parameter " + name + ": specify it only once, and escape & in a value as %26")
		case isBoolean(name) && value != "true" && value != "false":
			return fmt.Errorf("invalid %s %+.40q: specify true or false", name, value)
		}
	}
	return nil
}

func isBoolean(param string) bool {
	return slices.Contains([]string{"all", "allow_partitioned", "mark", "newlines", "overwrite", "positions", "progress", "replay", "undelete"}, param)
}

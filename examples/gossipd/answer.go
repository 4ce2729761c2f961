package main

import (
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
)

func answer(f func(*http.Request) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v, err := f(r)
		if err != nil {
			status, text := code(err), err.Error()
			if status == http.StatusNotFound {
				text = errNotFound.Error() + ": " + plain(r.FormValue("key"))
			}
			fail(w, r, text, status)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(v) // an error means that the client is gone
	})
}

// stream serves what f yields, one JSON object a line, until the client, the node or the program
// ends.
func stream[T any](f func(*http.Request) (iter.Seq[T], error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seq, err := f(r)
		if err != nil {
			fail(w, r, err.Error(), code(err))
			return
		}
		w.Header().Set("Content-Type", "application/x-ndjson")
		flush := http.NewResponseController(w).Flush
		if flush() != nil { // the client sees that the watch has begun
			return
		}
		for v := range seq {
			if json.NewEncoder(w).Encode(v) != nil || flush() != nil {
				return
			}
		}
	})
}

// failure is the body of a response that has another status than 200.
type failure struct {
	Error string `json:"error"`
}

// fail answers requests to the API with a failure, and those of browsers with text. So it does the client of
// commit 6246d848, which prints the body as it is.
func fail(w http.ResponseWriter, r *http.Request, text string, status int) {
	released := r.Host == apiHost && strings.HasPrefix(r.UserAgent(), "Go-http-client/")
	if released || !strings.HasPrefix(r.URL.Path, "/v1/") {
		http.Error(w, text, status)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(failure{text})
}

// unknown answers requests that the API does not have, and those that a browser sends for a web page of
// another site.
func unknown(w http.ResponseWriter, r *http.Request) {
	status := http.StatusMethodNotAllowed
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		status = http.StatusNotFound
	}
	fail(w, r, r.Method+" "+r.URL.Path+" is no request of this API, or comes from the web page of another "+
		"site: see the table in README.md, and --trusted-origins", status)
}

func code(err error) int {
	switch {
	case errors.Is(err, gossip.ErrNotFound):
		return http.StatusNotFound
	case errors.Is(err, gossip.ErrTooLarge):
		return http.StatusRequestEntityTooLarge
	case errors.Is(err, errGone):
		return http.StatusConflict
	case errors.Is(err, gossip.ErrLimit), errors.Is(err, gossip.ErrStopped), errors.Is(err, errNotReady),
		isUnconfirmed(err):
		return http.StatusServiceUnavailable
	}
	return http.StatusBadRequest
}

// each yields what show returns for each event, unless it returns false.
func each[E, T any](events iter.Seq[E], show func(E) (T, bool)) iter.Seq[T] {
	return func(yield func(T) bool) {
		for e := range events {
			if v, ok := show(e); ok && !yield(v) {
				return
			}
		}
	}
}

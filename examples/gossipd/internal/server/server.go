package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossip/members"
)

type Server struct {
	Node    *gossip.Gossip
	Config  gossip.Config
	Members *members.View
	History *inspect.History
	TLS     *tls.Config
	Origins []string
	Version string
}

// serve runs the node g and its control API until ctx or g ends. The API answers once g has read the infos on
// its disk. At the end, serve stops the API before g leaves, so that each write that was accepted reaches
// other nodes.
func (s *Server) Serve(ctx context.Context, control net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	stop := s.Node.Start(context.WithoutCancel(ctx))
	server := &http.Server{
		Handler:           s.handler(),
		BaseContext:       func(net.Listener) context.Context { return ctx }, // ends watches
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       5 * time.Minute,
	}
	var wg sync.WaitGroup
	var apiErr, viewErr error
	wg.Go(func() {
		defer cancel()
		if s.Node.WaitRestored(ctx) != nil {
			return // stop says why
		}
		if err := server.Serve(control); !errors.Is(err, http.ErrServerClosed) {
			apiErr = fmt.Errorf("control API: %w", err)
		}
	})
	wg.Go(func() {
		defer cancel()
		viewErr = followMembers(context.WithoutCancel(ctx), s.Members)
	})
	<-ctx.Done()

	last, done := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer done()
	if server.Shutdown(last) != nil { // somebody does not read what they asked for
		server.Close()
	}
	last, done = context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer done()
	_, _ = s.Node.Leave(last) // if nobody confirms it, g logs that as it stops
	err := stop()
	wg.Wait()
	return cmp.Or(err, apiErr, viewErr)
}

// followMembers keeps view current until its node ends, which may be before followMembers begins.
func followMembers(ctx context.Context, view *members.View) error {
	if err := view.Run(ctx); !errors.Is(err, gossip.ErrStopped) {
		return err
	}
	return nil
}

// handler returns the control API of the node g, which was created from cfg: JSON over HTTP. trusted lists the
// addresses of the live page behind a proxy.
func (s *Server) handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /v1/info", jsonHandler(s.get))
	mux.Handle("PUT /v1/info", s.write(s.put))
	mux.Handle("PUT /v1/default", s.write(s.putDefault))
	mux.Handle("DELETE /v1/info", s.write(s.delete))
	mux.Handle("PUT /v1/bar", jsonHandler(s.bar))
	mux.Handle("DELETE /v1/bar", jsonHandler(s.unbar))
	mux.HandleFunc("GET /v1/infos", s.list)
	mux.Handle("DELETE /v1/infos", jsonHandler(s.deleteAll))
	mux.Handle("GET /v1/keys", jsonHandler(s.keys))
	mux.HandleFunc("GET /v1/backup", s.export)
	mux.Handle("PUT /v1/backup", jsonHandler(s.restore))
	mux.Handle("GET /v1/explain", jsonHandler(s.explain))
	mux.Handle("GET /v1/members", jsonHandler(s.members))
	mux.Handle("GET /v1/status", jsonHandler(s.status))
	mux.Handle("GET /v1/watch", streamHandler(s.watch))
	mux.Handle("GET /v1/watch-members", streamHandler(s.watchMembers))

	mux.Handle("POST /v1/leave", jsonHandler(s.leave))
	mux.Handle("POST /v1/forget", jsonHandler(s.forget))
	s.addMonitoring(mux)
	whoever := func(*http.Request) bool { return true } // may do the same by the API
	page := inspect.Handler(s.Node, &inspect.Options{
		Allow: whoever, TrustedOrigins: s.Origins, History: s.History, TLS: s.TLS,
		PageOf: func(id gossip.NodeID) string { return pageOf(s.Node, id) },
	})
	others := http.NewServeMux()
	others.Handle("/", page)
	others.HandleFunc("/v1/", unknownRoute)
	mux.Handle("/", others)

	hosts := []string{api.Host, "localhost"}
	sites := http.NewCrossOriginProtection()
	for _, origin := range s.Origins {
		if u, err := url.Parse(origin); err == nil && sites.AddTrustedOrigin(origin) == nil {
			hosts = append(hosts, u.Hostname())
		}
	}
	sites.SetDenyHandler(others) // refuses the request, too, and tells people why
	return restrictHosts(requireValidQuery(sites.Handler(mux)), hosts)
}

// readable refuses requests whose query has errors. Without that, the API would not see the broken
// parameters, and would list all keys, for example, in place of those with a prefix.
func requireValidQuery(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := url.ParseQuery(r.URL.RawQuery); err != nil {
			writeError(w, r, err.Error()+": write % as %25, and ; as %3B, in the query", http.StatusBadRequest)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// local refuses requests for a host name that is not in hosts. A web page could have pointed it at this
// machine to read the API with a browser.
func restrictHosts(h http.Handler, hosts []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := r.Host
		if name, _, err := net.SplitHostPort(host); err == nil {
			host = name
		}
		host = strings.ToLower(host)
		if !slices.Contains(hosts, host) && net.ParseIP(strings.Trim(host, "[]")) == nil {
			writeError(w, r, "call the control API by an IP address, not as "+host+
				", or give \"gossipd run\" this name: --trusted-origins http://"+r.Host, http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

func jsonHandler(f func(*http.Request) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v, err := f(r)
		if err != nil {
			status, text := statusCode(err), err.Error()
			if status == http.StatusNotFound {
				text = api.ErrNotFound.Error() + ": " + api.Printable(r.FormValue("key"))
			}
			writeError(w, r, text, status)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(v) // an error means that the client is gone
	})
}

// stream serves what f yields, one JSON object a line, until the client, the node or the program
// ends.
func streamHandler[T any](f func(*http.Request) (iter.Seq[T], error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seq, err := f(r)
		if err != nil {
			writeError(w, r, err.Error(), statusCode(err))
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

// fail answers requests to the API with a failure, and those of browsers with text. So it does the client of
// commit 6246d848, which prints the body as it is.
func writeError(w http.ResponseWriter, r *http.Request, text string, status int) {
	released := r.Host == api.Host && strings.HasPrefix(r.UserAgent(), "Go-http-client/")
	if released || !strings.HasPrefix(r.URL.Path, "/v1/") {
		http.Error(w, text, status)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(api.Failure{Error: text})
}

// unknown answers requests that the API does not have, and those that a browser sends for a web page of
// another site.
func unknownRoute(w http.ResponseWriter, r *http.Request) {
	status := http.StatusMethodNotAllowed
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		status = http.StatusNotFound
	}
	writeError(w, r, r.Method+" "+r.URL.Path+" is no request of this API, or comes from the web page of another "+
		"site: see the table in README.md, and --trusted-origins", status)
}

func statusCode(err error) int {
	switch {
	case errors.Is(err, gossip.ErrNotFound):
		return http.StatusNotFound
	case errors.Is(err, gossip.ErrTooLarge):
		return http.StatusRequestEntityTooLarge
	case errors.Is(err, errDeleted):
		return http.StatusConflict
	case errors.Is(err, gossip.ErrLimit), errors.Is(err, gossip.ErrStopped), errors.Is(err, errNotReady),
		isUnconfirmed(err):
		return http.StatusServiceUnavailable
	}
	return http.StatusBadRequest
}

// each yields what show returns for each event, unless it returns false.
func filterMap[E, T any](events iter.Seq[E], show func(E) (T, bool)) iter.Seq[T] {
	return func(yield func(T) bool) {
		for e := range events {
			if v, ok := show(e); ok && !yield(v) {
				return
			}
		}
	}
}

package main

import (
	"cmp"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/metrics"
)

// handler returns the control API of the node g, which was created from cfg: JSON over HTTP. trusted lists the
// addresses of the live page behind a proxy.
func handler(
	g *gossip.Gossip, view *members.View, security *tls.Config, cfg gossip.Config, trusted []string,
	history *inspect.History,
) http.Handler {
	a := &api{g: g, view: view, keep: cfg.KeepInfos}
	a.tombstoneTTL = cmp.Or(cfg.Timers.TombstoneTTL, gossip.DefaultTombstoneTTL)
	mux := http.NewServeMux()
	mux.Handle("GET /v1/info", answer(a.get))
	mux.Handle("PUT /v1/info", a.write(a.put))
	mux.Handle("PUT /v1/default", a.write(a.putDefault))
	mux.Handle("DELETE /v1/info", a.write(a.delete))
	mux.Handle("PUT /v1/bar", answer(a.bar))
	mux.Handle("DELETE /v1/bar", answer(a.unbar))
	mux.HandleFunc("GET /v1/infos", a.list)
	mux.Handle("DELETE /v1/infos", answer(a.deleteAll))
	mux.Handle("GET /v1/keys", answer(a.keys))
	mux.HandleFunc("GET /v1/backup", a.export)
	mux.Handle("PUT /v1/backup", answer(a.restore))
	mux.Handle("GET /v1/explain", answer(a.explain))
	mux.Handle("GET /v1/members", answer(a.members))
	mux.Handle("GET /v1/status", answer(a.status))
	mux.Handle("GET /v1/watch", stream(a.watch))
	mux.Handle("GET /v1/watch-members", stream(a.watchMembers))

	mux.Handle("POST /v1/leave", answer(a.leave))
	mux.Handle("POST /v1/forget", answer(a.forget))
	addHealth(mux, g)
	mux.Handle("GET /metrics", metricsHandler(g, view, security))
	whoever := func(*http.Request) bool { return true } // may do the same by the API
	page := inspect.Handler(g, &inspect.Options{
		Allow: whoever, TrustedOrigins: trusted, History: history, TLS: security,
		PageOf: func(id gossip.NodeID) string { return pageOf(g, id) },
	})
	others := http.NewServeMux()
	others.Handle("/", page)
	others.HandleFunc("/v1/", unknown)
	mux.Handle("/", others)

	hosts := []string{apiHost, "localhost"}
	sites := http.NewCrossOriginProtection()
	for _, origin := range trusted {
		if u, err := url.Parse(origin); err == nil && sites.AddTrustedOrigin(origin) == nil {
			hosts = append(hosts, u.Hostname())
		}
	}
	sites.SetDenyHandler(others) // refuses the request, too, and tells people why
	return local(readable(sites.Handler(mux)), hosts)
}

// readable refuses requests whose query has errors. Without that, the API would not see the broken
// parameters, and would list all keys, for example, in place of those with a prefix.
func readable(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := url.ParseQuery(r.URL.RawQuery); err != nil {
			fail(w, r, err.Error()+": write % as %25, and ; as %3B, in the query", http.StatusBadRequest)
			return
		}
		h.ServeHTTP(w, r)
	})
}

func metricsHandler(g *gossip.Gossip, view *members.View, security *tls.Config) http.Handler {
	registry := prometheus.NewRegistry()
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "gossipd_build_info", Help: "Always 1. The label has the version of gossipd.",
		ConstLabels: prometheus.Labels{"version": ownVersion()},
	})
	build.Set(1)
	registry.MustRegister(metrics.New(g, &metrics.Options{Members: view, TLS: security}), build,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

// serveMetrics serves /metrics and the health of g, and nothing else, until stop is called.
func serveMetrics(l net.Listener, g *gossip.Gossip, view *members.View, security *tls.Config) (stop func()) {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metricsHandler(g, view, security))
	addHealth(mux, g)
	server := &http.Server{
		Handler: mux, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: 30 * time.Second,
		IdleTimeout: 5 * time.Minute,
	}
	var wg sync.WaitGroup
	wg.Go(func() { server.Serve(l) }) // until Close
	return func() {
		server.Close()
		wg.Wait()
	}
}

// local refuses requests for a host name that is not in hosts. A web page could have pointed it at this
// machine to read the API with a browser.
func local(h http.Handler, hosts []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := r.Host
		if name, _, err := net.SplitHostPort(host); err == nil {
			host = name
		}
		host = strings.ToLower(host)
		if !slices.Contains(hosts, host) && net.ParseIP(strings.Trim(host, "[]")) == nil {
			fail(w, r, "call the control API by an IP address, not as "+host+
				", or give \"gossipd run\" this name: --trusted-origins http://"+r.Host, http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

type api struct {
	g    *gossip.Gossip
	view *members.View
	keep []string

	tombstoneTTL time.Duration // an import overrides deletions that are older
}

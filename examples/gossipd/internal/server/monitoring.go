package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/conns"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/metrics"
)

// ServeMetrics serves only /metrics and the health probes on l, in the background, until stop is called.
func (s *Server) ServeMetrics(l net.Listener) (stop func()) {
	mux := http.NewServeMux()
	s.addMonitoring(mux)
	server := &http.Server{
		Handler: withoutBodies(mux), ReadHeaderTimeout: conns.HeaderTimeout, WriteTimeout: 30 * time.Second,
		IdleTimeout: 5 * time.Minute, MaxHeaderBytes: maxRequest, DisableGeneralOptionsHandler: true, // it waits for a body
	}
	var wg sync.WaitGroup
	wg.Go(func() { conns.Serve(server, s.limitMetrics(l)) }) // returns when the server is closed
	return func() {
		server.Close()
		wg.Wait()
	}
}

// addMonitoring registers the health probes and the Prometheus endpoint with mux.
func (s *Server) addMonitoring(mux *http.ServeMux) {
	s.setUp()
	addHealth(mux, s.Node)
	registry := prometheus.NewRegistry()
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "gossipd_build_info", Help: "Always 1. The version label holds the gossipd version.",
		ConstLabels: prometheus.Labels{"version": s.Version},
	})
	build.Set(1)
	holds := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "gossipd_holds", Help: "Number of clients that hold a key through this node. The limit is --max-holds.",
	}, func() float64 { return float64(s.holds.count()) })
	registry.MustRegister(s.rooms.Collectors()...)
	registry.MustRegister(metrics.New(s.Node, &metrics.Options{Members: s.Members, TLS: s.TLS}), build, holds,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	registry.MustRegister(s.limiters.Collectors()...)
	mux.Handle("GET /metrics", checkParams(promhttp.HandlerFor(registry, promhttp.HandlerOpts{})))
}

// addHealth registers the /live, /ready and /safe probes with mux. The probes may be exposed to the network, so their
// responses must not reveal anything about other nodes.
func addHealth(mux *http.ServeMux, g *gossip.Gossip) {
	readiness := func(g *gossip.Gossip) string { return notReady(g, false) }
	for path, problem := range map[string]func(*gossip.Gossip) string{"/live": notLive, "/ready": readiness, "/safe": readiness} {
		mux.Handle("GET "+path, checkParams(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if why := problem(g); why != "" {
				http.Error(w, why, http.StatusServiceUnavailable)
				return
			}
			fmt.Fprintln(w, "ok")
		})))
	}
}

// notLive returns the reason why the daemon needs a restart, or "" if it does not.
func notLive(g *gossip.Gossip) string {
	select {
	case <-g.Done():
		return "the node has stopped"
	default:
		return ""
	}
}

// pageAttr is the prefix of the attribute that holds the URL of a node's status page. The attribute is part of the
// node's descriptor, the record that each node publishes about itself.
const pageAttr = "page="

// Describe publishes the metadata, the gossipd version and the URL of the status page in the node's descriptor, which
// all other nodes receive. The argument node is the address that the node advertises, and the argument control is the
// address of the control API. Describe must be called before Serve, so that no peer sees the node without its metadata.
func (s *Server) Describe(ctx context.Context, node, control string) error {
	desc := new(gossip.NodeDescriptor)
	if version, _, _ := strings.Cut(s.Version, ", "); !strings.HasPrefix(version, "unknown") {
		desc.Build = "gossipd " + version
	}
	page := ""
	if listening, err := netip.ParseAddrPort(control); err == nil { // fails for a Unix socket, which browsers cannot reach
		at, err := netip.ParseAddrPort(node)
		switch {
		case !listening.Addr().IsUnspecified():
			page = "http://" + control
		// The API listens on all interfaces. Use the advertised address, but only if it is an IP address, because
		// the API rejects requests for unknown host names.
		case err == nil && !s.Config.DialOnly:
			page = "http://" + netip.AddrPortFrom(at.Addr(), listening.Port()).String()
		}
	}
	if len(s.Origins) > 0 {
		page = s.Origins[0]
	}
	if page != "" {
		desc.Attrs = &gossippb.Attributes{Attrs: []string{pageAttr + page + "/"}}
	}
	s.descriptor = desc
	meta, err := s.initialMeta(ctx)
	if err != nil {
		return err
	}
	return s.publishDescriptor(meta)
}

// publishDescriptor publishes the node's descriptor with the given metadata.
func (s *Server) publishDescriptor(meta []byte) error {
	return s.Node.SetNodeDescriptor(&gossip.NodeDescriptor{
		Build: s.descriptor.GetBuild(), Attrs: s.descriptor.GetAttrs(), Meta: meta, MaxBytesSource: s.LimitSource,
	})
}

// pageOf returns the URL of another node's status page, for a link from this node's page. It returns "" if a
// browser could not follow the link: for example, if the URL is a loopback address on a different machine.
func pageOf(g *gossip.Gossip, id gossip.NodeID) string {
	page, isLocal, host := publishedPage(g, id)
	own, ownIsLocal, ownHost := publishedPage(g, g.GetNodeID())
	if page == own || isLocal && (!ownIsLocal || host != ownHost || host == "") { // a dial-only node has no host
		return ""
	}
	return page
}

// publishedPage returns the status page URL that a node has published, whether that URL is a loopback address, and
// the host part of the node's advertised address.
func publishedPage(g *gossip.Gossip, id gossip.NodeID) (page string, isLocal bool, host string) {
	desc, err := g.GetNodeDescriptor(id)
	if err != nil {
		return "", false, ""
	}
	for _, attr := range desc.GetAttrs().GetAttrs() {
		if address, ok := strings.CutPrefix(attr, pageAttr); ok {
			page = address
		}
	}
	if u, err := url.Parse(page); err == nil {
		isLocal = net.ParseIP(u.Hostname()).IsLoopback()
	}
	host, _, _ = net.SplitHostPort(desc.GetAddress().GetAddress())
	return page, isLocal, host
}

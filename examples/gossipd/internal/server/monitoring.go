package server

import (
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

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/metrics"
)

// serveMetrics serves /metrics and the health of g, and nothing else, until stop is called.
func (s *Server) ServeMetrics(l net.Listener) (stop func()) {
	mux := http.NewServeMux()
	s.addMonitoring(mux)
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

func (s *Server) addMonitoring(mux *http.ServeMux) {
	addHealth(mux, s.Node)
	registry := prometheus.NewRegistry()
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "gossipd_build_info", Help: "Always 1. The label has the version of gossipd.",
		ConstLabels: prometheus.Labels{"version": s.Version},
	})
	build.Set(1)
	registry.MustRegister(metrics.New(s.Node, &metrics.Options{Members: s.Members, TLS: s.TLS}), build,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
}

// addHealth has mux answer probes. They may come from the network: an answer names no other node.
func addHealth(mux *http.ServeMux, g *gossip.Gossip) {
	for path, problem := range map[string]func(*gossip.Gossip) string{"/live": notLive, "/ready": notReady} {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) {
			if why := problem(g); why != "" {
				http.Error(w, why, http.StatusServiceUnavailable)
				return
			}
			fmt.Fprintln(w, "ok")
		})
	}
}

// notLive says why only a restart of the program helps, "" if none is needed.
func notLive(g *gossip.Gossip) string {
	select {
	case <-g.Done():
		return "the node has stopped"
	default:
		return ""
	}
}

// notReady says why "gossipd check" fails, or that the node leaves, "" if it is ready.
func notReady(g *gossip.Gossip) string {
	s := g.Status()
	switch {
	case notLive(g) != "":
		return notLive(g)
	case s.Incarnation == 0:
		return "the node is starting, or cannot write to its --store: see its log"
	case !s.CaughtUp && len(s.Links) == 0:
		return "no other node answers: see the log"
	case !s.CaughtUp:
		return "the node is still catching up with its network"
	case !s.Ready && !s.Partitioned:
		return "the node is leaving"
	}
	return ""
}

// pageAttr begins the attribute of a node that has the address of its live page.
const pageAttr = "page="

// describe tells other nodes which version runs here, and where browsers find the live page. node is the
// address for other nodes, control that of the control API.
func (s *Server) Describe(node, control string) error {
	desc := new(gossip.NodeDescriptor)
	if version, _, _ := strings.Cut(s.Version, ", "); !strings.HasPrefix(version, "unknown") {
		desc.Build = "gossipd " + version
	}
	page := ""
	if listening, err := netip.ParseAddrPort(control); err == nil { // no Unix socket
		at, err := netip.ParseAddrPort(node)
		switch {
		case !listening.Addr().IsUnspecified():
			page = "http://" + control
		case err == nil: // the API refuses names
			page = "http://" + netip.AddrPortFrom(at.Addr(), listening.Port()).String()
		}
	}
	if len(s.Origins) > 0 {
		page = s.Origins[0]
	}
	if page != "" {
		desc.Attrs = &gossippb.Attributes{Attrs: []string{pageAttr + page + "/"}}
	}
	return s.Node.SetNodeDescriptor(desc)
}

// pageOf returns the address of the live page of a node. It returns "" if there is none for a browser that
// has that of this node: a page at 127.0.0.1, for example, is for the same machine only.
func pageOf(g *gossip.Gossip, id gossip.NodeID) string {
	page, isLocal, host := publishedPage(g, id)
	own, ownIsLocal, ownHost := publishedPage(g, g.GetNodeID())
	if page == own || isLocal && (!ownIsLocal || host != ownHost) {
		return ""
	}
	return page
}

// published returns the address of the page that a node publishes, whether that is for its own machine only,
// and the host at which others dial the node.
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

package metrics_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/metrics"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// startNodes starts n nodes linked over loopback TCP, and waits until each has received the first node's sentinel.
// The nodes stop when the test finishes.
func startNodes(t testing.TB, n int) []*gossip.Gossip {
	t.Helper()
	var nodes []*gossip.Gossip
	var seed transport.Addr
	for i := range n {
		tr, err := streamtransport.Listen("127.0.0.1:0", nil)
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			seed = tr.Addr()
		}
		nodes = append(nodes, nodetest.Start(t, gossip.Config{
			ClusterID: "test", NodeID: gossip.NodeID(i + 1), KeepSentinel: i == 0,
			Transport: tr, Resolvers: []resolver.Resolver{resolver.Static(seed)},
		}))
	}
	for _, g := range nodes {
		if _, err := g.WaitFor(t.Context(), gossip.KeySentinel, nil); err != nil {
			t.Fatal(err)
		}
	}
	return nodes
}

// serve starts an HTTP server for the metrics of the given nodes and returns its URL.
func serve(t testing.TB, nodes []*gossip.Gossip) string {
	t.Helper()
	registry := prometheus.NewRegistry()
	for _, g := range nodes {
		view, err := members.New(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		label := prometheus.Labels{"node": fmt.Sprint(g.GetNodeID())}
		prometheus.WrapRegistererWith(label, registry).MustRegister(metrics.New(g, &metrics.Options{Members: view}))
	}
	server := httptest.NewServer(promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	t.Cleanup(server.Close)
	return server.URL
}

// scrape returns the body of a GET request for url.
func scrape(url string) (string, error) {
	resp, err := (&http.Client{Timeout: time.Minute}).Get(url)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s: %s", url, resp.Status, body)
	}
	return string(body), err
}

// TestScrape scrapes a node over HTTP, as Prometheus does. If GRAPEVINE_SCRAPE is set, the test saves the response
// to that file, which "make lint ONLY=alerts" then checks with promtool.
func TestScrape(t *testing.T) {
	nodes := startNodes(t, 2)
	text, err := scrape(serve(t, nodes[1:]))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`grapevine_ready{node="2"} 1`, `grapevine_sentinel_delay_seconds{node="2"}`} {
		if !strings.Contains(text, "\n"+want) {
			t.Errorf("the scrape has no %s:\n%s", want, text)
		}
	}
	if file := os.Getenv("GRAPEVINE_SCRAPE"); file != "" {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

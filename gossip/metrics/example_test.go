package metrics_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/metrics"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// This example serves a node's metrics at /metrics. It also appears in docs/operations.md.
func Example() {
	node, err := grapevine.Start(context.Background(), grapevine.Config{Cluster: "shop", Listen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	mux := http.NewServeMux()

	registry := prometheus.NewRegistry()
	registry.MustRegister(metrics.New(node.Gossip, nil))
	mux.Handle("/metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))

	answer := httptest.NewRecorder()
	mux.ServeHTTP(answer, httptest.NewRequest("GET", "/metrics", nil))
	for line := range strings.Lines(answer.Body.String()) {
		if strings.HasPrefix(line, "grapevine_members") {
			fmt.Print(line)
		}
	}
	// Output:
	// grapevine_members{state="alive"} 1
	// grapevine_members{state="barred"} 0
	// grapevine_members{state="failed"} 0
	// grapevine_members{state="left"} 0
	// grapevine_members{state="suspect"} 0
}

// This example exports two nodes from one process, with a label to distinguish them.
func ExampleNew_twoNodes() {
	net := gossiptest.NewNetwork(nil, nil)
	registry := prometheus.NewRegistry()
	for _, name := range []string{"a", "b"} {
		g, err := gossip.New(gossip.Config{Name: name, Transport: net.Listen("")})
		if err != nil {
			log.Fatal(err)
		}
		prometheus.WrapRegistererWith(prometheus.Labels{"node": name}, registry).MustRegister(metrics.New(g, nil))
	}

	families, err := registry.Gather()
	if err != nil {
		log.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "grapevine_ready" {
			fmt.Println(f.GetName(), "has", len(f.GetMetric()), "series")
		}
	}
	// Output: grapevine_ready has 2 series
}

package grapevine_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/resolver"
)

// The first node of a cluster has no seeds, and is its only member. This example also appears in
// docs/guide/lifecycle.md.
func ExampleStart() {
	ctx, listen, seeds := context.Background(), "127.0.0.1:0", []string{}
	node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Listen: listen, Seeds: seeds})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	fmt.Println(len(node.Members()))
	// Output: 1
}

// A production node waits until it has the cluster's data, and drains before it stops. If the seeds include nodes that
// do not run yet, an operator creates the cluster with one request. This example also appears in
// docs/guide/lifecycle.md.
func ExampleNode_Shutdown() {
	ctx, admin := context.Background(), http.NewServeMux()
	cfg := grapevine.Config{Cluster: "demo", Listen: "127.0.0.1:0", WaitReady: true, Logger: quiet,
		Resolvers: []resolver.Resolver{resolver.Static()}}
	cfg.Setup = func(node *grapevine.Node) error {
		admin.HandleFunc("POST /bootstrap", func(w http.ResponseWriter, _ *http.Request) {
			if err := node.Bootstrap(); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			}
		})
		return nil
	}
	register := cfg.Setup
	cfg.Setup = func(node *grapevine.Node) error { // stands in for the operator
		defer admin.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/bootstrap", nil))
		return register(node)
	}
	node, err := grapevine.Start(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(node.CheckReady(), node.Shutdown(ctx))
	// Output: <nil> <nil>
}

// This example also appears in docs/guide/membership.md.
func ExampleNode_SetMeta() {
	ctx := context.Background()
	node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Name: "web-1", Listen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	if err := node.SetMeta([]byte("v1.4.2")); err != nil {
		log.Fatal(err)
	}
	if err := node.Sync(ctx); err != nil {
		log.Fatal(err)
	}
	for _, m := range node.Members() {
		fmt.Println(m.Name, m.State, string(m.Meta()))
	}
	// Output: web-1 alive v1.4.2
}

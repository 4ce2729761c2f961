// Command cache serves the files of a directory from a cache that is sharded over a cluster. See README.md.
package main

import (
	"context"
	"errors"
	"flag"
	"io/fs"
	"log"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/metrics"
	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

var (
	read    = calls.NewMethod("cache.read", gossip.Bytes(), gossip.JSON[[]byte](), nil) // JSON keeps nil and empty apart
	changed = events.NewTopic("cache.changed", gossip.Bytes(), nil)
)

// A cluster is the part of a grapevine.Node that a cache uses.
type cluster interface {
	calls.Querier
	calls.Server
	events.Publisher
	events.Subscriber
	WaitReady(context.Context) error
}

// A cache keeps each value on the member that owns its key.
type cache struct {
	load  func(key string) ([]byte, error) // reads from the source of truth, and returns nil for a missing key
	node  cluster
	slots *lru.Cache[string, *slot]
}

// A slot is added before its value is loaded, so that an invalidation that overtakes the load also removes the stale value.
type slot struct {
	value   atomic.Pointer[[]byte]
	expires time.Time // limits the damage of an invalidation that is lost without a gap
}

// join makes c a shard of the cluster until the node stops. It subscribes first, so that c misses no invalidation.
func (c *cache) join(node cluster) error {
	c.node = node
	c.slots, _ = lru.New[string, *slot](10_000) // fails only if the size is not positive
	changes, err := changed.Subscribe(context.Background(), node, nil)
	if err != nil {
		return err
	}
	go func() {
		for e := range changes {
			if key, err := e.Value(); err == nil {
				c.slots.Remove(string(key))
			} else {
				c.slots.Purge() // after a gap, any value may be stale
			}
		}
	}()
	return read.Handle(node, c.serve)
}

// get asks the owner of key, then one fallback, and then the source. A read is safe to repeat after any error.
func (c *cache) get(ctx context.Context, key string) ([]byte, error) {
	for _, m := range members.Owners(c.node.Members(), key, 2, nil) {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		value, err := read.Call(attempt, c.node, m.NodeID, []byte(key))
		cancel()
		if err == nil || ctx.Err() != nil {
			return value, err
		}
	}
	return c.load(key)
}

// serve never forwards a request, because two members that disagree on the owner would pass it back and forth.
func (c *cache) serve(ctx context.Context, _ calls.Caller, key []byte) ([]byte, error) {
	if err := c.node.WaitReady(ctx); err != nil {
		return nil, err
	}
	s, ok := c.slots.Get(string(key))
	if !ok || time.Now().After(s.expires) {
		s = &slot{expires: time.Now().Add(time.Minute)}
		c.slots.Add(string(key), s)
	} else if value := s.value.Load(); value != nil {
		return *value, nil
	}
	value, err := c.load(string(key))
	if err != nil || len(value) > 40<<10 { // a larger value may not fit into a response
		c.slots.Remove(string(key))
	} else {
		s.value.Store(&value)
	}
	return value, err
}

// routes returns the HTTP API. An invalidation goes to all members, because fallbacks and past owners hold values too.
func (c *cache) routes(node *grapevine.Node) http.Handler {
	mux, api, registry := http.NewServeMux(), http.NewServeMux(), prometheus.NewRegistry()
	registry.MustRegister(metrics.New(node.Gossip, nil))
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.Handle("/", whenReady(node, api))
	api.HandleFunc("GET /ready", func(http.ResponseWriter, *http.Request) {}) // The probe passes if whenReady does.
	api.HandleFunc("GET /files/{key...}", func(w http.ResponseWriter, r *http.Request) {
		if value, err := c.get(r.Context(), r.PathValue("key")); err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
		} else if value == nil {
			http.NotFound(w, r)
		} else {
			w.Write(value)
		}
	})
	api.HandleFunc("DELETE /files/{key...}", func(w http.ResponseWriter, r *http.Request) {
		if err := changed.Publish(r.Context(), c.node, []byte(r.PathValue("key"))); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	return mux
}

func main() {
	listen := flag.String("listen", "127.0.0.1:7946", "`address` for other nodes")
	web := flag.String("http", "127.0.0.1:8080", "`address` for HTTP")
	dir := flag.String("dir", ".", "`directory` to serve")
	flag.Parse()
	c := &cache{load: func(key string) ([]byte, error) {
		if value, err := fs.ReadFile(os.DirFS(*dir), key); !errors.Is(err, fs.ErrNotExist) {
			return value, err
		}
		return nil, nil // an error would count as a failed call in the metrics
	}}
	listener, err := net.Listen("tcp", *web)
	if err == nil {
		err = c.run(grapevine.Config{Cluster: "cache", Listen: *listen, Seeds: flag.Args(), WaitReady: flag.NArg() > 0}, listener)
	}
	if err != nil {
		log.Fatal(err)
	}
}

package lifecycletest

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/nodeview"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// Two new nodes reach each other, but not the node that has the data. They link and catch up, yet nothing may call them ready.
func TestNoSignalSaysReadyWithoutTheData(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		old := config(net, 1)
		mustAdd(t, start(t, old), "flag", "on")
		net.Partition([]transport.Addr{old.Transport.Addr()})
		g := start(t, config(net, 2))
		start(t, config(net, 3))
		page := inspect.Handler(g, nil)
		wantSignals := func(want bool) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			waitErr := g.WaitReady(ctx)
			response := httptest.NewRecorder()
			page.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "http://localhost/state.json", nil))
			var state struct {
				Node struct {
					Ready bool `json:"ready"`
				} `json:"node"`
			}
			if err := json.Unmarshal(response.Body.Bytes(), &state); err != nil {
				t.Fatalf("decode %q: %v", response.Body, err)
			}
			_, missing := g.GetInfo("flag")
			for name, got := range map[string]bool{
				"GetInfo": missing == nil, "WaitReady": waitErr == nil, "CheckReady": g.CheckReady() == nil, "the page": state.Node.Ready,
			} {
				if got != want {
					t.Errorf("%s passes: %t, want %t", name, got, want)
				}
			}
		}

		wantSignals(false)
		if !nodeview.IsConnected(g) || !nodeview.IsCaughtUp(g) {
			t.Error("the new nodes have not caught up with each other, so the test shows nothing")
		}
		net.Heal()
		wantSignals(true)
	})
}

// WaitReady and grapevine.Start return the same refusals without waiting for their contexts, also if the seed answers late.
func TestBothEntryPointsReportAWrongCluster(t *testing.T) {
	entryPoints := map[string]func(context.Context, *testing.T, gossip.Config) error{
		"WaitReady": func(ctx context.Context, t *testing.T, cfg gossip.Config) error {
			return start(t, cfg).WaitReady(ctx)
		},
		"Start": func(ctx context.Context, _ *testing.T, cfg gossip.Config) error {
			n, err := grapevine.Start(ctx, grapevine.Config{
				Cluster: cfg.ClusterID, Name: "new", Transport: cfg.Transport, Resolvers: cfg.Resolvers, Logger: slog.New(slog.DiscardHandler),
				Configure: func(c *gossip.Config) { c.Seed = cfg.Seed },
			})
			if err == nil {
				return n.Close()
			}
			return err
		},
	}
	for _, tt := range []struct {
		name, cluster string
		dialErr, want error
		silence       time.Duration
	}{
		{name: "cluster", cluster: "typo", want: gossip.ErrOtherCluster},
		{name: "late network", cluster: "typo", want: gossip.ErrOtherCluster, silence: 20 * time.Second},
		{name: "credentials", cluster: "test", dialErr: transport.ErrUnauthorized, want: transport.ErrUnauthorized},
		{name: "TLS", cluster: "test", dialErr: endpoint.ErrTLSRequired, want: transport.ErrUnauthorized},
	} {
		for name, await := range entryPoints {
			t.Run(tt.name+"/"+name, func(t *testing.T) {
				bubble(t, func(t *testing.T, net *gossiptest.Network) {
					seed, cfg := config(net, 1), config(net, 2)
					start(t, seed)
					cfg.ClusterID = tt.cluster
					cfg.Resolvers = []resolver.Resolver{resolver.Static(seed.Transport.Addr())}
					if tt.dialErr != nil {
						cfg.Transport = &gossipfake.Transport{Base: cfg.Transport,
							DialFunc: func(context.Context, transport.Addr) (transport.Link, error) { return nil, tt.dialErr }}
					}
					if tt.silence > 0 {
						net.Partition([]transport.Addr{seed.Transport.Addr()})
						defer time.AfterFunc(tt.silence, net.Heal).Stop()
					}
					ctx, cancel := context.WithTimeout(t.Context(), 2*tt.silence+6*time.Second)
					defer cancel()
					err := await(ctx, t, cfg)
					if !errors.Is(err, tt.want) || ctx.Err() != nil || !strings.Contains(err.Error(), "n1") {
						t.Errorf("error = %v, want one that names n1 and wraps %v, before the deadline", err, tt.want)
					}
				})
			})
		}
	}
}

// A refused node keeps trying. A daemon waits through the refusal, and any other caller may wait again.
func TestNodeIsReadyOnceTheRefusalEnds(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		wrong := config(net, 1)
		wrong.ClusterID = "typo"
		_, stop := nodetest.StartStop(t, wrong)
		g := start(t, config(net, 2))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		patient := make(chan error, 1)
		go func() { patient <- nodeview.WaitReadyDespiteRefusals(ctx, g) }()
		if err := g.WaitReady(ctx); !errors.Is(err, gossip.ErrOtherCluster) {
			t.Fatalf("WaitReady = %v, want ErrOtherCluster", err)
		}

		nodetest.MustStop(t, stop)
		start(t, config(net, 1))
		if err := errors.Join(<-patient, g.WaitReady(ctx)); err != nil {
			t.Errorf("after the seed was corrected: %v", err)
		}
	})
}

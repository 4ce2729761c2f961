package lifecycletest_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// TestWrongSeedsAreExplainedBeforeABootstrap starts three pods together, with seeds that can never make them ready. Pod i
// advertises the name "ni", and also has the address 10.0.0.i.
func TestWrongSeedsAreExplainedBeforeABootstrap(t *testing.T) {
	const headless, publish = "headless Service (clusterIP: None)", "publishNotReadyAddresses: true"
	const advertised = "advertised address (n0:80; n1:80; n2:80)"
	static := func(network string, addresses ...string) resolver.Resolver {
		var all []transport.Addr
		for _, a := range addresses {
			all = append(all, transport.MakeAddr(network, a))
		}
		return resolver.Static(all...)
	}
	failing := func(err error) resolver.Resolver {
		return resolver.Func(func(context.Context) ([]transport.Addr, error) { return nil, err })
	}
	const clusterIP = "10.96.0.1:80"
	for _, tc := range []struct {
		name    string
		seeds   resolver.Resolver
		backend string // where clusterIP leads
		want    []string
	}{
		{name: "headless Service with the default settings", seeds: failing(&net.DNSError{Err: "no such host", Name: "gossip", IsNotFound: true}),
			want: []string{publish}},
		{name: "Service without endpoints", seeds: failing(nil), want: []string{publish}},
		{name: "ordinary Service without ready pods", seeds: static("tcp", clusterIP), backend: "n0:81", want: []string{headless, publish}},
		{name: "ordinary Service that leads to one pod", seeds: static("tcp", clusterIP), backend: "n0:80", want: []string{headless, advertised}},
		{name: "addresses instead of the advertised names", seeds: static("tcp", "10.0.0.0:80", "10.0.0.1:80", "10.0.0.2:80"),
			want: []string{"10.0.0.1:80", advertised, "Config.Advertise"}},
		{name: "seeds in another network", seeds: static("other", "n0:80", "n1:80", "n2:80"), want: []string{"other:n1:80", advertised}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			shortrun.OnlyRows(t, "headless Service with the default settings", "addresses instead of the advertised names")
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				var log nodetest.Log
				var failures sync.Map
				gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) runFunc {
					return func(ctx context.Context) error {
						tr, err := streamtransport.Listen("", &streamtransport.Options{
							Listener: h.ListenPort(80), Advertise: transport.MakeAddr("tcp", h.String()+":80"), AllowPlaintext: true,
							Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
								return h.DialContext(ctx, "tcp", strings.Replace(to.String(), clusterIP, tc.backend, 1))
							},
						})
						if err != nil {
							return err
						}
						cfg := grapevine.Config{Cluster: "shop", Name: h.String(), Transport: tr, Clock: h.Clock(), Resolvers: []resolver.Resolver{tc.seeds}}
						cfg.Logger = slog.New(slog.DiscardHandler)
						if h.Index() == 0 {
							cfg.Logger = log.Logger(slog.LevelInfo)
						}
						patience, cancel := context.WithTimeout(ctx, time.Duration(25+h.Index())*time.Second)
						defer cancel()
						n, err := grapevine.Start(patience, cfg)
						if err == nil {
							n.Close()
						}
						failures.Store(h.Index(), err)
						<-ctx.Done()
						return nil
					}
				})
				s.RunFor(time.Minute)
				err, _ := failures.Load(0)
				warnings := linesWith(&log, "not ready yet")
				if len(warnings) == 0 {
					s.Fatalf("Start = %v, and the log has no warning", err)
				}
				for _, text := range []string{fmt.Sprint(err), warnings[len(warnings)-1]} {
					s.Log(text)
					first, _, _ := strings.Cut(strings.ToLower(text), "bootstrap")
					for _, part := range tc.want {
						if !strings.Contains(first, strings.ToLower(part)) {
							s.Errorf("got %s\nwant %q before any mention of a bootstrap", text, part)
						}
					}
				}
			})
		})
	}
}

type runFunc func(ctx context.Context) error

func (f runFunc) Run(ctx context.Context) error { return f(ctx) }

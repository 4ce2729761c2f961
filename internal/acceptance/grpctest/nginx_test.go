//go:build nginx

package grpctest_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestLinkBehindNginx sends large values over a link that passes through nginx. The link must stay up with the
// setting that grpctransport documents, and be reset without it. "make servers ONLY=proxies" sets up the environment.
func TestLinkBehindNginx(t *testing.T) {
	for _, setting := range []string{"client_max_body_size 0;", ""} {
		t.Run(setting, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			a, proxy := startBehindNginx(t, setting, gossip.Config{Name: "a"})
			seeds, err := resolver.ParseAll([]string{proxy}, nil)
			if err != nil {
				t.Fatal(err)
			}
			b, _ := startBehindNginx(t, setting, gossip.Config{Name: "b", Resolvers: seeds})
			if err := b.WaitReady(ctx); err != nil {
				t.Fatal(err)
			}
			dials := func() uint64 { return a.Stats().Dials + b.Stats().Dials }
			before := dials()
			for i := range 8 {
				key, value := fmt.Sprint("key:", i), make([]byte, 300<<10)
				rand.Read(value)
				if err := b.AddInfo(key, value, 0); err != nil {
					t.Fatal(err)
				}
				if _, err := a.WaitFor(ctx, key, nil); err != nil {
					t.Fatalf("waiting for %s: %v", key, err)
				}
			}
			if n := dials() - before; (n == 0) != (setting != "") {
				t.Errorf("the nodes dialed %d more times, want 0 only with client_max_body_size 0", n)
			}
		})
	}
}

// startBehindNginx starts a node that advertises the address of its own nginx, and returns that address.
func startBehindNginx(t *testing.T, setting string, cfg gossip.Config) (_ *gossip.Gossip, proxy string) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// Reserve one port, and use it at two other loopback addresses.
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	t.Cleanup(func() { l.Close() })
	port := l.Addr().(*net.TCPAddr).Port
	proxy, backend := fmt.Sprint("127.0.0.2:", port), fmt.Sprint("127.0.0.3:", port)

	dir := t.TempDir()
	check(os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, `daemon off; master_process off; pid pid; events {}
		http { access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
		server { listen %s http2; location / { %s grpc_pass %s; } } }`, proxy, setting, backend), 0o600))
	nginx := exec.CommandContext(t.Context(), os.Getenv("GRAPEVINE_NGINX"), "-e", "stderr", "-p", dir, "-c", "nginx.conf")
	nginx.Stderr = t.Output()
	check(nginx.Start())
	t.Cleanup(func() { nginx.Wait() })

	cfg.ClusterID = "test"
	cfg.Transport, err = grpctransport.Listen(backend, &grpctransport.Options{Advertise: transport.MakeAddr("tcp", proxy)})
	check(err)
	g, err := gossip.New(cfg)
	check(err)
	stop := g.Start(t.Context())
	t.Cleanup(func() { stop() })
	return g, proxy
}

//go:build proxies && unix

package proxytest_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// await waits for up to a minute until isDone returns true.
func await(t *testing.T, what string, isDone func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !isDone(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// freeAddr returns a loopback address at which nothing listens. Its port stays reserved at another loopback address.
func freeAddr(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	nodetest.Must(t, err)
	t.Cleanup(func() { l.Close() })
	return fmt.Sprint("127.0.0.2:", l.Addr().(*net.TCPAddr).Port)
}

// run runs a program in dir until the end of the test, and waits until it listens at front.
func run(t *testing.T, dir, front, program string, args ...string) *os.Process {
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // SIGKILL would leave the workers of nginx running
	nodetest.Must(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	await(t, program, func() bool {
		conn, err := net.Dial("tcp", front)
		return err == nil && conn.Close() == nil
	})
	return cmd.Process
}

// configureNginx writes a configuration with the given contents of the block "http" to dir.
func configureNginx(t *testing.T, dir, block string) {
	// The workers keep the user of the test, because the default user and group need not exist.
	self, err := user.Current()
	nodetest.Must(t, err)
	group, err := user.LookupGroupId(self.Gid)
	nodetest.Must(t, err)
	nodetest.Must(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, `user %s %s;
		daemon off; pid pid; error_log log notice; events {}
		http { access_log off; client_body_temp_path a; proxy_temp_path b; fastcgi_temp_path c; uwsgi_temp_path d; scgi_temp_path e;
		proxy_max_temp_file_size 0; %s }`, self.Username, group.Name, block), 0o600))
}

func runNginx(t *testing.T, dir, front string) *os.Process {
	return run(t, dir, front, "nginx", "-e", "stderr", "-p", dir, "-c", "nginx.conf")
}

func TestVisitorBehindNginx(t *testing.T) {
	for name, settings := range map[string]string{
		"proxy_pass alone": "",
		"WebSockets":       `proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection "upgrade";`,
		"usual headers":    "proxy_set_header Host $host; proxy_set_header X-Forwarded-For $remote_addr;",
	} {
		t.Run(name, func(t *testing.T) {
			checkProxy(t, func(t *testing.T, back string) string {
				dir, front := t.TempDir(), freeAddr(t)
				configureNginx(t, dir, fmt.Sprintf("server { listen %s; location / { proxy_pass http://%s; %s } }", front, back, settings))
				runNginx(t, dir, front)
				return front
			})
		})
	}
}

func TestVisitorBehindHAProxy(t *testing.T) {
	checkProxy(t, func(t *testing.T, back string) string {
		dir, front := t.TempDir(), freeAddr(t)
		nodetest.Must(t, os.WriteFile(filepath.Join(dir, "haproxy.cfg"), fmt.Appendf(nil, `listen shop
			mode http
			timeout connect 1m
			timeout client 1m
			timeout server 1m
			bind %s
			server app %s`+"\n", front, back), 0o600))
		run(t, dir, front, "haproxy", "-db", "-f", "haproxy.cfg")
		return front
	})
}

// TestDeployBehindNginx restarts three servers in turn by the steps of "Behind nginx" in docs/operations.md, while
// clients send POST requests, which neither nginx nor the clients repeat. None may fail.
func TestDeployBehindNginx(t *testing.T) {
	const restarts, none = 30, -1
	dir, front := t.TempDir(), freeAddr(t)
	addrs := []string{freeAddr(t), freeAddr(t), freeAddr(t)}
	servers, served := make([]*http.Server, len(addrs)), make([]atomic.Int64, len(addrs))
	start := func(i int) {
		l, err := net.Listen("tcp", addrs[i])
		nodetest.Must(t, err)
		server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			served[i].Add(1)
		})}
		go server.Serve(l)
		t.Cleanup(func() { server.Close() })
		servers[i] = server
	}
	configure := func(down int) {
		var upstream strings.Builder
		for i, addr := range addrs {
			mark := ""
			if i == down {
				mark = "down"
			}
			fmt.Fprintf(&upstream, "server %s max_fails=0 %s; ", addr, mark)
		}
		configureNginx(t, dir, fmt.Sprintf(`keepalive_min_timeout 5s; upstream app { %s }
			server { listen %s; location / { proxy_pass http://app; proxy_next_upstream error timeout http_503; } }`, &upstream, front))
	}
	for i := range addrs {
		start(i)
	}
	configure(none)
	nginx := runNginx(t, dir, front)
	reloads := 0
	reload := func(down int) {
		configure(down)
		nodetest.Must(t, nginx.Signal(syscall.SIGHUP))
		reloads++
		await(t, "the old worker to exit", func() bool {
			log, err := os.ReadFile(filepath.Join(dir, "log"))
			return err == nil && strings.Count(string(log), "exited with code 0") >= reloads
		})
	}

	var sent, failed atomic.Int64
	var clients sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer clients.Wait()
	defer stop()
	for range 8 {
		clients.Go(func() {
			client := &http.Client{Transport: new(http.Transport), Timeout: time.Minute}
			defer client.CloseIdleConnections()
			for ctx.Err() == nil {
				sent.Add(1)
				resp, err := client.Post("http://"+front, "text/plain", strings.NewReader("job"))
				if err == nil {
					resp.Body.Close()
				}
				if err != nil || resp.StatusCode != http.StatusOK {
					failed.Add(1)
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
	for n := range restarts {
		i := n % len(addrs)
		before := served[i].Load()
		await(t, "the server to get requests", func() bool { return served[i].Load() > before })
		reload(i) // also returns the previous server to service
		nodetest.Must(t, servers[i].Shutdown(t.Context()))
		start(i)
	}
	stop()
	clients.Wait()
	if failed.Load() > 0 {
		t.Errorf("%d of %d requests failed in %d restarts, want none", failed.Load(), sent.Load(), restarts)
	}
}

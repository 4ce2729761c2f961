package main

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// startLimiters starts a cluster of up to three daemons that listen for proxies, and waits until they are safe.
func startLimiters(t *testing.T, n int, args ...string) (daemons []*process) {
	addrs := freeAddrs(t)[:n]
	for i, addr := range addrs {
		name := fmt.Sprint("n", i)
		p := newProcess(t, name, append([]string{"--cluster=limits", "--name=" + name, "--listen=" + addr,
			"--seeds=" + strings.Join(addrs, ",")}, args...)...)
		p.args = append(p.args, "--proxy-api=unix:"+p.proxySocket())
		p.start()
		daemons = append(daemons, p)
	}
	for _, p := range daemons {
		p.want("ready", "check", "--safe", "--wait=1m")
	}
	return daemons
}

// proxySocket returns the path of --proxy-api for a process of startLimiters.
func (p *process) proxySocket() string { return strings.TrimPrefix(p.api, "--api=unix:") + "-proxy" }

func TestAllowCommand(t *testing.T) {
	skipIfShort(t)
	p := startLimiters(t, 1, "--rate-limits=mail=3/1h", "--max-tenant-name=10")[0]
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"mail ann", 0, "allowed, 2 of 3 left\n"},
		{"mail ann --cost 0 --json", 0, `{"allowed":true,"limit":3,"remaining":2,"retry_after_seconds":0}`},
		{"mail ann --cost 2", 0, "allowed, 0 of 1 left\n"},
		{"mail ann", 4, "too many requests: retry in 1"},
		{"mail ann --json", 4, `{"allowed":false,"limit":3,"remaining":0,"retry_after_seconds":1`},
		{"mail bob --cost 4", 1, "exceeds the tenant's limit of 3"},
		{"mail a-very-long-name", 1, "--max-tenant-name"},
		{"post ann", 1, "--rate-limits"},
	} {
		if out, code := p.run(strings.Fields("allow " + c.args)...); code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("gossipd allow %s: exit status %d, %q, want %d and %q", c.args, code, out, c.code, c.want)
		}
	}
	if f, err := os.Stat(p.proxySocket()); runtime.GOOS != "windows" && (err != nil || f.Mode().Perm() != 0o600) {
		t.Errorf("the socket for proxies is %v, %v, want mode 600", f, err)
	}
}

// TestLimitsWithoutSeeds checks that a daemon that is not ready gives a client no decision, but still limits a proxy, which
// would otherwise admit every request.
func TestLimitsWithoutSeeds(t *testing.T) {
	skipIfShort(t)
	addrs := freeAddrs(t)
	p := newProcess(t, "a", "--cluster=limits", "--listen="+addrs[0], "--seeds="+addrs[1], "--rate-limits=api=1/1h", "--proxy-api="+addrs[2])
	p.start()
	p.fails("allow api ann", "not ready")
	for _, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
		resp, err := httpGet("http://" + addrs[2] + "/v1/allow/api/Host")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("the proxy's request has status %d, want %d", resp.StatusCode, want)
		}
	}
	p.wantProbe("/ready", 503, "")
}

func TestRateLimitSettings(t *testing.T) {
	for args, want := range map[string]string{
		"--rate-limits=api":                                         `invalid limiter "api"`,
		"--rate-limits=a:b=5/1s":                                    `invalid limiter "a:b=5/1s"`,
		"--rate-limits=api=0/1s":                                    `--rate-limits: invalid rate "0/1s"`,
		"--rate-limits=api=5/10ms":                                  `--rate-limits: invalid rate "5/10ms"`,
		"--rate-limits=a=5/1s,a=6/1s":                               "declared twice",
		"--rate-limits=" + strings.Repeat("a=5/1s,", 65):            "more than 64 limiters",
		"--rate-limits=a=5/1s --rate-allowances=1":                  `invalid allowance "1"`,
		"--rate-limits=a=5/1s --rate-allowances=a=":                 `invalid allowance "a="`,
		"--rate-limits=a=5/1s --rate-allowances=a=NaN":              `invalid allowance "a=NaN"`,
		"--rate-limits=a=5/1s --rate-allowances=a=1.01":             `invalid allowance "a=1.01"`,
		"--rate-limits=a=5/1s --rate-allowances=a=-0.1":             `invalid allowance "a=-0.1"`,
		"--rate-limits=a=5/1s --rate-allowances=a=50%":              `invalid allowance "a=50%"`,
		"--rate-limits=a=5/1s --rate-allowances=a=0,a=1":            "the limiter a has two allowances",
		"--rate-limits=a=5/1s --rate-allowances=a=2,b=1":            `--rate-allowances: unknown limiter "b"`,
		"--rate-allowances=a=1":                                     "declare it with --rate-limits",
		"--max-tenants=-1":                                          "--max-tenants must not be negative",
		"--max-tenant-name=1MiB":                                    "--max-tenant-name exceeds",
		"--proxy-api=:0":                                            "--proxy-api requires --rate-limits",
		"--proxy-api-group=www":                                     "--proxy-api-group requires --proxy-api",
		"--rate-limits=a=5/1s --proxy-api=nowhere":                  "invalid proxy API address",
		"--rate-limits=a=5/1s --proxy-api=:9946 --metrics=:9946":    "--metrics and --proxy-api use the same port",
		"--rate-limits=a=5/1s --proxy-api=:0 --proxy-api-group=www": "--proxy-api-group requires a Unix socket",
	} {
		_, err := gossipd(t, ":0", "", strings.Fields("run --check --cluster=limits --listen=127.0.0.1:0 "+args)...)
		if !strings.Contains(errorText(err), want) {
			t.Errorf("gossipd run --check %.80s = %v, want %q", args, err, want)
		}
	}
}

// TestRateAllowances sends a burst to one of three daemons, which would admit only half of the limit by default.
func TestRateAllowances(t *testing.T) {
	skipIfShort(t)
	file := filepath.Join(t.TempDir(), "gossipd.yaml")
	if err := os.WriteFile(file, []byte("rate-allowances: [api=1, login=0]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, arg := range map[string]string{"flag": "--rate-allowances=api=1,login=0", "file": "--config=" + file} {
		t.Run(name, func(t *testing.T) {
			p := startLimiters(t, 3, "--rate-limits=api=50/24h,login=5/1m", arg)[0]
			conn, err := net.Dial("unix", p.proxySocket())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			conn.SetDeadline(time.Now().Add(time.Minute))

			in := bufio.NewReader(conn)
			admitted := 0
			for range 60 {
				fmt.Fprint(conn, "HEAD /v1/allow/api/User HTTP/1.1\r\nUser: ann\r\n\r\n")
				resp, err := http.ReadResponse(in, &http.Request{Method: http.MethodHead})
				if err != nil {
					t.Fatal(err)
				}
				if resp.StatusCode == http.StatusOK {
					admitted++
				}
			}
			if admitted != 50 {
				t.Errorf("the daemon admitted %d of 60 requests, want 50", admitted)
			}
		})
	}
}

// TestLimitsThroughSignals restarts two daemons in turn while a proxy asks them, and then starts one alone from its store.
func TestLimitsThroughSignals(t *testing.T) {
	skipIfShort(t)
	daemons := startLimiters(t, 2, "--rate-limits=api=50/1h")
	ask := func(p *process, tenant string) (status int, limit string) {
		conn, err := net.Dial("unix", p.proxySocket())
		if err != nil {
			return 0, ""
		}
		defer conn.Close()
		fmt.Fprintf(conn, "HEAD /v1/allow/api/User HTTP/1.1\r\nUser: %s\r\n\r\n", tenant)
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			return 0, ""
		}
		return resp.StatusCode, resp.Header.Get("X-RateLimit-Limit")
	}
	awaitEmpty := func(p *process) {
		for tries := 0; ; tries++ {
			out, _ := p.run("allow", "api", "ann", "--cost=0")
			if strings.Contains(out, " 0 of 50") {
				return
			}
			if tries == 100 {
				t.Fatalf("%s says %q, want an empty bucket", p.name, out)
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	for range 50 {
		for status, _ := ask(daemons[0], "ann"); status != http.StatusOK; status, _ = ask(daemons[0], "ann") {
			time.Sleep(50 * time.Millisecond) // a sudden burst is refused early
		}
	}
	awaitEmpty(daemons[1])

	for _, p := range daemons {
		p.signal(syscall.SIGTERM)
		for status, _ := ask(p, "ann"); status != 0; status, _ = ask(p, "ann") {
			if status != http.StatusTooManyRequests {
				t.Fatalf("while %s stops, a request has status %d, want 429", p.name, status)
			}
		}
		p.cmd.Wait()
		p.args = append(p.args, "--store="+t.TempDir(), "--keep=limit:")
		p.start()
		awaitEmpty(p)
	}

	p := daemons[0]
	p.want("", "put", "limit:api:bob", "3/1h")
	daemons[1].stop(syscall.SIGTERM)
	p.stop(syscall.SIGTERM)
	first := make(chan string, 1)
	go func() {
		for t.Context().Err() == nil {
			if status, limit := ask(p, "bob"); status != 0 {
				first <- limit
				return
			}
		}
	}()
	p.start()
	if limit := <-first; limit != "3" {
		t.Errorf("the first decision has the limit %s, want 3 from the store", limit)
	}
}

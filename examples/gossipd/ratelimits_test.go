package main

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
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
		{"mail ann --cost 2", 0, "allowed, 0 of 3 left\n"},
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

func TestLimitsWithoutSeeds(t *testing.T) {
	skipIfShort(t)
	addrs := freeAddrs(t)
	p := newProcess(t, "a", "--cluster=limits", "--listen="+addrs[0], "--seeds="+addrs[1], "--rate-limits=api=1/1h")
	p.start()
	p.want("allowed", "allow", "api", "ann")
	if out, code := p.run("allow", "api", "ann"); code != 4 {
		t.Errorf("the second request has exit status %d, %q, want 4", code, out)
	}
	p.wantProbe("/safe", 503, "")
}

func TestRateLimitSettings(t *testing.T) {
	for args, want := range map[string]string{
		"--rate-limits=api":                                         `invalid limiter "api"`,
		"--rate-limits=a:b=5/1s":                                    `invalid limiter "a:b=5/1s"`,
		"--rate-limits=api=0/1s":                                    `--rate-limits: invalid rate "0/1s"`,
		"--rate-limits=api=5/10ms":                                  `--rate-limits: invalid rate "5/10ms"`,
		"--rate-limits=a=5/1s,a=6/1s":                               "declared twice",
		"--rate-limits=" + strings.Repeat("a=5/1s,", 65):            "more than 64 limiters",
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

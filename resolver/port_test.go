package resolver_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestPort checks that Options.Port supplies a missing port, both for a single address and in a list.
func TestPort(t *testing.T) {
	names := dnstest.Start(t)
	names.Set("db.test", "10.0.0.9", "2001:db8::9")
	opts := &resolver.Options{Port: 7946}
	for _, c := range []struct {
		spec, network, address string
		err                    string // the expected error, whether or not Options.Port is set
	}{
		{spec: "10.0.0.1", address: "10.0.0.1:7946"},
		{spec: "tcp=10.0.0.1", address: "10.0.0.1:7946"},
		{spec: "lb=lb.test", address: "lb.test:7946"},
		{spec: "dns=::1", address: "[::1]:7946"},
		{spec: "::1", address: "[::1]:7946"},
		{spec: "[::1]", address: "[::1]:7946"},
		{spec: "2001:db8::1:7947", address: "[2001:db8::1:7947]:7946"},
		{spec: "tcp=fe80::1%eth0", address: "[fe80::1%eth0]:7946"},
		{spec: "10.0.0.1:1", address: "10.0.0.1:1"},
		{spec: "[::1]:1", address: "[::1]:1"},
		{spec: ":1", address: ":1"},
		{spec: "unix:/run/node.sock", network: "unix", address: "/run/node.sock"},
		{spec: "unix=node", network: "unix", address: "node"},
		{spec: "", err: "empty address"},
		{spec: "host:", err: `port "" is not a number`},
		{spec: "[::1", err: "missing ']' in address"},
		{spec: "[lb.test]", err: "missing port"},
		{spec: "lb.test::1", err: "too many colons"},
		{spec: "http://lb.test", err: "this is a URL"},
	} {
		if c.err != "" {
			for _, opts := range []*resolver.Options{nil, opts} {
				if r, err := resolver.ParseWith(c.spec, opts); r != nil || err == nil || !strings.Contains(err.Error(), c.err) {
					t.Errorf("ParseWith(%q, %v) = %v, %v, want an error with %q", c.spec, opts, r, err, c.err)
				}
			}
			continue
		}
		if c.network == "" {
			c.network = "tcp"
		}
		want := []transport.Addr{transport.MakeAddr(c.network, c.address)}
		list := filepath.Join(t.TempDir(), "peers")
		write(t, list, c.spec+" # one\n")
		for _, spec := range []string{c.spec, "file=" + list} {
			r, err := resolver.ParseWith(spec, opts)
			if err != nil {
				t.Errorf("ParseWith(%q): %v", spec, err)
				continue
			}
			if got, err := r.Resolve(t.Context()); err != nil || !slices.Equal(got, want) {
				t.Errorf("%q in %q: Resolve() = %v, %v, want %v", c.spec, spec, got, err, want)
			}
		}
	}
	for _, spec := range []string{"db.test", "dns=db.test"} {
		r, err := resolver.ParseWith(spec, opts)
		if err != nil {
			t.Fatal(err)
		}
		wantSet(t, r, named("db.test", "10.0.0.9:7946", "[2001:db8::9]:7946")...)
	}
	if _, err := resolver.ParseWith("10.0.0.1", &resolver.Options{Port: 65536}); err == nil || !strings.Contains(err.Error(), `port "65536"`) {
		t.Errorf("ParseWith with port 65536: %v, want an error that names it", err)
	}
}

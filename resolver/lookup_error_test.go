package resolver_test

import (
	"errors"
	"net"
	"path/filepath"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestLookupError checks that a name written without a kind is returned in a LookupError if it cannot be resolved.
func TestLookupError(t *testing.T) {
	names := dnstest.Start(t)
	names.Set("db.test", "10.0.0.1")
	names.SetSRV("_gossip._tcp.test", "gone.test:1")
	list := filepath.Join(t.TempDir(), "peers")
	write(t, list, "gone.test:1\ndns=away.test:1\naway.test:2\ngone.test:1\n")
	mixed := filepath.Join(t.TempDir(), "peers")
	write(t, mixed, "gone.test:1\ndb.test:1\n")
	for _, c := range []struct {
		spec string
		want []string // the expected LookupError.Addrs
	}{
		{spec: "gone.test:1", want: []string{"gone.test:1"}},
		{spec: "gone.test.:1", want: []string{"gone.test.:1"}},
		{spec: "file=" + list, want: []string{"away.test:2", "gone.test:1"}},
		{spec: "dns=gone.test:1"},
		{spec: "srv=_gossip._tcp.test"},
	} {
		addrs, err := parse(t, c.spec).Resolve(t.Context())
		var got []string
		if failed, ok := errors.AsType[*resolver.LookupError](err); ok {
			for _, a := range failed.Addrs {
				if a != transport.MakeAddr("tcp", a.String()) {
					t.Errorf("%s: address %#v, want one of TCP without a server name", c.spec, a)
				}
				got = append(got, a.String())
			}
		}
		slices.Sort(got)
		missing := new(net.DNSError)
		if addrs != nil || !slices.Equal(got, c.want) || !errors.As(err, &missing) || !missing.IsNotFound {
			t.Errorf("%s: Resolve() = %v, %v, which leaves %q to the Dialer, want %q and a name that does not exist",
				c.spec, addrs, err, got, c.want)
		}
	}
	wantSet(t, parse(t, "file="+mixed), named("db.test", "10.0.0.1:1")...)
}

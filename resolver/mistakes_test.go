package resolver_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
)

func TestResolverDialMistakes(t *testing.T) {
	for kind, address := range map[string]string{"dns": "db.example.:7946", "srv": "_gossip._tcp.db.example."} {
		for _, m := range append(nodetest.Mistakes(), nodetest.NoConn()) {
			t.Run(kind+"/"+m.Name, func(t *testing.T) {
				dns := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, m.Make() }}
				r, err := resolver.ParseWith(kind+"="+address, &resolver.Options{Resolver: dns})
				nodetest.Must(t, err)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, err = r.Resolve(ctx)
				m.Want(t, "Options.Resolver.Dial", err)
			})
		}
	}
}

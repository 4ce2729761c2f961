package lookup

import (
	"context"
	"net/netip"
)

// A DNS answers the lookups of a simulated machine. Its argument is a name in ASCII form.
type DNS func(ctx context.Context, name string) ([]netip.Addr, error)

type dnsKey struct{}

// WithDNS returns a context with which [IPs] and [SRV] send no query: IPs calls dns, and SRV finds no records. It returns ctx
// if dns is nil.
func WithDNS(ctx context.Context, dns DNS) context.Context {
	if dns == nil {
		return ctx
	}
	return context.WithValue(ctx, dnsKey{}, dns)
}

// dnsOf returns the argument of WithDNS, or nil.
func dnsOf(ctx context.Context) DNS {
	dns, _ := ctx.Value(dnsKey{}).(DNS)
	return dns
}

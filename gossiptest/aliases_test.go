package gossiptest_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// apidiff does not follow an alias into another package, so it cannot check the types that earlier releases
// declared in gossiptest and that now live in memnet and conformance. These declarations fail to compile if one
// of those types loses or changes a released method or field.
var (
	_ func(clock.Clock, *gossiptest.NetworkOptions) *gossiptest.Network = gossiptest.NewNetwork

	_ interface {
		Listen(string) transport.Transport
		Resolver() resolver.Resolver
		SetLatency(time.Duration)
		SetLink(from, to transport.Addr, opts gossiptest.LinkOptions)
		Stats() gossiptest.NetworkStats
		Partition(...[]transport.Addr)
		OneWay(from, to transport.Addr)
		Heal()
		Crash(transport.Addr)
		Silence(transport.Addr)
	} = (*gossiptest.Network)(nil)

	_ = gossiptest.NetworkOptions{Latency: time.Second, MaxFrame: int(0)}
	_ = gossiptest.LinkOptions{Latency: time.Second}
	_ = gossiptest.NetworkStats{Dials: uint64(0), Links: uint64(0), Frames: uint64(0), Bytes: uint64(0)}

	_ = gossiptest.TransportHarness{
		New:      func(*testing.T, int) []transport.Transport { return nil },
		MaxFrame: int(0), Silent: transport.Addr{}, Links: int(0), Timeout: time.Second,
	}
	openStore func(*testing.T, string) storage.Store
	_         = gossiptest.StoreHarness{
		Open: openStore, Waiting: openStore, Failing: openStore, Timeout: time.Second,
		Reopen: func(*testing.T, storage.Store, string) storage.Store { return nil },
		Crash:  func(*testing.T, storage.Store, string, string) storage.Store { return nil },
		Second: func(*testing.T, string) (storage.Store, error) { return nil, nil },
	}
	newResolver func(*testing.T) resolver.Resolver
	_           = gossiptest.ResolverHarness{
		New: newResolver, Nobody: newResolver, Failing: newResolver, Silent: newResolver, Partly: newResolver,
		Want: []transport.Addr{}, Timeout: time.Second,
		Changing: func(*testing.T) (resolver.Resolver, func() []transport.Addr) { return nil, nil },
	}
	_ = gossiptest.ClockHarness{
		New:     func(*testing.T) clock.Clock { return nil },
		Advance: func(clock.Clock, time.Duration) {}, Timeout: time.Second,
	}

	_ runnable[gossiptest.TransportHarness] = gossiptest.TransportCase{Name: "", Rule: ""}
	_ runnable[gossiptest.StoreHarness]     = gossiptest.StoreCase{Name: "", Rule: ""}
	_ runnable[gossiptest.ResolverHarness]  = gossiptest.ResolverCase{Name: "", Rule: ""}
	_ runnable[gossiptest.ClockHarness]     = gossiptest.ClockCase{Name: "", Rule: ""}

	_ func(gossiptest.ClockCase, clock.Clock, time.Duration, func(time.Duration)) error = gossiptest.ClockCase.Try
)

type runnable[H any] interface{ Run(*testing.T, H) error }

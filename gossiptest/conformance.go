package gossiptest

import (
	"testing"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// The test suites for plugins are implemented and documented in package [conformance].
type (
	// TransportHarness is an alias for [conformance.TransportHarness].
	TransportHarness = conformance.TransportHarness
	// TransportCase is an alias for [conformance.TransportCase].
	TransportCase = conformance.TransportCase
	// StoreHarness is an alias for [conformance.StoreHarness].
	StoreHarness = conformance.StoreHarness
	// StoreCase is an alias for [conformance.StoreCase].
	StoreCase = conformance.StoreCase
	// ResolverHarness is an alias for [conformance.ResolverHarness].
	ResolverHarness = conformance.ResolverHarness
	// ResolverCase is an alias for [conformance.ResolverCase].
	ResolverCase = conformance.ResolverCase
	// ClockHarness is an alias for [conformance.ClockHarness].
	ClockHarness = conformance.ClockHarness
	// ClockCase is an alias for [conformance.ClockCase].
	ClockCase = conformance.ClockCase
)

// TestTransport runs the conformance suite for a transport. It is equivalent to [conformance.TestTransport].
func TestTransport(t *testing.T, h TransportHarness) { conformance.TestTransport(t, h) }

// TransportCases is equivalent to [conformance.TransportCases].
func TransportCases(h TransportHarness) []TransportCase { return conformance.TransportCases(h) }

// BenchmarkTransport is equivalent to [conformance.BenchmarkTransport].
func BenchmarkTransport(b *testing.B, from, to transport.Transport) {
	conformance.BenchmarkTransport(b, from, to)
}

// TestStore runs the conformance suite for a store. It is equivalent to [conformance.TestStore].
func TestStore(t *testing.T, h StoreHarness) { conformance.TestStore(t, h) }

// StoreCases is equivalent to [conformance.StoreCases].
func StoreCases(h StoreHarness) []StoreCase { return conformance.StoreCases(h) }

// BenchmarkStore is equivalent to [conformance.BenchmarkStore].
func BenchmarkStore(b *testing.B, s storage.Store) { conformance.BenchmarkStore(b, s) }

// TestResolver runs the conformance suite for a resolver. It is equivalent to [conformance.TestResolver].
func TestResolver(t *testing.T, h ResolverHarness) { conformance.TestResolver(t, h) }

// ResolverCases is equivalent to [conformance.ResolverCases].
func ResolverCases(h ResolverHarness) []ResolverCase { return conformance.ResolverCases(h) }

// BenchmarkResolver is equivalent to [conformance.BenchmarkResolver].
func BenchmarkResolver(b *testing.B, r resolver.Resolver) { conformance.BenchmarkResolver(b, r) }

// TestClock runs the conformance suite for a clock. It is equivalent to [conformance.TestClock].
func TestClock(t *testing.T, h ClockHarness) { conformance.TestClock(t, h) }

// ClockCases is equivalent to [conformance.ClockCases].
func ClockCases() []ClockCase { return conformance.ClockCases() }

// BenchmarkClock is equivalent to [conformance.BenchmarkClock].
func BenchmarkClock(b *testing.B, c clock.Clock) { conformance.BenchmarkClock(b, c) }

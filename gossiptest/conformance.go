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
	// Deprecated: Use [conformance.TransportHarness].
	TransportHarness = conformance.TransportHarness
	// Deprecated: Use [conformance.TransportCase].
	TransportCase = conformance.TransportCase
	// Deprecated: Use [conformance.StoreHarness].
	StoreHarness = conformance.StoreHarness
	// Deprecated: Use [conformance.StoreCase].
	StoreCase = conformance.StoreCase
	// Deprecated: Use [conformance.ResolverHarness].
	ResolverHarness = conformance.ResolverHarness
	// Deprecated: Use [conformance.ResolverCase].
	ResolverCase = conformance.ResolverCase
	// Deprecated: Use [conformance.ClockHarness].
	ClockHarness = conformance.ClockHarness
	// Deprecated: Use [conformance.ClockCase].
	ClockCase = conformance.ClockCase
)

// Deprecated: Use [conformance.TestTransport].
func TestTransport(t *testing.T, h TransportHarness) { conformance.TestTransport(t, h) }

// Deprecated: Use [conformance.TransportCases].
func TransportCases(h TransportHarness) []TransportCase { return conformance.TransportCases(h) }

// Deprecated: Use [conformance.BenchmarkTransport].
func BenchmarkTransport(b *testing.B, from, to transport.Transport) {
	conformance.BenchmarkTransport(b, from, to)
}

// Deprecated: Use [conformance.TestStore].
func TestStore(t *testing.T, h StoreHarness) { conformance.TestStore(t, h) }

// Deprecated: Use [conformance.StoreCases].
func StoreCases(h StoreHarness) []StoreCase { return conformance.StoreCases(h) }

// Deprecated: Use [conformance.BenchmarkStore].
func BenchmarkStore(b *testing.B, s storage.Store) { conformance.BenchmarkStore(b, s) }

// Deprecated: Use [conformance.TestResolver].
func TestResolver(t *testing.T, h ResolverHarness) { conformance.TestResolver(t, h) }

// Deprecated: Use [conformance.ResolverCases].
func ResolverCases(h ResolverHarness) []ResolverCase { return conformance.ResolverCases(h) }

// Deprecated: Use [conformance.BenchmarkResolver].
func BenchmarkResolver(b *testing.B, r resolver.Resolver) { conformance.BenchmarkResolver(b, r) }

// Deprecated: Use [conformance.TestClock].
func TestClock(t *testing.T, h ClockHarness) { conformance.TestClock(t, h) }

// Deprecated: Use [conformance.ClockCases].
func ClockCases() []ClockCase { return conformance.ClockCases() }

// Deprecated: Use [conformance.BenchmarkClock].
func BenchmarkClock(b *testing.B, c clock.Clock) { conformance.BenchmarkClock(b, c) }

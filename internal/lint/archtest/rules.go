package archtest

// Rules returns the architecture rules of this module. The first matching rule applies to a package, and a rule
// that lists no imports allows only the standard library. Internal packages come first, then public ones.
func Rules() []Rule {
	plugins := []string{"transport", "resolver", "clock", "storage"}
	return []Rule{
		// The root package assembles a node from the public packages. It must not link gRPC or the test kit.
		{Package: ".", Module: join(plugins, "gossip", "gossip/calls", "gossip/events", "gossip/members", "internal/platform/endpoint", "storage/filestore", "transport/streamtransport")},

		// The protocol. It performs no I/O, takes no locks and never reads the clock.
		{Package: "internal/wire", Module: []string{"gossip/gossippb"}, Libs: []string{"google.golang.org/protobuf/encoding/protowire"}, Std: pureStd, Pure: true},
		{Package: "internal/syskeys", Module: []string{"gossip/gossippb"}, Std: pureStd, Pure: true},
		{Package: "internal/shrink", Std: pureStd, Pure: true},
		{Package: "internal/core/due", Std: pureStd, Pure: true},
		{Package: "internal/core/store", Module: []string{"internal/core/due", "internal/shrink", "internal/wire"}, Std: pureStd, Pure: true},
		{Package: "internal/core/overlay", Module: []string{"internal/shrink", "internal/wire"}, Std: pureStd, Pure: true},
		{Package: "internal/core", Module: []string{"gossip/gossippb", "internal/core/due", "internal/core/store", "internal/core/overlay", "internal/shrink", "internal/syskeys", "internal/wire"}, Std: pureStd, Pure: true},

		// The parts of the node that package gossip is built from.
		{Package: "internal/node/*", Module: join(plugins, "gossip/gossippb", "internal/core", "internal/node/*", "internal/shrink", "internal/syskeys", "internal/wire"), Libs: []string{"google.golang.org/protobuf"}},

		// Operating system and network helpers for the plugins.
		{Package: "internal/platform/system"},
		{Package: "internal/platform/lookup"},
		{Package: "internal/platform/endpoint", Module: []string{"internal/platform/lookup", "internal/platform/system", "transport"}},

		// The internals of the simulators.
		{Package: "internal/sim/activefaults", Module: []string{"gossiptest/fault"}},
		{Package: "internal/sim/agenda", Module: []string{"clock"}},
		{Package: "internal/sim/simhost", Module: join(plugins, "gossiptest/fault", "internal/core", "internal/sim/activefaults", "internal/testutil/goroutines", "internal/node/simhook", "internal/sim/seeded", "internal/sim/simnet", "internal/sim/tracehash"), Testing: true},
		{Package: "internal/sim/powerloss"},
		{Package: "internal/sim/seeded"},
		{Package: "internal/sim/simnet"},
		{Package: "internal/sim/tracehash", Module: []string{"internal/core", "internal/sim/simnet", "internal/wire"}},
		{Package: "internal/sim/tracetest", Module: []string{"internal/core", "internal/sim/simnet", "internal/sim/tracehash"}, Testing: true},

		// Test helpers.
		{Package: "internal/testutil/dnstest", Libs: []string{"golang.org/x/net/dns/dnsmessage"}, Testing: true},
		{Package: "internal/testutil/goroutines"},
		{Package: "internal/testutil/testca", Testing: true},

		// Checks of the source code and the documentation.
		{Package: "internal/lint/archtest"},
		{Package: "internal/lint/doccheck"},

		// Acceptance tests. These packages contain only test files.
		{Package: "internal/acceptance/durabilitytest"},
		{Package: "internal/acceptance/grpctest"},
		{Package: "internal/acceptance/memorytest"},
		{Package: "internal/acceptance/tlstest"},
		{Package: "internal/acceptance/modeltest"},
		{Package: "internal/acceptance/networktest"},
		{Package: "internal/acceptance/plantedtest"},
		{Package: "internal/acceptance/tcptest"},

		// The plugin interfaces. They do not depend on package gossip.
		{Package: "transport", Module: []string{"internal/platform/system"}},
		{Package: "resolver", Module: []string{"transport", "internal/platform/lookup"}},
		{Package: "clock", Libs: []string{"github.com/benbjohnson/clock"}},
		{Package: "storage"},

		// Plugin implementations import neither package gossip nor each other.
		{Package: "transport/*/...", Module: []string{"./...", "transport", "internal/platform/endpoint", "gossip/gossippb", "gossip/gossippb/gossipgrpc"}, Libs: []string{"*"}},
		{Package: "resolver/*/...", Module: []string{"./...", "resolver", "transport", "gossip/gossippb"}, Libs: []string{"*"}},
		{Package: "storage/*/...", Module: []string{"./...", "storage", "internal/platform/system", "gossip/gossippb"}, Libs: []string{"*"}},

		// The public API of the node. It imports no plugin implementation. Only grpctransport imports gossipgrpc, so
		// that a program with another transport does not link gRPC. gossip/metrics is a separate module.
		{Package: "gossip/gossippb", Libs: []string{"google.golang.org/protobuf", "github.com/planetscale/vtprotobuf"}},
		{Package: "gossip/gossippb/gossipgrpc", Module: []string{"gossip/gossippb"}, Libs: []string{"google.golang.org/grpc", "google.golang.org/protobuf"}},
		{Package: "gossip", Module: join(plugins, "gossip/gossippb", "internal/core", "internal/node/*", "internal/platform/endpoint", "internal/platform/system", "internal/shrink", "internal/syskeys", "internal/wire"), Libs: []string{"google.golang.org/protobuf"}},
		{Package: "gossip/members", Module: []string{"gossip", "gossip/gossippb", "internal/shrink", "internal/syskeys"}},
		{Package: "gossip/calls", Module: []string{"clock", "gossip", "gossip/members", "internal/node/callhook", "internal/node/tasks", "internal/shrink", "internal/wire", "transport"}},
		{Package: "gossip/events", Module: []string{"clock", "gossip", "internal/node/eventhook", "internal/node/tasks", "internal/shrink"}},
		{Package: "gossip/counter", Module: []string{"gossip"}},
		{Package: "gossip/ratelimit", Module: []string{"clock", "gossip", "gossip/members", "internal/node/eventhook"}},
		{Package: "gossip/grpcresolver", Module: []string{"gossip", "internal/shrink"}, Libs: []string{"google.golang.org/grpc"}},
		{Package: "gossip/inspect", Module: []string{"gossip", "gossip/events", "gossip/gossippb", "gossip/members", "internal/syskeys", "transport"}},
		{Package: "gossip/metrics", Module: []string{"gossip", "gossip/calls", "gossip/events", "gossip/members", "transport"}, Libs: []string{"github.com/prometheus/client_golang"}},

		// The test kit. The simulator does not import package testing, so that ordinary programs can use it.
		{Package: "gossiptest/sim", Module: []string{"gossip/gossippb", "internal/core", "internal/sim/simnet", "internal/sim/tracehash", "internal/syskeys", "internal/wire"}, Sealed: true},
		{Package: "gossiptest/sim/measure", Module: []string{"gossiptest/sim"}, Sealed: true},
		{Package: "gossiptest/sim/check", Module: []string{"gossiptest/sim"}, Sealed: true},
		{Package: "gossiptest/fault", Sealed: true},
		{Package: "gossiptest/sim/search", Module: []string{"gossiptest/fault", "gossiptest/sim", "gossiptest/sim/check", "internal/sim/activefaults"}, Sealed: true},
		{Package: "gossiptest/gossipmock", Module: join(plugins, "gossip", "gossip/calls", "gossip/events", "gossip/members", "internal/testutil/goroutines", "internal/wire"), Libs: []string{"github.com/golang/mock", "google.golang.org/protobuf"}, Sealed: true},
		{Package: "gossiptest/gossipfake", Module: plugins},
		{Package: "gossiptest/linearizability", Module: []string{"gossiptest"}, Libs: []string{"github.com/anishathalye/porcupine"}}, // a separate module
		{Package: "gossiptest/locks"},
		{Package: "gossiptest/memnet", Module: []string{"clock", "internal/sim/agenda", "resolver", "transport"}, Sealed: true},
		{Package: "gossiptest/conformance", Module: join(plugins, "internal/testutil/goroutines"), Testing: true, Sealed: true},
		{Package: "gossiptest", Module: join(plugins, "gossip", "gossip/gossippb", "gossip/members", "gossiptest/conformance", "gossiptest/fault", "gossiptest/memnet", "gossiptest/sim", "internal/sim/activefaults", "internal/sim/agenda", "internal/testutil/goroutines", "internal/sim/powerloss", "internal/sim/seeded", "internal/sim/simhost", "internal/sim/simnet", "internal/wire"), Libs: []string{"github.com/benbjohnson/clock", "github.com/google/go-cmp", "google.golang.org/protobuf"}, Testing: true},

		// The examples use only the public API.
		{Package: "examples/...", Module: []string{"..."}, Libs: []string{"*"}, Public: true},
	}
}

// pureStd lists the standard library packages that pure packages may import. They perform no I/O and keep no global
// state, except for a few functions that checkPurity reports individually.
var pureStd = []string{
	"bytes", "cmp", "compress/flate", "container/heap", "container/list", "container/ring", "encoding/binary", "encoding/hex", "errors",
	"fmt", "hash", "hash/adler32", "hash/crc32", "hash/crc64", "hash/fnv", "hash/maphash", "io", "iter", "maps", "math",
	"math/bits", "math/rand/v2", "slices", "sort", "strconv", "strings", "unicode", "unicode/utf8", "unsafe",
}

func join(list []string, more ...string) []string { return append(list[:len(list):len(list)], more...) }

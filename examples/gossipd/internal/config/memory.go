package config

import (
	"log/slog"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/server"
)

const (
	// minMemory is the smallest value of --memory, in bytes. An empty node needs about half of it.
	minMemory = 64 << 20

	// defaultMaxBytes is the default of gossip.Limits.Bytes.
	defaultMaxBytes = 4 << 30
)

// A memoryLimit is the memory that the daemon's Go runtime may use. The zero value means that there is no limit.
type memoryLimit struct {
	heap   int64  // in bytes
	source string // where the limit comes from, for the log
}

// limitOf returns the limit for a process that may use total bytes. A fifth is left for the executable and for the
// kernel, and because the runtime may briefly exceed its limit.
func limitOf(total int64, source string) memoryLimit { return memoryLimit{total / 5 * 4, source} }

// lower returns the lower of two limits.
func (m memoryLimit) lower(other memoryLimit) memoryLimit {
	if m.heap == 0 || other.heap != 0 && other.heap < m.heap {
		return other
	}
	return m
}

// entryBytes returns the default of --max-bytes. It is a quarter of the heap, because the entries can take twice
// their limit (with tombstones, and concurrent writes on other nodes), and the rest is for buffers and garbage.
func (m memoryLimit) entryBytes() int64 { return m.heap / 4 }

// detectMemory returns the lowest memory limit that applies to this process. A positive value of flag, which is
// --memory, replaces the limits of the operating system.
func detectMemory(flag int64) (m memoryLimit) {
	if flag > 0 {
		m = limitOf(flag, "--memory")
	} else {
		// A machine that can hold the library's default limit needs no other.
		if total, err := memlimit.FromSystem(); err == nil && limitOf(int64(total), "").entryBytes() < defaultMaxBytes {
			m = limitOf(int64(total), "machine")
		}
		if total, err := memlimit.FromCgroup(); err == nil && total < math.MaxInt64 {
			m = m.lower(limitOf(int64(total), "cgroup"))
		}
		m = m.lower(resourceLimit())
	}
	if heap := debug.SetMemoryLimit(-1); os.Getenv("GOMEMLIMIT") != "" && heap != math.MaxInt64 {
		m = m.lower(memoryLimit{heap, "GOMEMLIMIT"})
	}
	return m
}

// ApplyMemoryLimit passes the memory limit to the Go runtime, unless GOMEMLIMIT is set, and logs the settings that
// follow from it. It must be called after [Settings.NodeConfig].
func (s *Settings) ApplyMemoryLimit(log *slog.Logger) {
	if s.memory.heap == 0 {
		return
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(s.memory.heap)
	}
	log.Info("sized the node for its memory limit; set --memory or --max-bytes to override",
		"source", s.memory.source, "heap", api.Size(s.memory.heap), "max_bytes", api.Size(s.limits().Bytes),
		"max_watches", s.ClientLimits().Watches, "max_holds", s.ClientLimits().Holds)
	if int64(s.maxBytes) > 2*s.memory.entryBytes() {
		log.Warn("--max-bytes may not fit in memory; lower it, or give the node five times as much memory",
			"max_bytes", api.Size(s.maxBytes), "heap", api.Size(s.memory.heap))
	}
	if int64(s.maxValue) > s.memory.heap/32 {
		log.Warn("values of --max-value may not fit in memory; lower it, or give the node 40 times as much memory",
			"max_value", api.Size(s.maxValue), "heap", api.Size(s.memory.heap))
	}
}

// ClientLimits returns the limits on the clients of the control API. It must be called after [Settings.NodeConfig].
func (s *Settings) ClientLimits() server.ClientLimits {
	l := server.ClientLimits{Watches: int(s.maxWatches), Holds: int(s.maxHolds), StallTimeout: s.stallTimeout}
	if heap := s.memory.heap; heap > 0 {
		l.Buffers = int(min(heap/12, server.DefaultBuffers))
		if l.Watches == 0 {
			// Each watch holds a copy of the value that it is sending.
			l.Watches = int(min(max(heap/2/max(int64(s.maxValue), api.DefaultMaxValue), 16), server.DefaultWatches))
		}
		if l.Holds == 0 {
			// A hold takes two copies of its value, and about as much again for its connection and its goroutines.
			l.Holds = int(min(max(heap/4/(3*api.MaxHeldValue), 16), server.DefaultHolds))
		}
	}
	return l
}

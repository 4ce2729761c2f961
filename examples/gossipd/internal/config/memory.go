package config

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/internal/platform/memlimit"
)

const (
	// minMemory is the smallest value of --memory, in bytes. An empty node needs about half of it.
	minMemory = 64 << 20

	// DefaultMaxBytes is the default of gossip.Limits.Bytes.
	DefaultMaxBytes = 4 << 30

	// maxHeap32 is the largest heap of a 32-bit process, in bytes. Such a process has about 3 GiB of address space, of
	// which half is left for thread stacks and fragmentation.
	maxHeap32 = 3 << 29

	// idleConnCost is the memory in bytes that an idle connection to the control API takes.
	idleConnCost = 20 << 10

	// memoryInterval is how often the limit of the cgroup is read again.
	memoryInterval = 10 * time.Second
)

// withinAddressSpace returns m, lowered to what a process with pointers of the given number of bits can address.
func withinAddressSpace(m memlimit.Limit, bits int) memlimit.Limit {
	if bits > 32 {
		return m
	}
	return m.Lower(memlimit.Limit{Heap: maxHeap32, Source: memlimit.AddressSpace})
}

// detectMemory sets s.memory to the lowest memory limit that applies to this process. --memory replaces the limits of
// the operating system.
func (s *Settings) detectMemory() {
	var m, cgroup memlimit.Limit
	if s.memoryFlag > 0 {
		m = memlimit.Of(int64(s.memoryFlag), memlimit.Flag)
	} else {
		// A machine that can hold the library's default limit needs no other.
		if machine := memlimit.OfMachine(); machine.EntryBytes() < DefaultMaxBytes {
			m = machine
		}
		m = m.Lower(memlimit.OfResources())
		cgroup, _ = memlimit.OfCgroup()
	}
	if os.Getenv("GOMEMLIMIT") != "" {
		var own memlimit.Limit
		own, s.ignoresGOMEMLIMIT = memlimit.OfRuntime()
		m = m.Lower(own)
	}
	s.otherMemory = withinAddressSpace(m, strconv.IntSize)
	s.memory = cgroup.Lower(s.otherMemory)
}

// warnAboutMemory logs a warning for each setting that does not suit the memory limit.
func (s *Settings) warnAboutMemory(log *slog.Logger) {
	heap := s.memory.Heap
	if heap == 0 {
		return
	}
	if heap < memlimit.Of(minMemory, memlimit.Flag).Heap {
		log.Warn("memory limit is below 64MiB, so the node may be killed, and its limit on data applies to all nodes; "+
			"give it more memory", "source", s.memory.Source.String(), "heap", api.Size(heap), "max_bytes", api.Size(s.limits().Bytes))
	}
	if s.memoryFlag > 0 {
		cgroup, _ := memlimit.OfCgroup()
		available := withinAddressSpace(cgroup.Lower(memlimit.OfMachine()), strconv.IntSize)
		if available.Heap > 0 && available.Heap < memlimit.Of(int64(s.memoryFlag), memlimit.Flag).Heap {
			log.Warn("--memory exceeds the available memory; lower or remove it, and note that its units are binary",
				"memory", api.Size(s.memoryFlag), "available", api.Size(available.Heap/4*5), "source", available.Source.String())
		}
	}
	if int64(s.maxBytes) > 2*s.memory.EntryBytes() {
		log.Warn("--max-bytes may not fit in memory; lower it, or give the node five times as much memory",
			"max_bytes", api.Size(s.maxBytes), "heap", api.Size(heap))
	}
	for _, limit := range []struct {
		flag  string
		count Count
		cost  int64 // of each, in bytes
	}{
		{"--max-connections", s.maxConnections, idleConnCost},
		{"--max-users", s.presence.maxUsers, userCost},
		{"--max-sessions", s.presence.maxSessions, 3 * idleConnCost},
		{"--max-tenants", s.maxTenants, bucketBytes * int64(max(len(s.limiters), 1))},
		{"--max-watches", s.maxWatches, 2 * idleConnCost},
		{"--max-holds", s.maxHolds, 3 * idleConnCost},
		{"--max-waiting-reads", s.maxWaitingReads, 2 * idleConnCost},
	} {
		if fitting := heap / limit.cost; int64(limit.count) > fitting {
			log.Warn(limit.flag+" may not fit in memory; lower it, or give the node more memory",
				"limit", int64(limit.count), "fitting", fitting, "heap", api.Size(heap))
		}
	}
	if int64(s.maxValue) > heap/32 {
		log.Warn("values of --max-value may not fit in memory; lower it, or give the node 40 times as much memory",
			"max_value", api.Size(s.maxValue), "heap", api.Size(heap))
	}
}

// ApplyMemoryLimit passes the memory limit to the Go runtime, unless GOMEMLIMIT is set, and logs the settings that
// follow from it. It must be called after [Settings.NodeConfig].
func (s *Settings) ApplyMemoryLimit(log *slog.Logger) {
	s.applyMemory(s.memory)
	if s.memory.Heap == 0 {
		return
	}
	l := s.ClientLimits()
	log.Info("sized the node for its memory limit; set --memory or --max-bytes to override",
		"source", s.memory.Source.String(), "heap", api.Size(s.memory.Heap), "max_bytes", api.Size(s.limits().Bytes),
		"max_watches", min(l.Watches, l.Streams()), "max_holds", min(l.Holds, l.Streams()), "max_connections", l.Connections)
}

// LimitSource returns the value of gossip.NodeDescriptor.MaxBytesSource that says where the default of --max-bytes comes from,
// or 0 if the library knows the source. The daemon computes that default itself, because the default also follows --memory, and
// may exceed DefaultMaxBytes. LimitSource must be called after [Settings.NodeConfig].
func (s *Settings) LimitSource() uint32 {
	if s.maxBytes > 0 || s.memory.Heap == 0 {
		return 0
	}
	return uint32(s.memory.Source)
}

// applyMemory passes m to the Go runtime, unless GOMEMLIMIT is set to a limit that counts.
func (s *Settings) applyMemory(m memlimit.Limit) {
	if os.Getenv("GOMEMLIMIT") == "" || s.ignoresGOMEMLIMIT {
		debug.SetMemoryLimit(cmp.Or(m.Heap, math.MaxInt64))
	}
}

// FollowMemoryLimit tracks the limit of the cgroup until ctx is canceled, because Kubernetes, Docker and systemd can
// change it while the process runs. The Go runtime gets each new limit. The node's own limits are fixed, so a change
// is also logged as a warning. FollowMemoryLimit must be called after [Settings.NodeConfig].
func (s *Settings) FollowMemoryLimit(ctx context.Context, log *slog.Logger) {
	s.followMemoryLimit(ctx, log, memlimit.OfCgroup, s.applyMemory)
}

func (s *Settings) followMemoryLimit(ctx context.Context, log *slog.Logger, read func() (memlimit.Limit, bool), apply func(memlimit.Limit)) {
	if s.memoryFlag > 0 {
		return
	}
	for last := s.memory; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(memoryInterval):
		}
		cgroup, ok := read()
		m := cgroup.Lower(s.otherMemory)
		if !ok || m.Heap == last.Heap {
			continue
		}
		last = m
		apply(m)
		args := []any{"source", m.Source.String(), "heap", api.Size(m.Heap), "max_bytes", api.Size(cmp.Or(s.limits().Bytes, DefaultMaxBytes))}
		switch {
		case m.Heap == s.memory.Heap:
			log.Info("memory limit is back at the size that the node started with", args...)
		case m.Heap == 0:
			log.Warn("memory limit was removed; restart the node to size it for its machine", args[4:]...)
		case s.memory.Heap == 0 || m.Heap < s.memory.Heap:
			log.Warn("memory limit was lowered, so the node may accept more data than it can hold; restart it", args...)
		default:
			log.Warn("memory limit was raised; restart the node to size it for the new limit", args...)
		}
	}
}

package config

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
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

// entryBytes returns the default of --max-bytes. It is the share of the heap that gossip.Limits.Bytes defaults to. The
// daemon sets the limit itself, because it knows of more limits than the runtime does, and may exceed DefaultMaxBytes.
func (m memoryLimit) entryBytes() int64 { return m.heap / 4 }

// withinAddressSpace returns m, lowered to what a process with pointers of the given number of bits can address.
func (m memoryLimit) withinAddressSpace(bits int) memoryLimit {
	if bits > 32 {
		return m
	}
	return m.lower(memoryLimit{maxHeap32, "32-bit address space"})
}

// machineLimit returns the limit that follows from the machine's memory.
func machineLimit() memoryLimit {
	total, err := memlimit.FromSystem()
	if err != nil {
		return memoryLimit{}
	}
	return limitOf(int64(total), "machine")
}

// cgroupLimit returns the limit that follows from the process's cgroup. It reports false if it cannot tell, for
// example because the process has run out of file descriptors.
func cgroupLimit() (m memoryLimit, ok bool) {
	total, err := memlimit.FromCgroup()
	if err == nil && total < math.MaxInt64 {
		m = limitOf(int64(total), "cgroup")
	}
	m = m.lower(limitOf(memoryHigh(os.DirFS("/")), "cgroup memory.high"))
	return m, err == nil || errors.Is(err, memlimit.ErrNoLimit)
}

// detectMemory sets s.memory to the lowest memory limit that applies to this process. --memory replaces the limits of
// the operating system.
func (s *Settings) detectMemory() {
	var m, cgroup memoryLimit
	if s.memoryFlag > 0 {
		m = limitOf(int64(s.memoryFlag), "--memory")
	} else {
		// A machine that can hold the library's default limit needs no other.
		if machine := machineLimit(); machine.entryBytes() < DefaultMaxBytes {
			m = machine
		}
		m = m.lower(resourceLimit())
		cgroup, _ = cgroupLimit()
	}
	if heap := debug.SetMemoryLimit(-1); os.Getenv("GOMEMLIMIT") != "" && heap != math.MaxInt64 {
		m = m.lower(memoryLimit{heap, "GOMEMLIMIT"})
	}
	s.otherMemory = m.withinAddressSpace(strconv.IntSize)
	s.memory = cgroup.lower(s.otherMemory)
}

// warnAboutMemory logs a warning for each setting that does not suit the memory limit.
func (s *Settings) warnAboutMemory(log *slog.Logger) {
	heap := s.memory.heap
	if heap == 0 {
		return
	}
	if heap < limitOf(minMemory, "").heap {
		log.Warn("memory limit is below 64MiB, so the node may be killed, and its limit on data applies to all nodes; "+
			"give it more memory", "source", s.memory.source, "heap", api.Size(heap), "max_bytes", api.Size(s.limits().Bytes))
	}
	if s.memoryFlag > 0 {
		cgroup, _ := cgroupLimit()
		available := cgroup.lower(machineLimit()).withinAddressSpace(strconv.IntSize)
		if available.heap > 0 && available.heap < limitOf(int64(s.memoryFlag), "").heap {
			log.Warn("--memory exceeds the available memory; lower or remove it, and note that its units are binary",
				"memory", api.Size(s.memoryFlag), "available", api.Size(available.heap/4*5), "source", available.source)
		}
	}
	if int64(s.maxBytes) > 2*s.memory.entryBytes() {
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
	if s.memory.heap == 0 {
		return
	}
	s.memory.apply()
	l := s.ClientLimits()
	log.Info("sized the node for its memory limit; set --memory or --max-bytes to override",
		"source", s.memory.source, "heap", api.Size(s.memory.heap), "max_bytes", api.Size(s.limits().Bytes),
		"max_watches", min(l.Watches, l.Streams()), "max_holds", min(l.Holds, l.Streams()), "max_connections", l.Connections)
}

// apply passes m to the Go runtime, unless GOMEMLIMIT is set.
func (m memoryLimit) apply() {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(cmp.Or(m.heap, math.MaxInt64))
	}
}

// FollowMemoryLimit tracks the limit of the cgroup until ctx is canceled, because Kubernetes, Docker and systemd can
// change it while the process runs. The Go runtime gets each new limit. The node's own limits are fixed, so a change
// is also logged as a warning. FollowMemoryLimit must be called after [Settings.NodeConfig].
func (s *Settings) FollowMemoryLimit(ctx context.Context, log *slog.Logger) {
	s.followMemoryLimit(ctx, log, cgroupLimit, memoryLimit.apply)
}

func (s *Settings) followMemoryLimit(ctx context.Context, log *slog.Logger, read func() (memoryLimit, bool), apply func(memoryLimit)) {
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
		m := cgroup.lower(s.otherMemory)
		if !ok || m.heap == last.heap {
			continue
		}
		last = m
		apply(m)
		args := []any{"source", m.source, "heap", api.Size(m.heap), "max_bytes", api.Size(cmp.Or(s.limits().Bytes, DefaultMaxBytes))}
		switch {
		case m.heap == s.memory.heap:
			log.Info("memory limit is back at the size that the node started with", args...)
		case m.heap == 0:
			log.Warn("memory limit was removed; restart the node to size it for its machine", args[4:]...)
		case s.memory.heap == 0 || m.heap < s.memory.heap:
			log.Warn("memory limit was lowered, so the node may accept more data than it can hold; restart it", args...)
		default:
			log.Warn("memory limit was raised; restart the node to size it for the new limit", args...)
		}
	}
}

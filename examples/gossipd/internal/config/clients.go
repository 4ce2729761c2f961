package config

import (
	"cmp"
	"log/slog"
	"math"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/server"
)

// ClientLimits returns the limits on the clients of the control API. It must be called after [Settings.NodeConfig].
func (s *Settings) ClientLimits() server.ClientLimits { return s.clientLimits(descriptorLimit()) }

// clientLimits returns the limits for a process that may have the given number of file descriptors. The listeners must not use
// them up, or the node could neither dial its peers nor write its store, and no idle connection would be closed for a new one.
func (s *Settings) clientLimits(descriptors int) server.ClientLimits {
	l := s.requestLimits()
	free := spareDescriptors(descriptors)
	if s.Metrics != "" {
		l.MetricsConnections = min(max(free/16, 1), server.DefaultMetricsConnections)
	}
	if s.ProxyAPI != "" {
		// The share is small because proxies can take turns, whereas a watch or a hold without a connection is refused.
		l.ProxyConnections = min(max(free/8, 1), server.DefaultProxyConnections)
	}
	free -= l.MetricsConnections + l.ProxyConnections

	// The requests that have limits of their own always find a connection. Further idle ones take up to 5/12 of the heap.
	fitting := int64(server.DefaultConnections)
	if heap := s.memory.Heap; heap > 0 {
		lasting := int64(0)
		for _, n := range []int{l.Watches, l.Holds, l.WaitingReads, l.WaitingReads, s.Presence().Sessions} { // as many reads wait briefly
			lasting += min(int64(n), fitting)
		}
		fitting = min(fitting, lasting+heap/12*5/idleConnCost)
	}
	l.Connections = cmp.Or(int(s.maxConnections), min(int(fitting), max(free, 1)))
	for l.Streams() < int(s.maxConnections) && l.Connections < math.MaxInt { // streams may use all of an explicit limit
		l.Connections++
	}
	if s.maxConnections == 0 && l.Connections >= free {
		l.OpenFiles = descriptors
	}
	return l
}

// spareDescriptors returns how many of n file descriptors the node leaves to the HTTP listeners. Of 1,024, it keeps
// 102, which covers its files, its 20 links and a burst of dials.
func spareDescriptors(n int) int { return n - min(max(n/10, 32), 1024, n/2) }

// warnAboutConnections logs a warning if --max-connections can use up the file descriptors.
func (s *Settings) warnAboutConnections(log *slog.Logger) {
	l := s.ClientLimits()
	if s.maxConnections > 0 && l.Connections > spareDescriptors(descriptorLimit())-l.MetricsConnections-l.ProxyConnections {
		log.Warn("--max-connections does not fit the limit on open files; lower it, or raise ulimit -n or LimitNOFILE",
			"max_connections", int(s.maxConnections), "open_files", descriptorLimit())
	}
}

// requestLimits returns the limits other than those on connections.
func (s *Settings) requestLimits() server.ClientLimits {
	l := server.ClientLimits{Watches: int(s.maxWatches), Holds: int(s.maxHolds), StallTimeout: s.stallTimeout}
	l.WaitingReads = int(s.maxWaitingReads)
	if heap := s.memory.Heap; heap > 0 {
		l.Buffers = int(min(heap/12, server.DefaultBuffers))
		if l.WaitingReads == 0 {
			// A waiting read takes up to 128 KiB for its connection and the headers of its request.
			l.WaitingReads = int(min(max(heap/8/(128<<10), 16), server.DefaultWaitingReads))
		}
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

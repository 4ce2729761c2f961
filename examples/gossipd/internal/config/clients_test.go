package config

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/platform/memlimit"
)

func TestConnectionLimits(t *testing.T) {
	plan := memlimit.Of(256<<20, memlimit.Cgroup)
	for i, c := range []struct {
		Settings
		descriptors, control, proxies int
	}{
		{Settings{}, 1 << 20, 1 << 18, 0},
		{Settings{memory: plan, ProxyAPI: ":1"}, 1 << 20, 5254, 2048},
		{Settings{memory: plan, maxWatches: 5102}, 1 << 20, 10254, 0},
		{Settings{memory: plan, maxConnections: 10}, 1 << 20, 12, 0},
		{Settings{maxConnections: 5000}, 1024, 5016, 0},
		{Settings{}, 1024, 922, 0},
		{Settings{ProxyAPI: ":1", Metrics: ":2"}, 1024, 750, 115},
	} {
		if l := c.clientLimits(c.descriptors); l.Connections != c.control || l.ProxyConnections != c.proxies {
			t.Errorf("case %d: the limits are %d and %d, want %d and %d", i, l.Connections, l.ProxyConnections, c.control, c.proxies)
		}
		if got, isBound := c.clientLimits(c.descriptors).OpenFiles, c.descriptors == 1024 && c.maxConnections == 0; (got != 0) != isBound {
			t.Errorf("case %d: OpenFiles = %d, want it set: %t", i, got, isBound)
		}
	}
}

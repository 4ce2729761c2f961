package gossip_test

import (
	"log/slog"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestMistakenSettings checks that a node starts with settings that lack their units or have typos, and warns once
// about each. Small settings that a test may choose on purpose cause no warning.
func TestMistakenSettings(t *testing.T) {
	timers := reflect.TypeFor[gossip.Timers]()
	setTimers := func(c *gossip.Config, d time.Duration) {
		c.Interval = d
		for i := range timers.NumField() {
			reflect.ValueOf(&c.Timers).Elem().Field(i).SetInt(int64(d))
		}
	}
	durations := []string{"Interval"}
	for _, f := range reflect.VisibleFields(timers) {
		durations = append(durations, "Timers."+f.Name)
	}
	for _, tt := range []struct {
		name      string
		configure func(*gossip.Config)
		want      []string
	}{
		{"sizes", func(c *gossip.Config) {
			c.Limits = gossip.Limits{Bytes: 50, WriterBytes: 10, Key: 8, Value: 64, Infos: 1}
		},
			[]string{"Limits.Bytes", "Limits.WriterBytes", "Limits.Key", "Limits.Value", "Limits.Infos"}},
		{"durations", func(c *gossip.Config) { setTimers(c, 5); c.Timers.Shutdown = 0 },
			slices.DeleteFunc(durations, func(name string) bool { return name == "Timers.Shutdown" })},
		{"a day in seconds", func(c *gossip.Config) { c.Timers.TombstoneTTL, c.Timers.Shutdown = 86400, 5000 },
			[]string{"Timers.TombstoneTTL", "Timers.Shutdown"}},
		{"names", func(c *gossip.Config) { c.ClusterID, c.Name, c.Zone = "demo\n", "web-1,", "eu–west–1a" },
			[]string{"ClusterID", "Name", "Zone"}},
		{"deliberate", func(c *gossip.Config) {
			setTimers(c, 10*time.Millisecond)
			c.Name, c.Zone = "[::1]:7946", "zürich-1"
			c.Limits = gossip.Limits{Bytes: 4096, WriterBytes: 1000, Key: 32, Value: 100, Infos: 8}
		}, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
				cfg := nodetest.Config(net, 1)
				tt.configure(&cfg)
				log := nodetest.RecordLog(&cfg)
				nodetest.Start(t, cfg)
				nodetest.Pass(time.Millisecond)
				var got []string
				for _, r := range log.Records("", slog.LevelWarn) {
					if setting, ok := r.Attrs["setting"]; ok {
						got = append(got, setting.String())
					}
				}
				if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(tt.want))) {
					t.Errorf("the node warns about %q, want %q", got, tt.want)
				}
			})
		})
	}
}

func TestTTLWithoutUnit(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := nodetest.Config(net, 1)
		log := nodetest.RecordLog(&cfg)
		g := nodetest.Start(t, cfg)
		for _, tt := range []struct {
			ttl      time.Duration
			warnings int // so far
		}{{0, 0}, {time.Millisecond, 0}, {3600, 1}, {30, 1}} {
			nodetest.Must(t, g.AddInfo("k", nil, tt.ttl))
			nodetest.Pass(time.Millisecond)
			if got := log.Count("TTL is too short"); got != tt.warnings {
				t.Errorf("after a write with a TTL of %v, the log has %d warnings, want %d", tt.ttl, got, tt.warnings)
			}
		}
	})
}

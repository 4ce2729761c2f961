package logtest

import (
	"log/slog"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

// TestTimeoutHint checks that "link down" suggests a mismatch of Timers.Ping only if that can be the cause.
func TestTimeoutHint(t *testing.T) {
	for _, c := range []struct {
		name         string
		ours, theirs time.Duration // theirs is 0 for an earlier release
		closes, want bool
	}{
		{"earlier release is silent", time.Second, 0, false, true},
		{"earlier release closes the link", time.Second, 0, true, false},
		{"earlier release closes the link after Ping was raised", 5 * time.Second, 0, true, true},
		{"this release is silent", time.Second, time.Second, false, false},
	} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			cfg := config(net, 1)
			cfg.Timers.Ping = c.ours
			p := nodetest.Launch(t, cfg)
			link := nodetest.NewPeer(t, net).Connect(transport.MakeAddr("mem", p.Addr), hello(func(r *gossippb.Request) {
				r.Hello.PingInterval = int64(c.theirs)
			}))
			pass(time.Second)
			if c.closes {
				link.Close()
			}
			pass(5 * time.Second)
			lines := p.Log.Records("link down", slog.LevelInfo)
			if len(lines) != 1 {
				t.Fatalf("%s: %d links went down, want 1", c.name, len(lines))
			}
			if _, got := lines[0].Attrs["hint"]; got != c.want {
				t.Errorf("%s: has a hint = %v, want %v", c.name, got, c.want)
			}
		})
	}
}

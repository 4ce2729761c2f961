package gossip_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/wire"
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
			p := launch(t, cfg)
			peer := net.Listen("peer")
			defer peer.Close()
			link, err := peer.Dial(t.Context(), transport.MakeAddr("mem", p.addr))
			if err != nil {
				t.Fatal(err)
			}
			defer link.Close()
			hello := &wire.Hello{MinVersion: 1, MaxVersion: 1, Incarnation: 1, Instance: 7, Reason: wire.Join, PingInterval: int64(c.theirs)}
			if err := link.Send(wire.AppendHello(nil, 2, wire.Addr{Network: "mem", Address: "peer"}, hello, false)); err != nil {
				t.Fatal(err)
			}
			if pass(time.Second); c.closes {
				link.Close()
			}
			pass(5 * time.Second)
			lines := p.log.of("link down", slog.LevelInfo)
			if len(lines) != 1 {
				t.Fatalf("%s: %d links went down, want 1", c.name, len(lines))
			}
			if _, got := lines[0].attrs["hint"]; got != c.want {
				t.Errorf("%s: has a hint = %v, want %v", c.name, got, c.want)
			}
		})
	}
}

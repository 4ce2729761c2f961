package inspect_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestTopics(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := startService(t, net, "a", nil), startService(t, net, "b", nil)
		for _, topic := range []string{"orders", "orders", "quiet"} {
			_, err := a.Subscribe(t.Context(), topic, nil)
			must(t, err)
		}
		must(t, a.Publish(t.Context(), "orders", nil, nil))
		pass(2 * time.Second)
		must(t, b.Publish(t.Context(), "orders", nil, nil))
		must(t, b.Publish(t.Context(), "orders", nil, nil))
		must(t, b.Publish(t.Context(), "brief", nil, &events.Options{Retention: 2 * time.Second}))
		add(t, b.Gossip, events.KeyPrefix+"<b>forged</b>:1:0", "not an event")
		pass(3500 * time.Millisecond)
		h := inspect.Handler(a.Gossip, nil)
		const want = "Latest brief 0 1 0 – orders 2 2 3 3 s ago quiet 1 0 0 – Events published on this node: 1."
		if got := section(t, h, "topics"); !strings.Contains(got, want) {
			t.Errorf("the topics are %q, want %q", got, want)
		}

		// Many newer topics must not displace those that the node subscribes to.
		for i := range 150 {
			must(t, b.Publish(t.Context(), fmt.Sprint("job/", i), nil, nil))
		}
		pass(time.Second)
		got := decode[struct {
			Topics struct {
				List []struct {
					Name                           string
					Subscriptions, Senders, Events int
				}
				More int
			}
		}](t, h).Topics
		if len(got.List) != 100 || got.More != 53 || fmt.Sprint(got.List[98:]) != "[{orders 2 2 3} {quiet 1 0 0}]" {
			t.Errorf("the topics are %v, want 100 that end with orders and quiet, and 53 more", got)
		}
	})
}

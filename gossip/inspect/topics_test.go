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
		h := inspect.Handler(a.Gossip, private)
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

func TestThousandsOfTopics(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a := startService(t, net, "a", nil)
		for i := range 5000 {
			_, err := a.Subscribe(t.Context(), fmt.Sprint("room/", i), nil)
			must(t, err)
		}
		must(t, a.Publish(t.Context(), "room/999", nil, nil))
		if err := a.Publish(t.Context(), "room 1", nil, nil); err == nil {
			t.Fatal("Publish accepted a bad name")
		}
		pass(2 * time.Second)
		got := decode[struct {
			Verdict struct{ Level, Text string }
			Topics  struct {
				List          []struct{ Name string }
				More, Refused int
			}
		}](t, inspect.Handler(a.Gossip, private))
		if all := got.Topics; len(all.List) != 100 || all.List[99].Name != "room/999" || all.More != 4900 || all.Refused != 1 {
			t.Errorf("the topics are %+v, want 100 that end with the active one, 4,900 more, and 1 refused event", all)
		}
		if got.Verdict.Level == "ok" || !strings.Contains(fmt.Sprint(got.Verdict), "Events are refused") {
			t.Errorf("the verdict is %+v, want a warning about the refused event", got.Verdict)
		}
	})
}

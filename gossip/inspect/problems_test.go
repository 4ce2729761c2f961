package inspect_test

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestRefusedWrites checks, for each way to write and each limit, that the node counts exactly the errors that the caller
// has seen, unless the input is at fault, and that the page names the limit for a minute.
func TestRefusedWrites(t *testing.T) {
	type write func(ctx context.Context, g *gossip.Gossip, key string, val []byte) error
	writes := map[string]write{
		"Put": func(ctx context.Context, g *gossip.Gossip, key string, val []byte) error {
			return g.Put(ctx, key, val, nil)
		},
		"AddInfo": func(_ context.Context, g *gossip.Gossip, key string, val []byte) error { return g.AddInfo(key, val, 0) },
		"Announce": func(ctx context.Context, g *gossip.Gossip, key string, val []byte) error {
			_, err := g.Announce(ctx, key, val)
			return err
		},
		"Import": func(ctx context.Context, g *gossip.Gossip, key string, val []byte) error {
			_, err := g.Import(ctx, maps.All(map[string]gossip.Info{key: {Value: val, Stamp: time.Now()}}))
			return err
		},
	}
	for _, c := range []struct {
		limits     gossip.Limits
		want       string
		isBadInput bool
	}{
		{gossip.Limits{Infos: 20}, "Limits.Infos", false},
		{gossip.Limits{WriterBytes: 100 << 10}, "Limits.WriterBytes", false},
		{gossip.Limits{WriteRate: 2}, "Limits.WriteRate", false},
		{gossip.Limits{Value: 1000}, "too large", true},
	} {
		for name, write := range writes {
			t.Run(name+"/"+c.want, func(t *testing.T) {
				bubble(t, func(t *testing.T, net *gossiptest.Network) {
					cfg := nodetest.Config(net, 1)
					cfg.Limits = c.limits
					g := nodetest.Start(t, cfg)
					pass(time.Second)
					failed := uint64(0)
					for i := range 40 {
						ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
						if write(ctx, g, fmt.Sprint("k", i), make([]byte, 5000)) != nil {
							failed++
						}
						cancel()
						pass(time.Millisecond)
					}
					if name == "AddInfo" && c.want == "Limits.Infos" { // the caller has returned before the refusal
						failed = uint64(40 - nodetest.CountInfos(g, "k"))
					}
					limited := failed
					if c.isBadInput {
						limited = 0
					}
					if got := g.Stats().WritesLimited; got != limited || failed == 0 {
						t.Errorf("WritesLimited = %d after %d writes have failed, want %d", got, failed, limited)
					}
					want := "Writes are refused: " + c.want + "."
					if got := readState(t, g).Verdict; got.Level == "ok" || !strings.Contains(fmt.Sprint(got), want) {
						t.Errorf("verdict = %v, want %q", got, want)
					}
					pass(time.Minute)
					if got := fmt.Sprint(readState(t, g).Verdict); strings.Contains(got, want) {
						t.Errorf("a minute later, verdict = %v", got)
					}
				})
			})
		}
	}
}

func TestOtherRefusedWrites(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := nodetest.Config(net, 1)
		cfg.Limits.Commands = 4
		g := nodetest.New(t, cfg) // not started, so its queue fills
		for range 4 {
			add(t, g, "k", "v")
		}
		small := gossip.NewKey("small", gossip.JSON[string](), &gossip.KeyOptions{MaxSize: 2})
		for i, err := range []error{
			g.Delete(t.Context(), "k", &gossip.WriteOptions{NoWait: true}),
			g.SetDraining(true),
			g.AddInfo(strings.Repeat("k", 1<<20), nil, 0),
			small.Put(t.Context(), g, "long", nil),
			g.AddInfo("", nil, 0), // not a limit
		} {
			if err == nil {
				t.Errorf("write %d succeeded", i)
			}
		}
		gossiptest.Start(t, g)
		pass(time.Second)
		for range 20 { // waiting for room is not a refusal
			go g.Put(t.Context(), "k", nil, nil)
		}
		pass(time.Second)
		got := fmt.Sprint(readState(t, g).Verdict)
		if n := g.Stats().WritesLimited; n != 2 || !strings.Contains(got, "the queue is full") || !strings.Contains(got, "MaxSize") {
			t.Errorf("WritesLimited = %d and verdict = %v, want 2, a full queue and MaxSize", n, got)
		}
	})
}

// TestBadInputIsNotLimited checks that a client of the application cannot fire GrapevineWritesLimited with one request.
func TestBadInputIsNotLimited(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := nodetest.Config(net, 1)
		cfg.Limits.Value = 10_000
		g := nodetest.Start(t, cfg)
		pass(time.Second)

		ctx, long := t.Context(), strings.Repeat("x", 20_000)
		small := gossip.NewKey("small", gossip.JSON[string](), &gossip.KeyOptions{MaxSize: 10})
		errOf := func(_ func(), err error) error { return err }
		for name, write := range map[string]func() error{
			"MaxSize in Put":      func() error { return small.Put(ctx, g, long, nil) },
			"MaxSize in Announce": func() error { return errOf(small.Announce(ctx, g, long)) },
			"value":               func() error { return g.Put(ctx, "k", []byte(long), nil) },
			"value with NoWait":   func() error { return g.Put(ctx, "k", []byte(long), &gossip.WriteOptions{NoWait: true}) },
			"value in AddInfos":   func() error { return g.AddInfos(ctx, maps.All(map[string]gossip.Info{"k": {Value: []byte(long)}})) },
			"key":                 func() error { return g.Put(ctx, long, nil, nil) },
			"key in Delete":       func() error { return g.Delete(ctx, long, nil) },
			"key in Announce":     func() error { return errOf(g.Announce(ctx, long, nil)) },
			"metadata":            func() error { return g.SetNodeDescriptor(&gossip.NodeDescriptor{NodeId: 1, Meta: []byte(long)}) },
			"descriptor":          func() error { return g.SetNodeDescriptor(&gossip.NodeDescriptor{NodeId: 1, Build: long}) },
			"event":               func() error { return events.For(g).Publish(ctx, "t", []byte(long), nil) },
		} {
			before := g.Stats()
			err := write()
			pass(time.Millisecond)
			after := g.Stats()
			if err == nil || after.WritesLimited != before.WritesLimited || after.InfosRefused != before.InfosRefused {
				t.Errorf("%s: error %.100v, WritesLimited +%d, InfosRefused +%d, want only an error", name, err,
					after.WritesLimited-before.WritesLimited, after.InfosRefused-before.InfosRefused)
			}
		}
	})
}

func TestEventBeyondEntryLimitIsLimited(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := nodetest.Config(net, 1)
		cfg.Limits.Infos = 20
		g := nodetest.Start(t, cfg)
		pass(time.Second)

		failed := uint64(0)
		for i := range 20 {
			if events.For(g).Publish(t.Context(), fmt.Sprint("t", i), nil, nil) != nil {
				failed++
			}
		}
		if got := g.Stats().WritesLimited; got != failed || failed == 0 {
			t.Errorf("WritesLimited = %d after %d events have failed", got, failed)
		}
	})
}

func TestLongListsSayThatTheyAreCut(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		for range 130 {
			nodetest.Register(t, g, "^k$", func(string, []byte) { time.Sleep(time.Minute) })
		}
		defer pass(2 * time.Minute)
		add(t, g, "k", "1")
		pass(time.Second)
		add(t, g, "k", "2")
		add(t, g, "binary", strings.Repeat("\x00", 2000))
		history := new(inspect.History)
		for range 101 {
			history.LinkDown(gossip.Peer{NodeID: 2})
		}
		pass(5 * time.Second)
		page := read(t, inspect.Handler(g, &inspect.Options{Private: true, History: history}), "/?key=binary")
		for _, want := range []string{"130 callbacks are lagging", "30 more are not shown", "Older events", "Truncated."} {
			if !strings.Contains(page, want) {
				t.Errorf("the page does not say %q", want)
			}
		}
	})
}

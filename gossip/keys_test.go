package gossip_test

import (
	"errors"
	"regexp"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestKeyNames pins the well-known key names, which all programs in a cluster must agree on.
func TestKeyNames(t *testing.T) {
	for _, tt := range []struct{ got, want string }{
		{gossip.KeyClusterID, "cluster-id"},
		{gossip.KeyStorePrefix, "store"},
		{gossip.KeyNodeIDPrefix, "node"},
		{gossip.KeySuspectPrefix, "suspect"},
		{gossip.KeySentinel, "sentinel"},
		{gossip.KeyFirstRangeDescriptor, "first-range"},
		{gossip.KeySystemConfig, "system-db"},
	} {
		if tt.got != tt.want {
			t.Errorf("got name %q, want %q", tt.got, tt.want)
		}
	}
}

func TestMakeKey(t *testing.T) {
	for _, tt := range []struct{ got, want string }{
		{gossip.MakeKey(), ""},
		{gossip.MakeKey("a"), "a"},
		{gossip.MakeKey("a", "b", "c"), "a:b:c"},
		{gossip.MakeKey("a", ""), "a:"},
		{gossip.MakeNodeIDKey(7), "node:7"},
		{gossip.MakeNodeIDKey(1<<64 - 1), "node:18446744073709551615"},
		{gossip.MakeStoreKey(3), "store:3"},
	} {
		if tt.got != tt.want {
			t.Errorf("got key %q, want %q", tt.got, tt.want)
		}
	}
}

func TestMakePrefixPattern(t *testing.T) {
	for _, tt := range []struct {
		prefix string
		key    string
		want   bool
	}{
		{prefix: "store", key: "store:1", want: true},
		{prefix: "store", key: "store:1:2", want: true},
		{prefix: "store", key: "store:", want: true},
		{prefix: "store", key: "store:a\nb", want: true},
		{prefix: "store", key: "store", want: false},
		{prefix: "store", key: "stores:1", want: false},
		{prefix: "store", key: "mystore:1", want: false},
		{prefix: "store", key: "a\nstore:1", want: false},
		{prefix: "a.c", key: "a.c:1", want: true},
		{prefix: "a.c", key: "abc:1", want: false},
		{prefix: "", key: ":1", want: true},
		{prefix: "", key: "1", want: false},
	} {
		got := regexp.MustCompile(gossip.MakePrefixPattern(tt.prefix)).MatchString(tt.key)
		if got != tt.want {
			t.Errorf("MakePrefixPattern(%q) matches %q: %v, want %v", tt.prefix, tt.key, got,
				tt.want)
		}
	}
}

// TestDeletingEveryKey checks what becomes of the entries that other packages keep: they are deleted, and the packages
// carry on.
func TestDeletingEveryKey(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		ctx, cfg := t.Context(), config(net, 2)
		a, log := start(t, config(net, 1)), recordLog(&cfg)
		b := start(t, cfg)
		topic := events.NewTopic("news", gossip.JSON[int](), nil)
		news, err := topic.Subscribe(ctx, events.For(b), nil)
		nodetest.Must(t, err)
		hits, err := counter.New(a, "hits")
		nodetest.Must(t, err)
		hits.Add(5)
		nodetest.Must(t, errors.Join(a.Bar(8, "stolen"), a.Bar(9, "stolen"), topic.Publish(ctx, events.For(a), 1)))
		pass(3 * time.Second)
		nodetest.Must(t, b.Unbar(8))
		received := make(chan int, 3)
		go func() {
			for e := range news {
				if n, err := e.Value(); err == nil { // a gap may report the deletion
					received <- n
				}
			}
		}()
		pass(time.Second)

		for key := range b.Infos("") {
			nodetest.Must(t, b.Delete(ctx, key, nil))
		}
		pass(3 * time.Second)
		hits.Add(2)
		nodetest.Must(t, topic.Publish(ctx, events.For(a), 2))
		pass(time.Minute)
		if got := hits.Value(); got != 2 {
			t.Errorf("the counter is %d, want 2", got)
		}
		if got := len(received); got != 2 || <-received != 1 || <-received != 2 {
			t.Errorf("received %d events, want 1 and then 2", got)
		}
		if n := warningsWith(log, "lifts a ban"); n != 1 {
			t.Errorf("logged %d warnings about bans, want one, for the deletion that Unbar did not make", n)
		}
	})
}

// TestPermanentSentinelCanBeDeleted checks the way to undo a write that would hide partitions for good.
func TestPermanentSentinelCanBeDeleted(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		nodetest.Must(t, g.Put(t.Context(), gossip.KeySentinel, []byte("x"), nil))
		nodetest.MustDelete(t, g, gossip.KeySentinel)
		if got, err := g.GetInfo(gossip.KeySentinel); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetInfo(sentinel) = %q, %v, want ErrNotFound", got, err)
		}
	})
}

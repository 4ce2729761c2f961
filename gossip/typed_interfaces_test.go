package gossip_test

import (
	"errors"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// Released programs may use the methods of a Key as function values.
var _ func(*gossip.Gossip, int) error = gossip.Key[int]{}.Set

func TestKeyOnReplica(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var node gossip.Replica = start(t, config(net, 1))
		ctx := t.Context()
		key := gossip.NewKey("a.b", gossip.JSON[int](), &gossip.KeyOptions{TTL: time.Second})
		events, err := key.Follow(ctx, node, &gossip.WatchOptions{Prefix: true})
		if err != nil {
			t.Fatal(err)
		}
		for _, other := range []string{"a-b", "a.b:c", "a.a.b"} {
			if err := node.Put(ctx, other, []byte("0"), nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := key.Put(ctx, node, 7, nil); err != nil {
			t.Fatal(err)
		}
		for e := range events {
			if e.Key != "a.b" || e.Value != 7 {
				t.Errorf("first event is %s=%d, want a.b=7", e.Key, e.Value)
			}
			break
		}
		if v, err := key.Read(node); v != 7 || err != nil {
			t.Errorf("Read() = %v, %v, want 7", v, err)
		}
		pass(time.Second)
		if _, err := key.Read(node); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("after the TTL, Read() = %v, want ErrNotFound", err)
		}

		var invalid gossip.Key[int]
		_, readErr := invalid.Read(node)
		_, followErr := invalid.FollowFamily(ctx, node, nil)
		for i, err := range []error{invalid.Put(ctx, node, 1, nil), invalid.Remove(ctx, node, nil), readErr, followErr} {
			if !errors.Is(err, gossip.ErrConfig) {
				t.Errorf("call %d on the zero Key = %v, want ErrConfig", i, err)
			}
		}
	})
}

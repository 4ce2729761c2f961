package gossip_test

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// Released programs may use the methods of a Key as function values.
var _ func(*gossip.Gossip, int) error = gossip.Key[int]{}.Set

// TestDeprecatedWrites calls each deprecated write before the node runs, because none of them may block.
func TestDeprecatedWrites(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, err := gossip.New(config(net, 1))
		if err != nil {
			t.Fatal(err)
		}
		key := gossip.NewKey("k", gossip.JSON[int](), &gossip.KeyOptions{TTL: time.Minute})
		older, newer := time.Now().Add(-2*time.Second), time.Now().Add(-time.Second)
		if err := errors.Join(
			key.For("a").Set(g, 1),
			key.For("b").SetAt(g, 2, newer, time.Hour), key.For("b").SetAt(g, 0, older, 0), g.DeleteInfoAt("k:b", older),
			g.AddInfoAt("k:c", []byte("3"), newer, time.Hour), g.AddInfoAt("k:c", []byte("0"), older, 0),
			key.For("d").Set(g, 0), key.For("d").Delete(g),
			key.For("e").Set(g, 0), g.DeleteInfo("k:e"),
			key.For("f").SetAt(g, 0, newer, 0), g.DeleteInfoAt("k:f", newer),
		); err != nil {
			t.Fatal(err)
		}
		defer g.Start(t.Context())()
		pass(time.Second)
		var got []string
		for suffix, info := range key.All(g) {
			got = append(got, fmt.Sprint(suffix, "=", info.Value, " ", info.TTL))
		}
		if want := []string{"a=1 1m0s", "b=2 1h0m0s", "c=3 1h0m0s"}; !slices.Equal(got, want) {
			t.Errorf("All yields %q, want %q", got, want)
		}
		if v, err := key.For("a").Value(g); v != 1 || err != nil {
			t.Errorf("Value() = %v, %v, want 1", v, err)
		}
		for _, err := range []error{g.AddInfoAt("k", nil, time.Time{}, 0), g.DeleteInfoAt("k", time.Time{})} {
			if !errors.Is(err, gossip.ErrConfig) {
				t.Errorf("a write with the zero version = %v, want ErrConfig", err)
			}
		}
	})
}

func TestDeprecatedWatches(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		mustAdd(t, g, "k", "1")
		mustAdd(t, g, "k:a", "2")
		mustAdd(t, g, "ka", "3")
		replay := func(events iter.Seq[gossip.KeyEvent[int]], err error) (values []int) {
			if err != nil {
				t.Fatal(err)
			}
			for e := range events {
				if e.Kind == gossip.Replayed {
					break
				}
				values = append(values, e.Value)
			}
			return values
		}
		key, opts := gossip.NewKey("k", gossip.JSON[int](), nil), &gossip.WatchOptions{Mark: true}
		if got := replay(key.Watch(t.Context(), g, opts)); !slices.Equal(got, []int{1}) {
			t.Errorf("Watch replays %v, want [1]", got)
		}
		if got := replay(key.WatchFamily(t.Context(), g, opts)); !slices.Equal(got, []int{2}) {
			t.Errorf("WatchFamily replays %v, want [2]", got)
		}
		if _, err := (gossip.Key[int]{}).Watch(t.Context(), g, nil); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("Watch of the zero Key = %v, want ErrConfig", err)
		}
	})
}

func TestKeySetWithTTL(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		key := gossip.NewKey("f", strictCodec, &gossip.KeyOptions{TTL: time.Minute})
		for _, ttl := range []time.Duration{time.Second, time.Hour, 0} {
			if err := key.For("1").SetWithTTL(g, "old", ttl); err != nil {
				t.Fatal(err)
			}
			for _, info := range key.All(g) {
				if info.TTL != ttl {
					t.Errorf("SetWithTTL of %v writes an entry with TTL %v", ttl, info.TTL)
				}
			}
		}
		if err := key.SetWithTTL(g, "old", -1); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("SetWithTTL of -1 = %v, want ErrConfig", err)
		}
	})
}

// TestKeySetReturnsEncodeError checks that Set returns an EncodeError if the codec fails or the value exceeds
// MaxSize.
func TestKeySetReturnsEncodeError(t *testing.T) {
	g, err := gossip.New(config(gossiptest.NewNetwork(nil, nil), 7))
	if err != nil {
		t.Fatal(err)
	}
	boom := errors.New("boom")
	broken := gossip.Codec[string]{Encode: func(string) ([]byte, error) { return nil, boom },
		Decode: strictCodec.Decode}
	for _, tt := range []struct {
		key  gossip.Key[string]
		want error
		text string
	}{
		{key: gossip.NewKey("f", broken, nil), want: boom, text: `encode "f:1" on node 7: boom`},
		{key: gossip.NewKey("f", strictCodec, &gossip.KeyOptions{MaxSize: 2}), want: gossip.ErrTooLarge,
			text: `encode "f:1" on node 7: gossip: too large: 3 bytes exceed MaxSize (2)`},
	} {
		err := tt.key.For("1").Set(g, "old")
		var bad *gossip.EncodeError
		if !errors.As(err, &bad) || bad.Key != "f:1" || bad.NodeID != 7 || !errors.Is(err, tt.want) ||
			err.Error() != tt.text {
			t.Errorf("Set = %v, want an EncodeError with text %q", err, tt.text)
		}
		wantInfo(t, g, "f:1", "")
	}
}

package gossip_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

type load struct {
	CPU  float64
	Name string
}

func TestKey(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		key := gossip.NewKey("load", gossip.JSON[load](), &gossip.KeyOptions{TTL: time.Minute})
		seven := key.For("7")
		if got, want := seven.String(), "load:7"; got != want {
			t.Errorf("For(7) = %q, want %q", got, want)
		}
		if got, want := key.String(), "load"; got != want {
			t.Errorf("after For, the key is %q, want %q", got, want)
		}
		if _, err := seven.Read(g); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("Value without an entry = %v, want ErrNotFound", err)
		}
		want := load{CPU: 0.5, Name: "a"}
		if err := seven.Put(t.Context(), g, want, nodetest.NoWait); err != nil {
			t.Fatal(err)
		}
		for range 2 { // before and after the node has processed the write
			if got, err := seven.Read(g); err != nil || got != want {
				t.Errorf("Value = %+v, %v, want %+v", got, err, want)
			}
			pass(0)
		}
		for _, info := range g.Infos("load:7") {
			if info.TTL != time.Minute {
				t.Errorf("TTL = %v, want 1m", info.TTL)
			}
		}
		if err := seven.Remove(t.Context(), g, nodetest.NoWait); err != nil {
			t.Fatal(err)
		}
		if _, err := seven.Read(g); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("Value after Delete = %v, want ErrNotFound", err)
		}
	})
}

func TestKeyProto(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		key := gossip.NewKey("server", gossip.Proto[*gossippb.NodeDescriptor](), nil)
		want := &gossippb.NodeDescriptor{NodeId: 9}
		if err := key.For("9").Put(t.Context(), g, want, nodetest.NoWait); err != nil {
			t.Fatal(err)
		}
		got, err := key.For("9").Read(g)
		if err != nil || !proto.Equal(got, want) {
			t.Errorf("Value = %v, %v, want %v", got, err, want)
		}
	})
}

// TestKeyReturnsDecodeError makes another node write a value that does not decode. The error names
// the key and the node, and GetInfo still returns the bytes.
func TestKeyReturnsDecodeError(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		pass(time.Second)
		key := gossip.NewKey("load", gossip.JSON[load](), &gossip.KeyOptions{MaxSize: 30})
		for _, tt := range []struct {
			val  string
			want error // nil means any
		}{
			{val: "{"},
			{val: `{"Name":"` + strings.Repeat("x", 30) + `"}`, want: gossip.ErrTooLarge},
		} {
			mustAdd(t, a, "load:1", tt.val)
			pass(time.Second)
			err := maps.Collect(key.ReadFamily(b))["1"].Err
			if bad, ok := errors.AsType[*gossip.DecodeError](err); !ok || bad.Key != "load:1" || bad.NodeID != 1 || tt.want != nil &&
				!errors.Is(err, tt.want) {
				t.Errorf("ReadFamily with %q = %v, want a DecodeError of load and node 1 that wraps %v",
					tt.val, err, tt.want)
			}
			if err != nil && (!strings.Contains(err.Error(), `"load:1"`) ||
				!strings.Contains(err.Error(), "node 1")) {
				t.Errorf("error %q does not name both key and node", err)
			}
			wantInfo(t, b, "load:1", tt.val)
		}
	})
}

// TestKeyReturnsEncodeError checks that Put writes nothing if the codec fails or the value exceeds MaxSize.
func TestKeyReturnsEncodeError(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 7))
		boom := errors.New("boom")
		broken := gossip.Codec[string]{Encode: func(string) ([]byte, error) { return nil, boom }, Decode: strictCodec.Decode}
		for _, tt := range []struct {
			key  gossip.Key[string]
			want error
			text string
		}{
			{key: gossip.NewKey("f", broken, nil), want: boom, text: `encode "f:1": boom`},
			{key: gossip.NewKey("f", strictCodec, &gossip.KeyOptions{MaxSize: 2}), want: gossip.ErrTooLarge,
				text: `encode "f:1": gossip: too large: 3 bytes exceed MaxSize (2)`},
		} {
			err := tt.key.For("1").Put(t.Context(), g, "old", nil)
			if bad, ok := errors.AsType[*gossip.EncodeError](err); !ok || bad.Key != "f:1" || !errors.Is(err, tt.want) || err.Error() != tt.text {
				t.Errorf("Put = %v, want an EncodeError with text %q", err, tt.text)
			}
			wantInfo(t, g, "f:1", "")
		}
	})
}

func TestKeyErrors(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		codec := gossip.JSON[string]()
		boom := errors.New("boom")
		bad := gossip.Codec[string]{Encode: func(string) ([]byte, error) {
			return nil, boom
		}, Decode: codec.Decode}
		for _, tt := range []struct {
			name string
			key  gossip.Key[string]
			val  string
			want error
		}{
			{name: "cap", key: gossip.NewKey("k", codec, &gossip.KeyOptions{MaxSize: 4}),
				val: "abc", want: gossip.ErrTooLarge},
			{name: "at the cap", key: gossip.NewKey("k", codec, &gossip.KeyOptions{MaxSize: 4}),
				val: "ab"},
			{name: "limit", key: gossip.NewKey("k", codec, nil), val: strings.Repeat("x", 1<<20),
				want: gossip.ErrTooLarge},
			{name: "codec", key: gossip.NewKey("k", bad, nil), want: boom},
			{name: "no name", key: gossip.NewKey("", codec, nil), want: gossip.ErrBadKey},
			{name: "no codec", key: gossip.NewKey("k", gossip.Codec[string]{}, nil),
				want: gossip.ErrConfig},
			{name: "zero Key", want: gossip.ErrConfig},
			{name: "negative TTL", key: gossip.NewKey("k", codec, &gossip.KeyOptions{TTL: -1}),
				want: gossip.ErrConfig},
			{name: "negative MaxSize", key: gossip.NewKey("k", codec,
				&gossip.KeyOptions{MaxSize: -1}), want: gossip.ErrConfig},
		} {
			if err := tt.key.Put(t.Context(), g, tt.val, nodetest.NoWait); !errors.Is(err, tt.want) {
				t.Errorf("%s: Put = %v, want %v", tt.name, err, tt.want)
			}
			if tt.want != gossip.ErrConfig && tt.want != gossip.ErrBadKey {
				continue
			}
			_, waitErr := tt.key.WaitFor(t.Context(), g, nil)
			_, watchErr := tt.key.Follow(t.Context(), g, nil)
			_, familyErr := tt.key.FollowFamily(t.Context(), g, nil)
			for use, err := range map[string]error{
				"WaitFor": waitErr, "Follow": watchErr, "FollowFamily": familyErr,
				"Remove": tt.key.Remove(t.Context(), g, nodetest.NoWait),
			} {
				if !errors.Is(err, tt.want) {
					t.Errorf("%s: %s = %v, want %v", tt.name, use, err, tt.want)
				}
			}
		}
	})
}

func TestKeyWaitFor(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		key := gossip.NewKey("load", gossip.JSON[load](), nil)
		pass(time.Second)
		mustAdd(t, a, "load", "no JSON")
		pass(100 * time.Millisecond)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var bad *gossip.DecodeError
		if v, err := key.WaitFor(ctx, b, nil); !errors.Is(err, context.DeadlineExceeded) ||
			!errors.As(err, &bad) || bad.NodeID != 1 || v != (load{}) {
			t.Errorf("WaitFor of a bad value = %+v, %v, want DeadlineExceeded and a DecodeError",
				v, err)
		}

		var asked []float64
		go func() {
			for _, cpu := range []float64{0.1, 0.9, 0.2} {
				if err := key.Put(t.Context(), a, load{CPU: cpu}, nodetest.NoWait); err != nil {
					t.Error(err)
				}
				pass(100 * time.Millisecond)
			}
		}()
		v, err := key.WaitFor(t.Context(), b, func(v load) bool {
			asked = append(asked, v.CPU)
			return v.CPU > 0.5
		})
		if err != nil || v.CPU != 0.9 || !slices.Equal(asked, []float64{0.1, 0.9}) {
			t.Errorf("WaitFor = %+v, %v, after %v", v, err, asked)
		}
		pass(time.Second)
		if v, err := key.WaitFor(t.Context(), b, nil); err != nil || v.CPU != 0.2 {
			t.Errorf("WaitFor any = %+v, %v", v, err)
		}
	})
}

func TestKeyWatch(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		key := gossip.NewKey("n", gossip.JSON[int](), nil)
		for _, k := range []gossip.Key[int]{key, key.For("1"), key.For("2")} {
			if err := k.Put(t.Context(), g, 7, nodetest.NoWait); err != nil {
				t.Fatal(err)
			}
		}
		mustAdd(t, g, "n0", "1")
		mustAdd(t, g, "n:2", "bad")
		one, err := key.Follow(t.Context(), g, nil)
		if err != nil {
			t.Fatal(err)
		}
		for e := range one {
			if e.Key != "n" || e.Err != nil {
				t.Errorf("event of %q, %v, want n alone", e.Key, e.Err)
			}
			if e.Kind == gossip.Deleted {
				break
			}
			if e.Value != 7 {
				t.Errorf("Value = %d, want 7", e.Value)
			}
			if err := key.Remove(t.Context(), g, nodetest.NoWait); err != nil {
				t.Fatal(err)
			}
		}
		family, err := key.FollowFamily(t.Context(), g, nil)
		if err != nil {
			t.Fatal(err)
		}
		n := 0
		for e := range family {
			n++
			var bad *gossip.DecodeError
			switch {
			case e.Key == "n:1" && e.Value == 7 && e.Err == nil:
			case e.Key == "n:2" && e.Value == 0 && errors.As(e.Err, &bad) &&
				string(e.Info.Value) == "bad":
			default:
				t.Errorf("event of %q with %d, %v", e.Key, e.Value, e.Err)
			}
			if n == 2 {
				break
			}
		}
	})
}

package gossip_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// shownValue is what GetInfosAsJSON shows of a value.
type shownValue struct {
	RawBytes []byte `json:"raw_bytes"`
	Text     any    `json:"text"`    // nil if the field is omitted
	Decoded  any    `json:"decoded"` // nil if the field is omitted
}

func showInfos(t *testing.T, g *gossip.Gossip) map[string]shownValue {
	t.Helper()
	text, err := g.GetInfosAsJSON()
	if err != nil {
		t.Fatal(err)
	}
	var all struct {
		Infos map[string]struct {
			Value shownValue `json:"value"`
		} `json:"infos"`
	}
	if err := json.Unmarshal(text, &all); err != nil {
		t.Fatal(err)
	}
	values := make(map[string]shownValue)
	for key, info := range all.Infos {
		values[key] = info.Value
	}
	return values
}

func TestInfosAsJSONShowText(t *testing.T) {
	g := nodetest.New(t, config(gossiptest.NewNetwork(nil, nil), 1))
	for _, tt := range []struct {
		val  string
		text any // nil if the field must be omitted
	}{
		{val: "plain", text: "plain"},
		{val: "größer\r\n\t<1>", text: "größer\r\n\t<1>"},
		{val: ""},
		{val: "\xff"},
		{val: "half a rune \xc3"},
		{val: "\x08\x01"},
		{val: "end\x00"},
	} {
		mustAdd(t, g, "node:web", tt.val) // has the descriptor prefix, but is not a descriptor key
		got := showInfos(t, g)["node:web"]
		if string(got.RawBytes) != tt.val || got.Text != tt.text || got.Decoded != nil {
			t.Errorf("%q is shown as %+v, want text %v", tt.val, got, tt.text)
		}
	}
}

// TestInfosAsJSONShowMessages checks that the JSON dump decodes the built-in message types: descriptors and the
// system config.
func TestInfosAsJSONShowMessages(t *testing.T) {
	g := start(t, config(gossiptest.NewNetwork(nil, nil), 0))
	if err := g.SetNodeDescriptor(&gossip.NodeDescriptor{
		NodeId:  7,
		Address: &gossippb.UnresolvedAddr{Network: "tcp", Address: "10.0.0.1:7946"},
		Build:   "v1",
	}); err != nil {
		t.Fatal(err)
	}
	if err := g.AddInfoProto(gossip.KeySystemConfig, &gossip.SystemConfig{Values: []*gossippb.KeyValue{
		{Key: []byte("zone"), Value: &gossippb.Value{RawBytes: []byte("eu")}},
		{Key: []byte{0xff}},
	}}, 0); err != nil {
		t.Fatal(err)
	}
	nodetest.Forge(t, g, "node:8", "no descriptor", 0)
	infos := showInfos(t, g)
	for key, want := range map[string]any{
		"node:7": map[string]any{
			"node_id": "7",
			"address": map[string]any{"network": "tcp", "address": "10.0.0.1:7946"},
			"build":   "v1",

			"capabilities": fmt.Sprint(uint64(wire.AllCaps | wire.CapRollCalls | wire.CapAbsences | wire.CapVolatile)),
		},
		"node:8": nil,
		gossip.KeySystemConfig: map[string]any{"values": []any{
			map[string]any{
				"key":   map[string]any{"raw_bytes": "em9uZQ==", "text": "zone"},
				"value": map[string]any{"raw_bytes": "ZXU=", "text": "eu"},
			},
			map[string]any{
				"key":   map[string]any{"raw_bytes": "/w=="},
				"value": map[string]any{"raw_bytes": ""},
			},
		}},
	} {
		if diff := cmp.Diff(want, infos[key].Decoded); diff != "" {
			t.Errorf("%s is decoded incorrectly (-want +got):\n%s", key, diff)
		}
	}
	mustAdd(t, g, gossip.KeySystemConfig, "\xff")
	if got := showInfos(t, g)[gossip.KeySystemConfig]; got.Decoded != nil ||
		string(got.RawBytes) != "\xff" {
		t.Errorf("a bad system config is shown as %+v", got)
	}
}

// TestShowAsJSON registers codecs on one of two nodes. Only that node must show decoded values.
func TestShowAsJSON(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		loads := gossip.NewKey("load", gossip.JSON[load](), nil)
		zones := gossip.NewKey("load", gossip.JSON[string](), nil).For("zone")
		addrs := gossip.NewKey("addr", gossip.Proto[*gossippb.UnresolvedAddr](), nil)
		for _, err := range []error{
			loads.Put(t.Context(), a, load{Name: "all"}, nodetest.NoWait), loads.For("1").Put(t.Context(), a, load{CPU: 0.5}, nodetest.NoWait),
			zones.Put(t.Context(), a, "eu", nodetest.NoWait), zones.For("x").Put(t.Context(), a, "us", nodetest.NoWait),
			addrs.For("1").Put(t.Context(), a, &gossippb.UnresolvedAddr{Network: "tcp"}, nodetest.NoWait),
			loads.ShowAsJSON(a), zones.ShowAsJSON(a), addrs.ShowAsJSON(a),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		mustAdd(t, a, "loads:1", `{"CPU":1}`)
		pass(10 * time.Second)
		here, there := showInfos(t, a), showInfos(t, b)
		for key, want := range map[string]any{
			"load":        map[string]any{"CPU": 0.0, "Name": "all"},
			"load:1":      map[string]any{"CPU": 0.5, "Name": ""},
			"load:zone":   "eu",
			"load:zone:x": "us",
			"addr:1":      map[string]any{"network": "tcp"},
			"loads:1":     nil,
		} {
			if diff := cmp.Diff(want, here[key].Decoded); diff != "" {
				t.Errorf("%s is decoded incorrectly (-want +got):\n%s", key, diff)
			}
			if got, ok := there[key]; !ok || got.Decoded != nil {
				t.Errorf("node 2, which has no codec, shows %s as %+v, %v", key, got, ok)
			}
		}
		if err := gossip.NewKey("load", strictCodec, nil).ShowAsJSON(a); err != nil { // replaces the codec of loads
			t.Fatal(err)
		}
		if got := showInfos(t, a)["load:1"].Decoded; got != nil {
			t.Errorf("another codec decodes load:1 as %v", got)
		}
		if err := gossip.NewKey("", strictCodec, nil).ShowAsJSON(a); !errors.Is(err, gossip.ErrBadKey) {
			t.Errorf("ShowAsJSON without a name = %v, want ErrBadKey", err)
		}
	})
}

// panickyJSON is a value whose MarshalJSON panics.
type panickyJSON struct{}

func (panickyJSON) MarshalJSON() ([]byte, error) { panic("on purpose") }

// TestInfosAsJSONSurvivesBrokenCodecs registers codecs that fail, panic or modify their argument. The JSON must
// omit the "decoded" field and be otherwise complete.
func TestInfosAsJSONSurvivesBrokenCodecs(t *testing.T) {
	g := nodetest.New(t, config(gossiptest.NewNetwork(nil, nil), 1))
	mustAdd(t, g, "good", "1")
	for _, err := range []error{
		showAs(t, g, "fails", func([]byte) (int, error) { return 1, errors.New("on purpose") }),
		showAs(t, g, "panics", func([]byte) (int, error) { panic("on purpose") }),
		showAs(t, g, "not a number", func([]byte) (float64, error) { return math.NaN(), nil }),
		showAs(t, g, "no JSON", func([]byte) (chan int, error) { return nil, nil }),
		showAs(t, g, "loud", func([]byte) (panickyJSON, error) { return panickyJSON{}, nil }),
		showAs(t, g, "clears", func(b []byte) (int, error) { clear(b); return 0, errors.New("on purpose") }),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	infos := showInfos(t, g)
	if len(infos) != 7 {
		t.Errorf("%d entries are shown, want 7", len(infos))
	}
	for key, got := range infos {
		want := shownValue{RawBytes: []byte("v"), Text: "v"}
		if key == "good" {
			want = shownValue{RawBytes: []byte("1"), Text: "1"}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s is shown incorrectly (-want +got):\n%s", key, diff)
		}
	}
}

// showAs writes an entry under key and registers decode as its decoder for the JSON dump.
func showAs[T any](t *testing.T, g *gossip.Gossip, key string, decode func([]byte) (T, error)) error {
	t.Helper()
	mustAdd(t, g, key, "v")
	codec := gossip.Codec[T]{Encode: func(T) ([]byte, error) { return nil, nil }, Decode: decode}
	return gossip.NewKey(key, codec, nil).ShowAsJSON(g)
}

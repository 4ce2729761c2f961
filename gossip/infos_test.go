package gossip_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestD26WritesAreChecked checks that AddInfo rejects invalid writes immediately. A key must be 1 to Limits.Key
// bytes of UTF-8, and a value at most Limits.Value bytes.
func TestD26WritesAreChecked(t *testing.T) {
	net := gossiptest.NewNetwork(nil, nil)
	cfg := config(net, 1)
	cfg.Limits = gossip.Limits{Key: 100, Value: 1000}
	g := nodetest.New(t, cfg)
	for _, tt := range []struct {
		name string
		key  string
		val  string
		ttl  time.Duration
		want error
	}{
		{name: "ordinary", key: "k", val: "v"},
		{name: "longest", key: strings.Repeat("k", 100), val: strings.Repeat("v", 1000)},
		{name: "no value", key: "k"},
		{name: "longest ttl", key: "k", ttl: math.MaxInt64},
		{name: "own cluster", key: gossip.KeyClusterID, val: "test"},
		{name: "empty key", key: "", want: gossip.ErrBadKey},
		{name: "long key", key: strings.Repeat("k", 101), want: gossip.ErrBadKey},
		{name: "not UTF-8", key: "\xff", want: gossip.ErrBadKey},
		{name: "long value", key: "k", val: strings.Repeat("v", 1001), want: gossip.ErrTooLarge},
		{name: "negative ttl", key: "k", ttl: -1, want: gossip.ErrConfig},
		{name: "other cluster", key: gossip.KeyClusterID, val: "other",
			want: gossip.ErrOtherCluster},
	} {
		if err := g.AddInfo(tt.key, []byte(tt.val), tt.ttl); !errors.Is(err, tt.want) {
			t.Errorf("%s: AddInfo = %v, want %v", tt.name, err, tt.want)
		}
	}
	if err := g.Delete(t.Context(), "", nodetest.NoWait); !errors.Is(err, gossip.ErrBadKey) {
		t.Errorf("Delete of no key = %v, want ErrBadKey", err)
	}
	if _, err := g.GetInfo(strings.Repeat("k", 1<<20)); !errors.Is(err, gossip.ErrNotFound) ||
		len(err.Error()) > 200 {
		t.Errorf("GetInfo of a long key = %.300v, want a short ErrNotFound", err)
	}
}

func TestNodeWithoutIDPublishesNothing(t *testing.T) {
	net := gossiptest.NewNetwork(nil, nil)
	g := nodetest.New(t, config(net, 0))
	if err := g.AddInfo("k", nil, 0); !errors.Is(err, gossip.ErrNoNodeID) {
		t.Errorf("AddInfo = %v, want ErrNoNodeID", err)
	}
	if err := g.Delete(t.Context(), "k", nodetest.NoWait); !errors.Is(err, gossip.ErrNoNodeID) {
		t.Errorf("Delete = %v, want ErrNoNodeID", err)
	}
	for _, err := range []error{g.AddInfo("k", nil, 0), g.SetNodeDescriptor(new(gossip.NodeDescriptor))} {
		if want := "set Config.Name or Config.NodeID"; !strings.Contains(err.Error(), want) {
			t.Errorf("a node without an ID says %q, want it to say %q", err, want)
		}
	}
	wantInfo(t, g, "k", "")
}

// TestOwnWritesAreVisibleImmediately checks that a node reads its own writes before, during and after Run.
func TestOwnWritesAreVisibleImmediately(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		val := []byte("first")
		if err := g.AddInfo("k", val, time.Hour); err != nil {
			t.Fatal(err)
		}
		val[0] = 'w' // no effect: AddInfo has copied val
		mustAdd(t, g, "gone", "1")
		mustAdd(t, g, "twice", "1")
		mustAdd(t, g, "twice", "2")
		nodetest.MustDelete(t, g, "gone")
		look := func(when string) {
			t.Log(when)
			wantInfo(t, g, "k", "first")
			wantInfo(t, g, "gone", "")
			wantInfo(t, g, "twice", "2")
			wantInfo(t, g, "never", "")
			got, err := g.GetInfo("k")
			if err != nil {
				t.Fatal(err)
			}
			got[0] = 'w' // no effect: got is a copy
			wantInfo(t, g, "k", "first")
			infos := maps.Collect(g.Infos(""))
			delete(infos, "node:1")
			keys := slices.Sorted(maps.Keys(infos))
			if !slices.Equal(keys, []string{"k", "twice"}) {
				t.Errorf("Infos has keys %q", keys)
			}
			k := infos["k"]
			if string(k.Value) != "first" || k.NodeID != 1 || k.Hops != 0 || k.TTL != time.Hour ||
				!k.Expires.Equal(k.Stamp.Add(time.Hour)) {
				t.Errorf("Infos has %+v", k)
			}
			if !infos["twice"].Expires.IsZero() {
				t.Errorf("an entry without a TTL expires: %+v", infos["twice"])
			}
		}
		look("before Run")
		stop := g.Start(t.Context())
		pass(0)
		look("while it runs")
		mustStop(t, stop)
		look("after Run")
	})
}

func TestInfosAreSortedAndMerged(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		for _, key := range []string{"b", "d", "a", "x:2", "c", "x:1"} {
			mustAdd(t, g, key, "old")
		}
		pass(0)
		// The event loop may or may not have processed these writes. The result must be the same either way.
		mustAdd(t, g, "bb", "new")
		mustAdd(t, g, "c", "new")
		nodetest.MustDelete(t, g, "d")
		var got []string
		for key, info := range g.Infos("") {
			got = append(got, key+"="+string(info.Value[:min(3, len(info.Value))]))
		}
		got = slices.DeleteFunc(got, func(s string) bool { return strings.HasPrefix(s, "node:") })
		want := []string{"a=old", "b=old", "bb=new", "c=new", "x:1=old", "x:2=old"}
		if !slices.Equal(got, want) {
			t.Errorf("Infos yields %q, want %q", got, want)
		}
		got = nil
		for key := range g.Infos("x:") {
			got = append(got, key)
			break
		}
		if want := []string{"x:1"}; !slices.Equal(got, want) {
			t.Errorf("the first of Infos(x:) is %q, want %q", got, want)
		}
	})
}

func TestInfosExpire(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		pass(time.Second)
		if err := a.AddInfo("k", []byte("v"), time.Minute); err != nil {
			t.Fatal(err)
		}
		pass(59 * time.Second)
		wantInfo(t, a, "k", "v")
		wantInfo(t, b, "k", "v")
		pass(2 * time.Second)
		for _, g := range []*gossip.Gossip{a, b} {
			wantInfo(t, g, "k", "")
			for key := range g.Infos("k") {
				t.Errorf("node %d: Infos yields %q, which has expired", g.GetNodeID(), key)
			}
		}
	})
}

func TestProtoRoundTrip(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		err := g.AddInfoProto("k", &gossippb.UnresolvedAddr{Network: "tcp", Address: "a:1"}, 0)
		if err != nil {
			t.Fatal(err)
		}
		var got gossippb.UnresolvedAddr
		if err := g.GetInfoProto("k", &got); err != nil || got.GetAddress() != "a:1" {
			t.Errorf("GetInfoProto = %v, %v", &got, err)
		}
		if err := g.GetInfoProto("none", &got); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetInfoProto without an entry = %v, want ErrNotFound", err)
		}
		mustAdd(t, g, "k", "\xff\xff")
		if err := g.GetInfoProto("k", &got); err == nil || errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetInfoProto of a bad value = %v, want another error", err)
		}
	})
}

func TestAddInfoProtoReportsMarshalError(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		if err := g.AddInfoProto("k", &gossippb.UnresolvedAddr{Address: "\xff"}, 0); err == nil {
			t.Error("AddInfoProto of invalid UTF-8 = nil, want an error")
		}
		wantInfo(t, g, "k", "")
	})
}

func TestGetInfosAsJSON(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		// A node's timestamps increase, so a write at the same instant as the node's descriptor would be a nanosecond
		// ahead of the clock.
		pass(time.Millisecond)
		if err := g.AddInfo("k", []byte("v"), time.Hour); err != nil {
			t.Fatal(err)
		}
		text, err := g.GetInfosAsJSON()
		if err != nil {
			t.Fatal(err)
		}
		var got struct {
			Infos map[string]struct {
				Value struct {
					RawBytes  []byte `json:"raw_bytes"`
					Checksum  uint32 `json:"checksum"`
					Timestamp struct {
						WallTime int64 `json:"wall_time"`
					} `json:"timestamp"`
				} `json:"value"`
				TTLStamp int64  `json:"ttl_stamp"`
				Hops     uint32 `json:"hops"`
				NodeID   uint64 `json:"node_id"`
			} `json:"infos"`
		}
		if err := json.Unmarshal(text, &got); err != nil {
			t.Fatal(err)
		}
		now := time.Now().UnixNano()
		k := got.Infos["k"]
		if string(k.Value.RawBytes) != "v" || k.Value.Timestamp.WallTime != now ||
			k.TTLStamp != now+int64(time.Hour) || k.NodeID != 1 {
			t.Errorf("GetInfosAsJSON = %s", text)
		}
		if want := uint32(0x7eb6749a); k.Value.Checksum != want { // CRC-32 of "kv"
			t.Errorf("checksum %#x, want %#x", k.Value.Checksum, want)
		}
	})
}

// TestWriteInfosAsJSON checks that the streamed output is identical to that of encoding/json, for any number of
// entries.
func TestWriteInfosAsJSON(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		pass(time.Second)
		for i := range 600 {
			mustAdd(t, g, fmt.Sprintf("k:%03d", i), "<v>")
		}
		for _, tt := range []struct {
			prefix string
			infos  int
		}{{"none", 0}, {"k:00", 10}, {"k:005", 1}, {"k:", 600}} {
			var text, want bytes.Buffer
			if err := g.WriteInfosAsJSON(&text, tt.prefix); err != nil {
				t.Fatal(err)
			}
			var got struct {
				Infos map[string]json.RawMessage `json:"infos"`
			}
			if err := json.Unmarshal(text.Bytes(), &got); err != nil || len(got.Infos) != tt.infos {
				t.Errorf("%q: %d entries, %v, want %d", tt.prefix, len(got.Infos), err, tt.infos)
			}
			encoder := json.NewEncoder(&want)
			encoder.SetIndent("", "  ")
			if err := encoder.Encode(got); err != nil {
				t.Fatal(err)
			}
			text.WriteByte('\n')
			if text.String() != want.String() {
				t.Errorf("%q: the text is %.300s\nwant %.300s", tt.prefix, &text, &want)
			}
		}
		full := errors.New("disk full")
		reader, writer := io.Pipe()
		_ = reader.CloseWithError(full)
		if err := g.WriteInfosAsJSON(writer, ""); !errors.Is(err, full) {
			t.Errorf("WriteInfosAsJSON to a failing writer = %v, want the writer's error", err)
		}
	})
}

// TestInfosAfter reads entries page by page while half of the writes are still pending. It uses the simulator,
// where a node processes writes only when time advances.
func TestInfosAfter(t *testing.T) {
	seeds := 10
	if testing.Short() {
		seeds = 2
	}
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) *gossip.Gossip {
			g := nodetest.New(s, nodetest.ConfigWithStore(h))
			return g
		})
		g := c.App(0)
		var want []string
		write := func(part int) {
			for i := part; i < 700; i += 2 {
				key := fmt.Sprintf("k:%03d", i)
				want = append(want, key)
				if err := g.AddInfo(key, nil, 0); err != nil {
					s.Fatal(err)
				}
			}
		}
		write(0)
		s.RunFor(time.Second)
		write(1)
		if err := errors.Join(g.Delete(t.Context(), "k:300", nodetest.NoWait), g.AddInfo("l", nil, 0)); err != nil {
			s.Fatal(err)
		}
		slices.Sort(want)
		want = slices.Delete(want, 300, 301)
		for _, size := range []int{30, 256, 1000} {
			var got []string
			for after, more := "", true; more; {
				more = false
				n := 0
				for key := range g.InfosAfter("k:", after) {
					got, after = append(got, key), key
					n++
					if n == size {
						more = true
						break
					}
				}
			}
			if !slices.Equal(got, want) {
				s.Errorf("pages of %d have %d entries, want %d", size, len(got), len(want))
			}
		}
		infos := g.InfosAfter("k:", "k:099")
		for range 2 {
			for key := range infos {
				if key != "k:100" {
					s.Errorf("the key after k:099 is %s, want k:100 each time", key)
				}
				break
			}
		}
	})
}

// TestPendingWritesAreBounded fills the command queue of a node that is not running. Further writes must fail with
// ErrLimit.
func TestPendingWritesAreBounded(t *testing.T) {
	net := gossiptest.NewNetwork(nil, nil)
	for _, tt := range []struct {
		name   string
		limits gossip.Limits
		room   int // how many writes of 10 bytes fit
	}{
		{name: "number", limits: gossip.Limits{Commands: 3}, room: 3},
		{name: "bytes", limits: gossip.Limits{Key: 4, Value: 6, CommandBytes: 45}, room: 4},
	} {
		cfg := config(net, 1)
		cfg.Limits = tt.limits
		g := nodetest.New(t, cfg)
		for i := range tt.room {
			mustAdd(t, g, fmt.Sprintf("k%03d", i), "abcdef")
		}
		if err := g.AddInfo("more", []byte("abcdef"), 0); !errors.Is(err, gossip.ErrLimit) {
			t.Errorf("%s: AddInfo = %v, want ErrLimit", tt.name, err)
		}
		wantInfo(t, g, "more", "")
		cfg.Transport.Close()
	}
}

// TestConcurrentWrites writes and reads from many goroutines. Each goroutine must read its own writes, and the
// value of a shared key must not change when the node processes them.
func TestConcurrentWrites(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		var wg sync.WaitGroup
		for w := range 8 {
			wg.Go(func() {
				own := fmt.Sprint("own", w)
				for i := range 200 {
					mustAdd(t, g, "shared", fmt.Sprint(w, i))
					mustAdd(t, g, own, fmt.Sprint(i))
					wantInfo(t, g, own, fmt.Sprint(i))
					if _, err := g.GetInfo("shared"); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		before, err := g.GetInfo("shared")
		if err != nil {
			t.Fatal(err)
		}
		pass(0)
		wantInfo(t, g, "shared", string(before))
	})
}

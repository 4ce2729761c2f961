package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// numbered yields n entries with their numbers as values.
func numbered(n int) iter.Seq2[string, gossip.Info] {
	return func(yield func(string, gossip.Info) bool) {
		for i := range n {
			if !yield(fmt.Sprint("k:", i), gossip.Info{Value: fmt.Append(nil, i)}) {
				return
			}
		}
	}
}

// TestAddInfosWaitsForQueueCapacity writes 100 times more entries than the command queue holds, with and without
// explicit versions, while a callback is blocked. All entries must be applied and replicated.
func TestAddInfosWaitsForQueueCapacity(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Limits.Commands = 10
		g, other := start(t, cfg), start(t, config(net, 2))
		blocked := make(chan struct{})
		defer close(blocked)
		if _, err := g.RegisterCallback("", func(string, []byte) { <-blocked }); err != nil {
			t.Fatal(err)
		}
		mustAdd(t, g, "k:7", "newer than its version")
		loaded := time.Now().Add(-time.Hour)
		if err := g.AddInfos(t.Context(), func(yield func(string, gossip.Info) bool) {
			for key, info := range numbered(1000) {
				if i := len(info.Value); i == 1 { // k:0 to k:9 get an explicit version
					info.Stamp = loaded
				}
				if !yield(key, info) {
					return
				}
			}
			yield("k:over", gossip.Info{Stamp: loaded, TTL: time.Minute})
		}); err != nil {
			t.Fatal(err)
		}
		if n := countInfos(g, "k:"); n != 1000 { // visible as soon as AddInfos returns
			t.Errorf("found %d entries, want 1000", n)
		}
		wantInfo(t, g, "k:7", "newer than its version")
		pass(time.Second)
		if n := countInfos(other, "k:"); n != 1000 {
			t.Errorf("the other node has %d entries, want 1000", n)
		}
	})
}

// TestAddInfosReportsRefusedEntries checks the error for entries that fail validation in the calling goroutine and
// for entries that the node refuses later.
func TestAddInfosReportsRefusedEntries(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Limits.Infos = 50
		g := start(t, cfg)
		pass(time.Second)
		free := cfg.Limits.Infos - countInfos(g, "")
		err := g.AddInfos(t.Context(), numbered(50))
		if want := fmt.Sprintf("%d of 50 entries were refused", 50-free); !errors.Is(err, gossip.ErrLimit) ||
			!strings.Contains(fmt.Sprint(err), want) || !strings.Contains(fmt.Sprint(err), `"k:`) {
			t.Errorf("AddInfos over Limits.Infos = %v, want ErrLimit, a key and %q", err, want)
		}
		err = g.AddInfos(t.Context(), maps.All(map[string]gossip.Info{"": {}, "k:0": {Value: []byte("new")}}))
		if !errors.Is(err, gossip.ErrBadKey) {
			t.Errorf("AddInfos without a key = %v, want ErrBadKey", err)
		}
		wantInfo(t, g, "k:0", "new")
	})
}

// TestAddInfosReturnsOnCancelOrStop checks that AddInfos returns an error when its context expires or the node has
// stopped.
func TestAddInfosReturnsOnCancelOrStop(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Limits.Commands = 10
		g, err := gossip.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := g.AddInfos(ctx, numbered(11)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("AddInfos before Run = %v, want DeadlineExceeded", err)
		}
		if err := g.Start(t.Context())(); err != nil {
			t.Fatal(err)
		}
		if err := g.AddInfos(t.Context(), numbered(1)); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("AddInfos after Run = %v, want ErrStopped", err)
		}
	})
}

// TestAddInfosAcceptsOutputOfInfos copies entries from one cluster to another. Values, timestamps and expiry times
// must be preserved.
func TestAddInfosAcceptsOutputOfInfos(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		from, to := start(t, config(net, 1)), start(t, config(gossiptest.NewNetwork(nil, nil), 1))
		mustAdd(t, from, "k:1", "for ever")
		if err := from.AddInfo("k:2", []byte("for an hour"), time.Hour); err != nil {
			t.Fatal(err)
		}
		pass(time.Minute)
		if err := to.AddInfos(t.Context(), from.Infos("k:")); err != nil {
			t.Fatal(err)
		}
		text := func(g *gossip.Gossip) (all []string) {
			for key, info := range g.Infos("k:") {
				all = append(all, fmt.Sprintf("%s=%s from %v until %v", key, info.Value, info.Stamp.Round(time.Second), info.Expires.Round(time.Second)))
			}
			return all
		}
		if got, want := text(to), text(from); len(want) != 2 || !slices.Equal(got, want) {
			t.Errorf("moved entries: %q, want %q", got, want)
		}
	})
}

// TestSetAllAcceptsOutputOfAll checks that SetAll writes the valid values of a batch, and reports the values that
// fail to encode or that All could not decode.
func TestSetAllAcceptsOutputOfAll(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		load := gossip.NewKey("load", gossip.JSON[float64](), nil)
		err := load.SetAll(t.Context(), g, maps.All(map[string]gossip.KeyInfo[float64]{
			"a": {Value: 0.5, Info: gossip.Info{TTL: time.Hour}}, "b": {Value: math.Inf(1)}, "c": {Value: 0.7},
		}))
		if bad := new(gossip.EncodeError); !errors.As(err, &bad) || !strings.Contains(err.Error(), "1 of 3 entries") {
			t.Errorf("SetAll = %v, want an EncodeError for one of three", err)
		}
		mustAdd(t, g, "load:d", "of a newer program")
		if err := load.SetAll(t.Context(), g, load.All(g)); !errors.As(err, new(*gossip.DecodeError)) {
			t.Errorf("SetAll = %v, want a DecodeError", err)
		}
		wantInfo(t, g, "load:d", "of a newer program")
		mustDelete(t, g, "load:d")
		var all []string
		for suffix, v := range load.All(g) {
			all = append(all, fmt.Sprint(suffix, " ", v.Value, " ", v.TTL))
		}
		if want := []string{"a 0.5 1h0m0s", "c 0.7 0s"}; !slices.Equal(all, want) {
			t.Errorf("All yields %q, want %q", all, want)
		}
	})
}

// TestSetAllRefusesUndecodedValue passes SetAll a value that failed to decode. SetAll must not call Encode on it,
// because this codec would panic on nil.
func TestSetAllRefusesUndecodedValue(t *testing.T) {
	type counter struct{ n byte }
	counters := gossip.NewKey("counter", gossip.Codec[*counter]{
		Encode: func(c *counter) ([]byte, error) { return []byte{c.n}, nil },
		Decode: func(b []byte) (*counter, error) { return nil, errors.New("of a newer program") },
	}, nil)
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		mustAdd(t, g, "counter:a", "7")
		if err := counters.SetAll(t.Context(), g, counters.All(g)); !errors.As(err, new(*gossip.DecodeError)) {
			t.Errorf("SetAll = %v, want a DecodeError", err)
		}
	})
}

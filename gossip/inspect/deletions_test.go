package inspect_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func wantDetail(t *testing.T, g *gossip.Gossip, want string) {
	t.Helper()
	if got := strings.Join(readState(t, g).Verdict.Details, " "); !strings.Contains(got, want) {
		t.Errorf("details are %q, want %q in them", got, want)
	}
}

func TestVerdictOfBusyPrefix(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, gossip.Config{NodeID: 1, Transport: net.Listen("host"), Limits: gossip.Limits{Tombstones: 12}})
		defer g.Start(t.Context())()
		key := func(i int) string { return fmt.Sprint("<job\u202e>:", i) }
		deleteJobs := func(from, to int) {
			for i := from; i < to; i++ {
				old := &gossip.WriteOptions{Version: time.Unix(1, 0)} // an absent node may hold the key
				if err := errors.Join(g.Put(t.Context(), key(i), nil, old), g.Delete(t.Context(), key(i), nil)); err != nil {
					t.Fatal(err)
				}
			}
			pass(time.Minute)
		}
		const healthy = "This node is healthy and has no peers."
		deleteJobs(0, 50)
		wantVerdict(t, g, "ok", healthy)
		deleteJobs(50, 90)
		wantVerdict(t, g, "warning", "This node is running out of room for tombstones.")
		wantDetail(t, g, `the prefix "<job\u202e>" first`)
		wantDetail(t, g, "not yet evicted")
		deleteJobs(90, 110)
		wantDetail(t, g, "the last 3 min")

		// Writing the keys again replaces their tombstones, but the evicted deletions remain forgotten.
		for i := range 110 {
			if err := g.Put(t.Context(), key(i), nil, nil); err != nil {
				t.Fatal(err)
			}
		}
		pass(time.Minute)
		wantVerdict(t, g, "ok", healthy)
		wantDetail(t, g, "the last 4 min")
	})
}

func TestVerdictOfBlockedVersion(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		if err := g.Put(t.Context(), "k", nil, &gossip.WriteOptions{Version: time.Now().Add(time.Hour)}); err != nil {
			t.Fatal(err)
		}
		if err := g.Put(t.Context(), "k", nil, &gossip.WriteOptions{Version: time.Now()}); !errors.Is(err, gossip.ErrOldVersion) {
			t.Fatalf("Put of an older version = %v, want ErrOldVersion", err)
		}
		wantDetail(t, g, "versioned writes that had no effect because the key has a timestamp in the future (1)")
	})
}

package gossip_test

import (
	"errors"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestMissAllocatesNoMoreThanHit(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.Start(t, nodetest.Config(net, 1))
		nodetest.Must(t, g.Put(t.Context(), "present", []byte("value"), nil))
		nodetest.Must(t, g.Delete(t.Context(), "deleted", nil))
		var err error
		allocs := func(key string) float64 { return testing.AllocsPerRun(1000, func() { _, err = g.GetInfo(key) }) }
		hit := allocs("present")
		for _, key := range []string{"absent", "deleted"} {
			if got := allocs(key); got > hit {
				t.Errorf("GetInfo(%q) allocates %v times, want at most %v", key, got, hit)
			}
			want := `get info "` + key + `": ` + gossip.ErrNotFound.Error()
			if errors.Unwrap(err) != gossip.ErrNotFound || err.Error() != want {
				t.Errorf("GetInfo(%q) = %v, want %s, wrapping ErrNotFound", key, err, want)
			}
		}
	})
}

func BenchmarkGetInfoMiss(b *testing.B) {
	g := benchNodes(b, 1)[0]
	mustAddB(b, g, 10_000)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := g.GetInfo("absent"); err == nil {
				b.Error("GetInfo found a key that was never written")
			}
		}
	})
}

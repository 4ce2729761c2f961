package gossip_test

import (
	"iter"
	"strconv"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// benchKeys returns 10,000 keys with the given prefix.
func benchKeys(prefix string) []string {
	keys := make([]string, 10_000)
	for i := range keys {
		keys[i] = prefix + strconv.Itoa(i)
	}
	return keys
}

// BenchmarkPut overwrites keys on a single node, and waits for each write.
func BenchmarkPut(b *testing.B) {
	g := benchNodes(b, 1)[0]
	keys := benchKeys("put:")
	opts := &gossip.WriteOptions{TTL: time.Hour}

	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if err := g.Put(b.Context(), keys[i%len(keys)], []byte("value"), opts); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkViewGet reads values that the View has already decoded.
func BenchmarkViewGet(b *testing.B) {
	g := benchNodes(b, 1)[0]
	view, err := gossip.NewKey("view", gossip.JSON[int](), nil).View(g, nil)
	nodetest.Must(b, err)
	suffixes := benchKeys("")
	for _, suffix := range suffixes {
		nodetest.Must(b, g.Put(b.Context(), "view:"+suffix, []byte(suffix), nil))
		view.Get(suffix)
	}

	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if _, ok := view.Get(suffixes[i%len(suffixes)]); !ok {
			b.Fatal("the View has lost a key")
		}
	}
}

// BenchmarkWatch changes 1,000 keys on a single node, and waits until a watch has reported all of them.
func BenchmarkWatch(b *testing.B) {
	g := benchNodes(b, 1)[0]
	keys := benchKeys("watch:")[:1000]
	events, err := g.Watch(b.Context(), "^watch:", nil)
	nodetest.Must(b, err)
	next, stop := iter.Pull(events)
	defer stop()

	b.ReportAllocs()
	for round := 0; b.Loop(); round++ {
		value := []byte(strconv.Itoa(round))
		for _, key := range keys {
			if err := g.AddInfo(key, value, 0); err != nil {
				b.Fatal(err)
			}
		}
		for left := len(keys); left > 0; {
			e, ok := next()
			if !ok {
				b.Fatal("the watch has ended")
			}
			if e.Key != "" {
				left--
			}
		}
	}
}

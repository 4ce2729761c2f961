package threadtest_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

func TestEveryReadSeesOwnWrite(t *testing.T) {
	r, nodes := start(t, 2)
	r.pad(nodes[0])
	for w := range int64(4) {
		n := nodes[w/3]
		readers := keyReaders(n)
		r.loop(scaled(150), func(i int64) {
			k := key(w*10 + i%7)
			want := i
			if i%5 == 0 {
				r.ok(n.Delete(t.Context(), k, mixed(i)))
				want = 0
			} else {
				r.ok(n.Put(t.Context(), k, enc(i), mixed(i)))
			}
			for j := range readers {
				reader := readers[(int(i)+j)%len(readers)]
				got := reader.read(k)
				r.want(got == want, "%s = %d after writing %d", reader.name, got, want)
			}
		})
	}
	r.run()
}

func TestReadsOfOneWriterMoveForward(t *testing.T) {
	r, nodes := start(t, 2)
	r.pad(nodes[0])
	r.loop(scaled(2000), func(i int64) { r.ok(nodes[0].Put(t.Context(), key(i%2), enc(i), mixed(i))) })
	for _, n := range append(nodes, nodes[0]) {
		readers := keyReaders(n)
		var last int64
		r.loop(scaled(2000), func(i int64) {
			reader := readers[int(i)%len(readers)]
			got := reader.read(key(0))
			r.want(got >= last, "%s = %d after a read of %d", reader.name, got, last)
			last = got
		})
	}
	r.run()
}

// contend adds loops in which every node writes the same four keys.
func (r *race) contend(nodes []*grapevine.Node, writes int64) {
	for w, n := range nodes {
		r.loop(writes, func(i int64) {
			r.ok(n.Put(r.Context(), key(i%4), enc(i*10+int64(w)), &gossip.WriteOptions{NoWait: i%5 != 0}))
		})
	}
}

func TestReadsOfManyWritersMoveForward(t *testing.T) {
	r, nodes := start(t, 3)
	r.contend(nodes, scaled(500))
	for _, n := range nodes {
		last := make(map[string]int64)
		see := func(how, k string, stamp int64) {
			r.want(stamp >= last[k], "%s went back by %d ns", how, last[k]-stamp)
			last[k] = stamp
		}
		r.loop(scaled(500), func(i int64) {
			see("Explain", key(i%4), stampOf(n, key(i%4)))
			for k, info := range n.Infos("k:") {
				see("Infos", k, info.Stamp.UnixNano())
			}
		})
	}
	r.run()
}

// A write supersedes what its writer has read, a timestamp never changes, and all nodes keep the newest write.
func TestWritesSupersedeReadsAndConverge(t *testing.T) {
	r, nodes := start(t, 3)
	var mu sync.Mutex
	stamps := make(map[int64]int64) // by value
	var newest int64
	see := func(info gossip.Info) {
		mu.Lock()
		defer mu.Unlock()
		value, stamp := dec(info.Value), info.Stamp.UnixNano()
		old, isKnown := stamps[value]
		r.want(!isKnown || old == stamp, "the timestamp of a write changed by %d ns", stamp-old)
		stamps[value] = stamp
		newest = max(newest, stamp)
	}
	for w, n := range append(nodes, nodes[0]) {
		events := must(n.Watch(t.Context(), "^k:", nil))
		r.background(func() {
			for e := range events {
				see(e.Info)
			}
		})
		r.loop(scaled(300), func(i int64) {
			before := stampOf(n, key(0))
			r.ok(n.Put(t.Context(), key(0), enc(i*10+int64(w)), mixed(i)))
			after := must(n.Explain(key(0))).Info
			r.want(after.Stamp.UnixNano() > before, "a write is %d ns older than an earlier read", before-after.Stamp.UnixNano())
			see(after)
		})
	}
	r.run()

	for _, n := range nodes {
		r.eventually("every node has the newest write", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return stampOf(n, key(0)) == newest && get(n, key(0)) == get(nodes[0], key(0))
		})
	}
}

// Versioned writes reach readers only through the event loop, like those of other nodes.
func TestNewKeyIsListedOnceItIsFound(t *testing.T) {
	r, nodes := start(t, 1)
	n := nodes[0]
	r.pad(n)
	listers := keyReaders(n)[2:4]
	var latest atomic.Int64
	r.loop(scaled(2000), func(i int64) {
		latest.Store(i)
		r.ok(n.Put(t.Context(), key(i), enc(i), &gossip.WriteOptions{Version: pastVersion(i)}))
	})
	for _, lister := range listers {
		r.loop(scaled(10_000), func(int64) {
			k := key(latest.Load())
			isFound := get(n, k) != 0
			r.want(!isFound || lister.read(k) != 0, "%s omits a key that GetInfo has returned", lister.name)
		})
	}
	r.run()
}

func TestListsMissNoLastingKey(t *testing.T) {
	const lasting = 600 // more than two pages of InfosAfter
	r, nodes := start(t, 1)
	n := nodes[0]
	for i := range int64(lasting) {
		r.ok(n.AddInfo(key(i)+"-stays", nil, 0))
	}
	r.loop(scaled(1000), func(i int64) {
		r.ok(n.Put(t.Context(), key(i*7%lasting)+"-stays", enc(i), mixed(i)))
		r.ok(n.Put(t.Context(), fmt.Sprint(key((i+300)%lasting), "-", i+300), nil, queued()))
		r.ok(n.Delete(t.Context(), fmt.Sprint(key(i%lasting), "-", i), queued()))
	})

	quotedKey := regexp.MustCompile(`"k:[^"]*`)
	for name, list := range map[string]func() []string{
		"Infos":          func() []string { return keysOf(n.Infos("k:")) },
		"InfosAfter":     func() []string { return keysOf(n.InfosAfter("k:", "")) },
		"GetInfosAsJSON": func() []string { return quotedKey.FindAllString(string(must(n.GetInfosAsJSON())), -1) },
	} {
		r.loop(scaled(10), func(int64) {
			keys := list()
			count := strings.Count(strings.Join(keys, " "), "stays")
			r.want(count == lasting, "%s lists %d of the %d lasting keys", name, count, lasting)
			r.want(slices.IsSorted(keys) && len(slices.Compact(keys)) == len(keys), "%s is unsorted or repeats a key", name)
		})
	}
	r.run()
}

func keysOf(infos func(func(string, gossip.Info) bool)) (keys []string) {
	for k := range infos {
		keys = append(keys, k)
	}
	return keys
}

func TestImportedEntriesAreVisibleAndAccountedFor(t *testing.T) {
	const size = 20
	r, nodes := start(t, 1)
	n := nodes[0]
	var version atomic.Int64
	for w := range int64(3) {
		r.loop(scaled(30), func(int64) {
			v := version.Add(1)
			shared := make(map[string]gossip.Info)
			own := make(map[string]gossip.Info)
			for j := range int64(size) {
				shared[key(j)] = gossip.Info{Value: enc(v), Stamp: pastVersion(v)}
				own[key(100*(w+1)+j)] = gossip.Info{Value: enc(v)}
			}

			result := must(n.Import(t.Context(), maps.All(shared)))
			r.want(result.Written+len(result.Lost) == size, "Import = %+v, want %d entries", result, size)
			for k := range shared {
				r.want(get(n, k) >= v, "an imported entry is not visible")
			}
			for _, k := range result.Lost {
				r.want(get(n, k) > v, "an entry has lost to nothing newer")
			}

			r.ok(n.AddInfos(t.Context(), maps.All(own)))
			for k := range own {
				r.want(get(n, k) == v, "an added entry is not visible")
			}
		})
	}
	r.run()
}

// Status includes the writes that the node has accepted, and CaughtUp stays true.
func TestStatusIncludesAcceptedWrites(t *testing.T) {
	r, nodes := start(t, 1)
	n := nodes[0]
	r.ok(n.WaitReady(t.Context()))
	r.ok(n.Sync(t.Context()))
	base := n.Status()
	size := int64(len(key(0)) + gossip.EntryOverhead)

	var begun, done atomic.Int64
	see := func(int64) {
		least := done.Load()
		s := n.Status()
		most := begun.Load()
		infos, bytes := int64(s.Infos-base.Infos), (s.Bytes-base.Bytes)/size
		r.want(least <= min(infos, bytes) && max(infos, bytes) <= most,
			"Status has %d new entries and the bytes of %d, want %d to %d", infos, bytes, least, most)
		r.want(hook.Of(n).IsCaughtUp(), "CaughtUp has become false")
	}
	for range 2 {
		r.loop(scaled(500), func(i int64) {
			r.ok(n.Put(t.Context(), key(begun.Add(1)), nil, nil))
			done.Add(1)
			see(i)
		})
	}
	r.loop(scaled(1000), see)
	r.run()
}

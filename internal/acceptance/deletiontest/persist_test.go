package deletiontest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
)

func TestDirKeepsEntries(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		a := w.diskless("a")
		a.dir = t.TempDir()
		w.check(a.try())
		a.put("flag:pay")
		hits, err := counter.New(a.Gossip, "hits")
		w.check(err)
		hits.Add(3)
		w.check(a.Shutdown(w.Context()))
		a.close()

		w.check(a.try())
		hits, err = counter.New(a.Gossip, "hits")
		w.check(err)
		if !a.has("flag:pay") || hits.Value() != 3 {
			w.Errorf("after a clean restart, the node has the flag: %t, and the count is %d; want true and 3", a.has("flag:pay"), hits.Value())
		}
	})
}

func TestWhatIsPersisted(t *testing.T) {
	keys := []string{"flag:pay", "block:ann", "ratelimit:user:7", "-flag"}
	for _, tt := range []struct {
		persist []string
		want    string // the keys, the count and the ban after a restart
	}{
		{nil, "[true true true true] 3 true"},
		{[]string{}, "[true true true true] 3 true"},
		{[]string{"flag:"}, "[true false false false] 0 true"},
		{[]string{"-"}, "[false false false false] 0 true"},
		{[]string{"-*"}, "[false false false true] 0 true"},
	} {
		t.Run(fmt.Sprintf("%#v", tt.persist), func(t *testing.T) {
			inWorld(t, nil, func(w *world) {
				a := w.pod("a")
				a.persist = tt.persist
				w.start(a)
				a.put("flag:pay", "-flag")
				for _, key := range []string{"block:ann", "ratelimit:user:7"} {
					w.check(a.Put(w.Context(), key, []byte("5"), &gossip.WriteOptions{TTL: time.Hour}))
				}
				hits, err := counter.New(a.Gossip, "hits")
				w.check(err)
				hits.Add(3)
				w.check(a.Bar(7, "stolen"))
				w.stop(a)

				w.start(a)
				hits, err = counter.New(a.Gossip, "hits")
				w.check(err)
				var has []bool
				for _, key := range keys {
					has = append(has, a.has(key))
				}
				if got := fmt.Sprint(has, hits.Value(), a.has("barred:7")); got != tt.want {
					w.Errorf("after a restart, the keys %q, the count and the ban are %s, want %s", keys, got, tt.want)
				}
				isNone := len(tt.persist) == 1 && tt.persist[0] == "-"
				if err := a.WaitStored(w.Context()); errors.Is(err, gossip.ErrConfig) != isNone {
					w.Errorf("WaitStored returns %v", err)
				}
			})
		})
	}
}

// Events, presence and the reports of limiters reach the disk only if Persist lists them, even when the store is compacted.
func TestTransientEntriesStayOffTheDisk(t *testing.T) {
	for _, persist := range [][]string{nil, {"*"}} {
		t.Run(fmt.Sprint(persist), func(t *testing.T) {
			inWorld(t, smallBudget, func(w *world) {
				a, b := w.pod("a"), w.pod("b")
				a.persist, b.persist = persist, persist
				w.start(a, b)
				isOnDisk := map[string]bool{}
				look := func() {
					for _, text := range []string{"orders", "online:", "logins"} {
						for _, p := range []*pod{a, b} {
							isOnDisk[text] = isOnDisk[text] || p.hasOnDisk(text)
						}
					}
				}
				limiter, err := ratelimit.New(a.Gossip, "logins", 5, time.Hour)
				w.check(err)
				_, err = a.Announce(w.Context(), "online:bob", nil)
				w.check(err)
				for i := range 10 {
					limiter.Allow(fmt.Sprint("ann", i))
					w.check(events.For(a.Gossip).Publish(w.Context(), "orders", []byte("paid"), nil))
					withdraw, err := a.Announce(w.Context(), fmt.Sprint("online:", i), nil)
					w.check(err)
					a.overflow()
					withdraw()
					look()
				}
				w.stop(a)
				w.RunFor(2 * time.Hour)
				w.stop(b)
				look()
				for text, is := range isOnDisk {
					if is != (persist != nil) {
						w.Errorf("a disk has had %q: %t", text, is)
					}
				}
			})
		})
	}
}

// An entry that is not persisted must still end the persisted value that it replaces.
func TestAnnouncementEndsPersistedValue(t *testing.T) {
	for _, ttl := range []time.Duration{0, 30 * time.Minute} {
		inWorld(t, nil, func(w *world) {
			a := w.pod("a")
			w.start(a)
			w.check(a.Put(w.Context(), "online:ann", []byte("v"), &gossip.WriteOptions{TTL: ttl, Stored: true}))
			_, err := a.Announce(w.Context(), "online:ann", nil)
			w.check(err)
			w.RunFor(10 * time.Second)
			w.crash(a)
			w.start(a)
			if a.has("online:ann") {
				w.Errorf("the value with a TTL of %v is back", ttl)
			}
		})
	}
}

package threadtest_test

import (
	"context"
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
)

// WaitFor misses no wake-up, and reads reflect a revision once WaitRevision has returned.
func TestWaitsEndWhenWriteIsVisible(t *testing.T) {
	r, nodes := start(t, 3)
	for w := range int64(6) {
		from, to := nodes[w%3], nodes[(w+w/2)%3]
		r.loop(scaled(60), func(i int64) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			var wg sync.WaitGroup
			defer wg.Wait()

			want := i
			if i%4 == 0 {
				r.ok(from.Delete(ctx, key(w), queued()))
				want = 0
			} else {
				wg.Go(func() {
					_, err := to.WaitFor(ctx, key(w), func(info gossip.Info) bool { return dec(info.Value) == i })
					r.ok(err)
				})
				r.ok(from.AddInfo(key(w), enc(i), 0))
			}
			r.ok(to.WaitRevision(ctx, key(w), must(from.Revision(ctx, key(w)))))
			r.want(contents(to)[key(w)] == want, "Infos is old after WaitRevision")
			r.want(get(to, key(w)) == want, "GetInfo is old after WaitRevision")
		})
	}
	r.run()
}

// A peer confirms a write just before it publishes it. Sync waits for that step of the peer, but not for the network.
func TestPeerHasWriteAfterPutWithReplicas(t *testing.T) {
	r, nodes := start(t, 2)
	for w := range int64(4) {
		from, to := nodes[w%2], nodes[1-w%2]
		r.loop(scaled(100), func(i int64) {
			r.ok(from.Put(t.Context(), key(w), enc(i), &gossip.WriteOptions{Replicas: 1}))
			r.ok(to.Sync(t.Context()))
			r.want(get(to, key(w)) == i, "the peer does not have a write that it has confirmed")
		})
	}
	r.run()
}

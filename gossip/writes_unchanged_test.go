package gossip_test

import (
	"errors"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestSkipUnchanged(t *testing.T) {
	opts := gossip.KeyOptions{SkipUnchanged: true, TTL: leaseTTL}
	key := gossip.NewKey("svc:a", gossip.JSON[int](), &opts)
	const soon = 100 * time.Millisecond
	for name, tc := range map[string]struct {
		between func(p patternSim)
		skips   bool
	}{
		"nothing":        {func(p patternSim) {}, true},
		"no refresh due": {func(p patternSim) { p.s.RunFor(leaseTTL / 4) }, true},
		"refresh due":    {func(p patternSim) { p.s.RunFor(leaseTTL / 3) }, false},
		"expired":        {func(p patternSim) { p.s.RunFor(2 * leaseTTL) }, false},
		"other value":    {func(p patternSim) { p.must(key.Put(t.Context(), p.App(1), 2, nodetest.NoWait)) }, false},
		"other TTL": {func(p patternSim) {
			p.must(key.Put(t.Context(), p.App(1), 1, &gossip.WriteOptions{TTL: 7 * time.Hour, NoWait: true}))
			p.s.RunFor(soon)
		}, false},
		"ephemeral":                    {func(p patternSim) { p.lease(1, "1"); p.s.RunFor(soon) }, false},
		"deleted here":                 {func(p patternSim) { p.must(key.Remove(t.Context(), p.App(1), nodetest.NoWait)) }, false},
		"deleted there":                {func(p patternSim) { p.must(key.Remove(t.Context(), p.App(0), nodetest.NoWait)); p.s.RunFor(soon) }, false},
		"same value from another node": {func(p patternSim) { p.must(key.Put(t.Context(), p.App(0), 1, nodetest.NoWait)); p.s.RunFor(soon) }, false},
		"queued version": {func(p patternSim) {
			p.must(key.Put(t.Context(), p.App(1), 2, &gossip.WriteOptions{Version: p.App(1).Clock().Now(), NoWait: true}))
		}, false},
		"restart": {func(p patternSim) { p.must(p.Stop(1)); p.Start(1); p.s.RunFor(time.Second) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				p := newPatternSim(s, 2, leaseStores["persisted"])
				p.must(key.Put(t.Context(), p.App(1), 1, nodetest.NoWait))
				s.RunFor(soon)
				tc.between(p)
				p.must(key.Put(t.Context(), p.App(1), 1, nodetest.NoWait))
				p.expect(soon/2, 0, "1")
				info, err := p.App(0).WaitFor(s.Context(), "svc:a", nil)
				p.must(err)
				if skipped := info.Age > soon; skipped != tc.skips {
					s.Errorf("the peer's entry is %v old; skipped = %v, want %v", info.Age, skipped, tc.skips)
				}
			})
		})
	}
}

func TestSkipUnchangedPut(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		p := newPatternSim(s, 2, nil)
		put := func(replicas int) error {
			return p.App(1).Put(s.Context(), "k", []byte("v"), &gossip.WriteOptions{SkipUnchanged: true, Replicas: replicas})
		}
		before := p.App(0).Stats().InfosTaken
		for range 10 {
			p.must(put(1))
		}
		if got := p.App(0).Stats().InfosTaken - before; got != 1 {
			s.Errorf("the peer received %d writes, want 1", got)
		}
		if err := put(2); !errors.Is(err, gossip.ErrTooFewPeers) {
			s.Errorf("Put() with too many Replicas = %v, want ErrTooFewPeers", err)
		}
		_, err := p.App(1).Leave(s.Context())
		p.must(err)
		if err := put(0); !errors.Is(err, gossip.ErrStopped) {
			s.Errorf("Put() after Leave = %v, want ErrStopped", err)
		}
	})
}

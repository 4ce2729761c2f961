package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// putRevision writes key, and returns its revision.
func putRevision(t nodetest.T, g *gossip.Gossip, key, value string) string {
	t.Helper()
	nodetest.Must(t, g.Put(context.Background(), key, []byte(value), nil))
	revision, err := g.Revision(context.Background(), key)
	nodetest.Must(t, err)
	return revision
}

// loneConfig returns the configuration of a node that never finds another.
func loneConfig(net *gossiptest.Network, id gossip.NodeID) gossip.Config {
	cfg := nodetest.Config(net, id)
	cfg.Resolvers = nil
	return cfg
}

func TestBadRevisionsAreRefused(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.Start(t, loneConfig(net, 1))
		elsewhere := loneConfig(net, 2)
		elsewhere.ClusterID = "staging"
		good := putRevision(t, g, "k", "v")
		if url.QueryEscape(good) != good {
			t.Errorf("the revision %q needs escaping", good)
		}
		bad := map[string]string{ // what the error must say, by token
			"":                              "is empty",
			strings.Repeat("A", 1<<20):      "at most 128",
			"Ag" + good[2:]:                 "unknown format 2",
			good + "=":                      "malformed",
			good + "\n":                     "malformed",
			good[:9] + "\r\n" + good[9:]:    "malformed",
			" " + good:                      "malformed",
			`"` + good + `"`:                "malformed",
			good + "AAAA":                   "malformed",
			putRevision(t, g, "other", "v"): "another key",
			putRevision(t, nodetest.Start(t, elsewhere), "k", "v"): "another cluster",
		}
		for i := 1; i < len(good); i++ {
			bad[good[:i]], bad[good[i:]] = "", ""
		}
		for i := range good {
			for _, c := range "Aa0_+" {
				bad[good[:i]+string(c)+good[i+1:]] += ""
			}
		}
		delete(bad, good)

		notStarted, begin := nodetest.New(t, loneConfig(net, 3)), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for token, want := range bad {
			for _, g := range []*gossip.Gossip{g, notStarted} {
				err := g.WaitRevision(ctx, "k", token)
				if !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), want) || len(err.Error()) > 200 {
					t.Errorf("WaitRevision(%.80q) = %.300v, want a short ErrConfig that says %q", token, err, want)
				}
			}
		}
		if d := time.Since(begin); d != 0 {
			t.Errorf("the refusals took %v, want 0", d)
		}
	})
}

func TestRevisionSaysNothingAboutTheValue(t *testing.T) {
	var revisions []string
	for _, value := range []string{"123456", "7"} {
		nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
			g := nodetest.Start(t, loneConfig(net, 1))
			nodetest.Pass(time.Second)
			revisions = append(revisions, putRevision(t, g, "code", value))
		})
	}
	if revisions[0] != revisions[1] {
		t.Errorf("two runs that differ only in the value have the revisions %q", revisions)
	}
}

func TestRevisionOfRefusedWrite(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := loneConfig(net, 1)
		cfg.Limits.Infos = 20
		g := nodetest.Start(t, cfg)
		for i := 0; g.Put(t.Context(), fmt.Sprint("other:", i), nil, nil) == nil; i++ {
		}
		nodetest.Must(t, g.Put(t.Context(), "k", nil, &gossip.WriteOptions{NoWait: true}))
		for _, key := range []string{"k", "never written", ""} {
			if revision, err := g.Revision(t.Context(), key); !errors.Is(err, gossip.ErrNotFound) {
				t.Errorf("Revision(%q) = %q, %v, want ErrNotFound", key, revision, err)
			}
		}
	})
}

func TestRevisionsThroughTheLifecycle(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		arrives := putRevision(t, nodetest.Start(t, nodetest.Config(net, 1)), "k", "v")
		elsewhere := gossiptest.NewNetwork(nil, nil)
		nodetest.Pass(time.Second)
		never := putRevision(t, nodetest.Start(t, loneConfig(elsewhere, 3)), "k", "v")
		g := nodetest.New(t, nodetest.Config(net, 2))
		wait := func(ctx context.Context, revision string) <-chan error {
			result := make(chan error, 1)
			go func() { result <- g.WaitRevision(ctx, "k", revision) }()
			nodetest.Pass(time.Second)
			return result
		}
		want := func(when string, got, want error) {
			t.Helper()
			if !errors.Is(got, want) {
				t.Errorf("%s: error = %v, want %v", when, got, want)
			}
		}

		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		want("before the start", <-wait(short, arrives), context.DeadlineExceeded)
		_, err := g.Revision(short, "k")
		want("Revision before the start", err, context.DeadlineExceeded)

		early := wait(t.Context(), arrives)
		stop := g.Start(t.Context())
		want("across the start", <-early, nil)
		nodetest.WantInfo(t, g, "k", "v")

		cause := errors.New("the client has gone")
		ctx, cancelWith := context.WithCancelCause(t.Context())
		canceled, remaining := wait(ctx, never), wait(t.Context(), never)
		cancelWith(cause)
		want("canceled", <-canceled, cause)
		nodetest.MustStop(t, stop)
		want("across the stop", <-remaining, gossip.ErrStopped)
		want("after the stop", <-wait(t.Context(), arrives), gossip.ErrStopped)
		_, err = g.Revision(t.Context(), "k")
		want("Revision after the stop", err, gossip.ErrStopped)
	})
}

// A node that already has the entry does not need its event loop, which a pause stops.
func TestRevisionsOnStalledNode(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := nodetest.NewCluster(s, 2, nil)
		old := putRevision(s, c.App(0), "k", "old")
		s.RunFor(time.Second)
		s.Faults(fault.Fault{Kind: fault.Pause, At: s.Now(), For: time.Minute, Nodes: []int{1}})
		s.RunFor(0)
		ctx, cancel := context.WithTimeout(s.Context(), time.Second)
		defer cancel()
		begin := s.Now()
		nodetest.Must(s, c.App(1).WaitRevision(ctx, "k", old))
		if got, err := c.App(1).Revision(ctx, "k"); got != old || err != nil || s.Now() != begin {
			s.Errorf("Revision = %q, %v after %v, want %q immediately", got, err, s.Now()-begin, old)
		}
	})
}

// A local write that is still queued hides the record from readers, although it is going to lose.
func TestWaitRevisionWithQueuedOlderWrite(t *testing.T) {
	gossiptest.RunSeeds(t, 20, func(s *gossiptest.Sim) {
		c := nodetest.NewCluster(s, 2, nil)
		s.RunFor(time.Second)
		s.Faults(fault.Fault{Kind: fault.Overload, At: s.Now(), For: time.Minute, Nodes: []int{1}, Amount: 0.01})
		s.RunFor(0)
		for range 5 {
			nodetest.Must(s, c.App(1).Put(s.Context(), "k", []byte("old"), &gossip.WriteOptions{NoWait: true}))
		}
		s.RunFor(time.Millisecond)
		revision := putRevision(s, c.App(0), "k", "new")
		s.RunFor(time.Duration(s.Rand().IntN(60)) * time.Millisecond)
		nodetest.Must(s, c.App(1).WaitRevision(s.Context(), "k", revision))
		if got, err := c.App(1).GetInfo("k"); string(got) != "new" {
			s.Errorf("GetInfo = %q, %v, want %q", got, err, "new")
		}
	})
}

// A watcher that reads a key after each event must end with the final value, although a queued write that loses has no event.
func TestReadAfterEventSeesNoLosingWrite(t *testing.T) {
	gossiptest.RunSeeds(t, 5, func(s *gossiptest.Sim) {
		c := nodetest.NewCluster(s, 2, nil)
		events, err := c.App(1).Watch(s.Context(), "^k$", nil)
		nodetest.Must(s, err)
		var cached atomic.Value
		go func() {
			for range events {
				value, _ := c.App(1).GetInfo("k")
				cached.Store(string(value))
			}
		}()
		s.RunFor(time.Second)
		s.Faults(fault.Fault{Kind: fault.Overload, At: s.Now(), For: time.Minute, Nodes: []int{1}, Amount: 0.01})
		s.RunFor(0)
		for range 20 {
			nodetest.Must(s, c.App(1).Put(s.Context(), "k", []byte("old"), &gossip.WriteOptions{NoWait: true}))
		}
		s.RunFor(time.Millisecond)
		nodetest.Must(s, c.App(0).Put(s.Context(), "k", []byte("new"), nil))
		s.RunFor(10 * time.Second)
		if cached.Load() != "new" {
			s.Errorf("the watcher has read %q last, want %q", cached.Load(), "new")
		}
	})
}

// Each of many waits for one key ends at the instant at which its own write arrives.
func TestManyWaitsForOneKey(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const writes, waitsPerWrite = 50, 20
		version := func(i int) *gossip.WriteOptions { return &gossip.WriteOptions{Version: time.Unix(int64(1+i), 0)} }
		source, g := nodetest.Start(t, loneConfig(net, 1)), nodetest.Start(t, loneConfig(net, 2))
		var revisions []string
		for i := range writes {
			nodetest.Must(t, source.Put(t.Context(), "k", nil, version(i)))
			revision, err := source.Revision(t.Context(), "k")
			nodetest.Must(t, err)
			revisions = append(revisions, revision)
		}
		var wg sync.WaitGroup
		begin := time.Now()
		for n := range writes * waitsPerWrite {
			i, isCanceled := n*7%writes, n%3 == 0
			wg.Go(func() {
				wantErr, want, timeout := error(nil), time.Duration(1+i)*time.Millisecond, time.Hour
				if isCanceled {
					wantErr, want, timeout = context.DeadlineExceeded, want/2-1, want/2-1
				}
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				if err := g.WaitRevision(ctx, "k", revisions[i]); !errors.Is(err, wantErr) || time.Since(begin) != want {
					t.Errorf("wait for write %d = %v after %v, want %v after %v", i, err, time.Since(begin), wantErr, want)
				}
			})
		}
		for i := range writes {
			nodetest.Pass(time.Millisecond)
			nodetest.Must(t, g.Put(t.Context(), "k", nil, version(i)))
		}
		wg.Wait()
	})
}

func TestAbandonedRevisionWaitsKeepNothing(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const keys = 2000
		source := nodetest.Start(t, loneConfig(net, 1))
		var revisions []string
		for i := range keys {
			revisions = append(revisions, putRevision(t, source, fmt.Sprint("k", i), ""))
		}
		nodes := map[string]*gossip.Gossip{
			"running": nodetest.Start(t, loneConfig(net, 2)), "not started": nodetest.New(t, loneConfig(net, 3)),
		}
		for name, g := range nodes {
			nodetest.Pass(time.Second)
			before := heap.Live()
			for i, revision := range revisions {
				ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
				if err := g.WaitRevision(ctx, fmt.Sprint("k", i), revision); !errors.Is(err, context.DeadlineExceeded) {
					t.Fatalf("%s: WaitRevision = %v, want a timeout", name, err)
				}
				cancel()
			}
			nodetest.Pass(0)
			if kept := (heap.Live() - before) / keys; kept > 50 { // a wait takes about 300
				t.Errorf("%s: the node keeps %d bytes for each abandoned wait", name, kept)
			}
		}
	})
}

func BenchmarkRevision(b *testing.B) {
	g := nodetest.Start(b, loneConfig(gossiptest.NewNetwork(nil, nil), 1))
	nodetest.Must(b, g.Delete(b.Context(), "deletion", nil))
	nodetest.Must(b, g.Put(b.Context(), "write", make([]byte, 100), nil))
	for _, key := range []string{"write", "deletion"} {
		revision, err := g.Revision(b.Context(), key)
		nodetest.Must(b, err)
		b.Run("take/"+key, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := g.Revision(b.Context(), key); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run("reached/"+key, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := g.WaitRevision(b.Context(), key, revision); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkPutBesideWaits writes a key for which many calls wait in vain.
func BenchmarkPutBesideWaits(b *testing.B) {
	for _, waits := range []int{0, 100, 10_000} {
		b.Run(fmt.Sprint("waits=", waits), func(b *testing.B) {
			net := gossiptest.NewNetwork(nil, nil)
			source, g := nodetest.Start(b, loneConfig(net, 1)), nodetest.Start(b, loneConfig(net, 2))
			nodetest.Must(b, source.Put(b.Context(), "k", nil, &gossip.WriteOptions{Version: time.Now().Add(time.Hour)}))
			revision, err := source.Revision(b.Context(), "k")
			nodetest.Must(b, err)
			ctx, cancel := context.WithCancel(b.Context())
			var started, ended sync.WaitGroup
			defer ended.Wait()
			defer cancel()
			for range waits {
				started.Add(1)
				ended.Go(func() { started.Done(); _ = g.WaitRevision(ctx, "k", revision) })
			}
			started.Wait()
			for b.Loop() {
				nodetest.Must(b, g.Put(ctx, "k", nil, nil))
			}
		})
	}
}

// A client that carries its revision from node to node loses no update of its own.
func TestReadModifyWriteAcrossNodes(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := nodetest.NewCluster(s, 3, nil)
		s.RunFor(time.Second)
		const updates = 30
		revision := putRevision(s, c.App(0), "list", "")
		var list []byte
		for i := 1; i <= updates; i++ {
			g := c.App(i % c.Len())
			nodetest.Must(s, g.WaitRevision(s.Context(), "list", revision))
			list, _ = g.GetInfo("list")
			list = append(list, 'x')
			revision = putRevision(s, g, "list", string(list))
		}
		if len(list) != updates {
			s.Errorf("%d of %d updates have survived", len(list), updates)
		}
	})
}

package persisttest

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// In these tests, a rewrite takes at least six seconds, which is more than a shutdown allows.
const (
	slowEntries, slowSize = 120, 100_000
	slowPutTime           = 500 * time.Millisecond
)

// burst makes count writes without letting time pass.
func burst(t *testing.T, g *gossip.Gossip, count int, write func(i int, opts *gossip.WriteOptions) error) {
	t.Helper()
	for i := range count {
		nodetest.Must(t, write(i, &gossip.WriteOptions{NoWait: i%1000 > 0 && i < count-1}))
	}
}

// churn creates and deletes more keys than the node keeps apart, without letting time pass. That evicts the earlier tombstones
// under their prefix, "kept:gone:".
func churn(t *testing.T, g *gossip.Gossip) {
	t.Helper()
	burst(t, g, 70_000, func(i int, opts *gossip.WriteOptions) error {
		if i%2 == 0 {
			return g.Put(t.Context(), fmt.Sprint("kept:gone:", i/2), nil, opts)
		}
		return g.Delete(t.Context(), fmt.Sprint("kept:gone:", i/2), opts)
	})
}

// bloat overwrites the entries of startFilled until the next write begins a compaction.
func bloat(t *testing.T, g *gossip.Gossip) {
	t.Helper()
	for _, count := range []int{slowEntries, 10} {
		for i := range count {
			putSized(t, g, numberedKey(i), slowSize, nil)
		}
		nodetest.Must(t, g.WaitStored(t.Context()))
	}
}

// TestStopAfterBurst stops a node right after a burst, of which only the last moment needs to be stored.
func TestStopAfterBurst(t *testing.T) {
	shortrun.Skip(t, "needs many writes")
	const jobs = 1000
	for _, kind := range []string{"overwrites", "churn", "churn and a pause", "churn during a compaction"} {
		t.Run(kind, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				v, isCompacting := new(volume), kind == "churn during a compaction"
				cfg := nodetest.PersistentConfig(net, 1, v)
				cfg.Limits.Tombstones = 1000
				g, stop := startFilled(t, cfg, slowEntries, slowSize)
				putSized(t, g, "kept:gone:old", 20, &gossip.WriteOptions{Stored: true})
				if isCompacting {
					bloat(t, g)
				}
				v.set(volumeState{putTime: slowPutTime})
				mustAdd(t, g, "kept:flag", "v")
				pass(1200 * time.Millisecond) // a write is in flight
				nodetest.MustDelete(t, g, "kept:gone:old")
				pass(time.Millisecond)
				if kind == "overwrites" {
					burst(t, g, 70_000, func(i int, opts *gossip.WriteOptions) error {
						return g.Put(t.Context(), "kept:hot", []byte(strconv.Itoa(i)), opts)
					})
				} else {
					churn(t, g)
				}
				if kind == "churn and a pause" {
					churn(t, g)
					pass(time.Minute)
				}
				for i := range jobs {
					mustAdd(t, g, fmt.Sprint("kept:job:", i), "done")
				}
				mustStop(t, stop)
				if written := v.state().written; written > 500e3 && !isCompacting {
					t.Errorf("the burst has cost %d bytes, want at most 500 kB", written)
				}
				g = v.afterCrash(t)
				got := [...]int{nodetest.CountInfos(g, "kept:job:"), nodetest.CountInfos(g, "kept:0"), nodetest.CountInfos(g, "kept:gone:")}
				if want := [...]int{jobs, slowEntries, 0}; got != want {
					t.Errorf("the numbers of new, old and deleted entries are %v, want %v", got, want)
				}
			})
		})
	}
}

// TestBurstKeepsDeletionOfUnseenValue creates and deletes a key during the write that finds another process's value of it.
func TestBurstKeepsDeletionOfUnseenValue(t *testing.T) {
	shortrun.Skip(t, "needs many writes")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const key = "kept:gone:old"
		v := new(volume)
		cfg := nodetest.PersistentConfig(net, 1, v)
		cfg.Limits.Tombstones = 1000
		g, _ := startFilled(t, cfg, slowEntries, slowSize)
		other, stopOther := startFilled(t, nodetest.PersistentConfig(gossiptest.NewNetwork(nil, nil), 1, v), 0, 0)
		putSized(t, other, key, 20, nil)
		mustStop(t, stopOther)
		v.set(volumeState{putTime: slowPutTime})
		mustAdd(t, g, "kept:flag", "v")
		pass(1200 * time.Millisecond)
		mustAdd(t, g, key, "v")
		nodetest.MustDelete(t, g, key)
		pass(400 * time.Millisecond)
		churn(t, g)
		nodetest.Must(t, g.WaitStored(t.Context()))
		if n := nodetest.CountInfos(v.afterCrash(t), key); n > 0 {
			t.Error("the deleted key is back after a crash")
		}
	})
}

func TestHotKeyAfterBurst(t *testing.T) {
	shortrun.Skip(t, "needs many writes")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		v := new(volume)
		g, _ := startFilled(t, nodetest.PersistentConfig(net, 1, v), slowEntries, slowSize)
		v.set(volumeState{putTime: slowPutTime})
		write := func(i int, opts *gossip.WriteOptions) error {
			return g.Put(t.Context(), "kept:hot", []byte{byte(i)}, opts)
		}
		burst(t, g, 70_000, write)
		defer keepWriting(time.Second, func(int) { burst(t, g, 12_000, write) })()
		pass(8 * time.Second)
		if waited, written := timeStored(t, g), v.state().written; waited > 2*time.Second || written > 1e6 {
			t.Errorf("one key has cost %d bytes, and a write with Stored has waited for %v; want at most 1 MB and 2s", written, waited)
		}
	})
}

// TestChangesPassARewrite checks the two seconds that a crash may lose, during each kind of rewrite that a healthy store needs.
func TestChangesPassARewrite(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	for _, cause := range []string{"overwrites", "overwrites in a directory", "clock step"} {
		for _, isAwaited := range []bool{false, true} {
			t.Run(fmt.Sprint(cause, "/awaited=", isAwaited), func(t *testing.T) {
				bubble(t, func(t *testing.T, net *gossiptest.Network) {
					v, clock := new(volume), nodetest.NewWallClock(0)
					cfg := nodetest.PersistentConfig(net, 1, v)
					cfg.Clock = clock
					isLocal := cause == "overwrites in a directory"
					if isLocal {
						cfg.Store = v.local()
					}
					g, stop := startFilled(t, cfg, slowEntries, slowSize)
					before := storedValues(t, &v.Memory, segmentPrefix)
					if cause == "clock step" {
						clock.Offset.Add(int64(time.Hour))
					} else {
						bloat(t, g)
					}
					v.set(volumeState{putTime: slowPutTime - time.Millisecond, getTime: 100 * time.Millisecond})
					if isLocal {
						v.set(volumeState{putTime: 300 * time.Millisecond, deleteTime: 150 * time.Millisecond})
					}
					const changes = 15
					for i := range changes {
						key, began := fmt.Sprint("kept:change:", i, ";"), time.Now()
						nodetest.MustDelete(t, g, numberedKey(slowEntries-1-i)) // the rewrite began with an older record
						mustAdd(t, g, key, "v")
						if isAwaited {
							nodetest.Must(t, g.WaitStored(t.Context()))
						} else {
							pass(2 * time.Second)
						}
						if took, n := time.Since(began), countStored(t, &v.Memory, key); took > 2*time.Second || n == 0 {
							t.Fatalf("after %v, the store has change %d %d times, want it within 2s", took, i, n)
						}
					}
					pass(cleanupTime)
					mustStop(t, stop)
					for key := range storedValues(t, &v.Memory, segmentPrefix) {
						if before[key] != "" {
							t.Errorf("no rewrite has replaced %s", key)
						}
					}
					if n := nodetest.CountInfos(v.afterCrash(t), "kept:0"); n != slowEntries-changes {
						t.Errorf("the store has %d old entries, want %d", n, slowEntries-changes)
					}
				})
			})
		}
	}
}

// TestRewriteKeepsUp overwrites the entries faster than the store can take them, with a caller always waiting.
func TestRewriteKeepsUp(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const count = 50
		v := new(volume)
		g, _ := startFilled(t, nodetest.PersistentConfig(net, 1, v.local()), count, slowSize)
		v.set(volumeState{putTime: slowPutTime, getTime: slowPutTime})
		for range 30 {
			for i := range count - 10 {
				putSized(t, g, numberedKey(i), slowSize, nil)
			}
			nodetest.Must(t, g.WaitStored(t.Context()))
		}
		if peak, most := v.state().peak, 6*count*slowSize; peak > most {
			t.Errorf("the store has taken %d bytes, want at most %d", peak, most)
		}
	})
}

// TestStopDuringRequiredRewrite stops a node whose clock has stepped. The rewrite takes too long, but must not cost the last change.
func TestStopDuringRequiredRewrite(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		v, clock := new(volume), nodetest.NewWallClock(0)
		cfg := nodetest.PersistentConfig(net, 1, v)
		cfg.Clock = clock
		g, stop := startFilled(t, cfg, slowEntries, slowSize)
		v.set(volumeState{putTime: slowPutTime})
		clock.Offset.Add(int64(time.Hour))
		mustAdd(t, g, "kept:last", "v")
		if stop() == nil {
			t.Error("stop = nil, want the error of the rewrite")
		}
		wantInfo(t, v.afterCrash(t), "kept:last", "v")
	})
}

package persisttest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// TestOnlyFilestoreDeletesEarly overwrites a value in a real directory. A wrapper may have a replica, so its old values must stay.
func TestOnlyFilestoreDeletesEarly(t *testing.T) {
	type embedding struct{ *filestore.Store }
	type wrapping struct{ storage.Store }
	for name, wrap := range map[string]func(*filestore.Store) storage.Store{
		"plain":     func(s *filestore.Store) storage.Store { return s },
		"embedding": func(s *filestore.Store) storage.Store { return &embedding{s} },
		"wrapping":  func(s *filestore.Store) storage.Store { return wrapping{s} },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				files, err := filestore.Open(t.TempDir())
				nodetest.Must(t, err)
				defer files.Close()
				g, stop := startStop(t, nodetest.PersistentConfig(net, 1, wrap(files)))
				const writes = 12
				for range writes {
					putSized(t, g, "kept:k", 10_000, &gossip.WriteOptions{Stored: true})
					pass(4 * time.Second)
				}
				n := countStored(t, files, "kept:k")
				if name == "plain" && (n == 0 || n > 3) || name != "plain" && n < writes {
					t.Errorf("the directory has %d of %d values", n, writes)
				}
				mustStop(t, stop)
			})
		})
	}
}

// TestPeakSizeOfDirectory overwrites keys in turn, at a steady rate. With GRAPEVINE_FULL=1, it measures each load for its whole duration.
func TestPeakSizeOfDirectory(t *testing.T) {
	shortrun.Skip(t, "needs many writes")
	ttl, stored := gossip.WriteOptions{TTL: time.Minute}, gossip.WriteOptions{Stored: true}
	for _, tt := range []struct {
		name             string
		keys, size, rate int // rate is in writes per second
		opts             gossip.WriteOptions
		seconds          int
		most             int // in MB
	}{
		{"one key", 1, 100, 100, gossip.WriteOptions{}, 190, 1},
		{"slow TTLs", 10_000, 100, 10, gossip.WriteOptions{TTL: time.Hour}, 3670, 12},
		{"fast TTLs", 10_000, 100, 1000, ttl, 190, 14},
		{"fast TTLs of 1 kB", 10_000, 1000, 1000, ttl, 190, 68},
		{"stored keys", 10_000, 100, 100, stored, 190, 12},
		{"one stored key of 100 kB", 1, 100_000, 50, stored, 100, 8},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				tt.seconds /= sized(16, 16, 1)
				v := new(volume)
				g := start(t, nodetest.PersistentConfig(net, 1, v.local()))
				for i := range tt.keys {
					putSized(t, g, numberedKey(i), tt.size, &gossip.WriteOptions{TTL: tt.opts.TTL})
				}
				for i := range tt.seconds * tt.rate {
					putSized(t, g, numberedKey(i%tt.keys), tt.size, &tt.opts)
					if step := max(tt.rate/100, 1); i%step == 0 {
						time.Sleep(time.Second * time.Duration(step) / time.Duration(tt.rate))
					}
				}
				s := v.state()
				t.Logf("peak %.2f MB, %.1f bytes written per byte changed", float64(s.peak)/1e6,
					float64(s.written)/float64((tt.keys+tt.seconds*tt.rate)*(20+tt.size)))
				if s.peak > tt.most*1e6 {
					t.Errorf("the store has taken %d bytes, want at most %d MB", s.peak, tt.most)
				}
			})
		})
	}
}

// TestWritesToNearlyFullDirectory keeps overwriting entries that fit into their volume.
func TestWritesToNearlyFullDirectory(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	const count, size = 1400, 10_000
	for _, tt := range []struct{ percent, rate int }{{90, 1}, {90, 10}, {50, 10}, {50, 100}, {25, 100}} {
		t.Run(fmt.Sprintf("%d%% full, %d per second", tt.percent, tt.rate), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				v := new(volume)
				g, _ := startFilled(t, nodetest.PersistentConfig(net, 1, v.local()), count, size)
				v.set(volumeState{capacity: count * size * 100 / tt.percent})
				defer keepWriting(time.Second/time.Duration(tt.rate), func(i int) { putSized(t, g, numberedKey(i*611%count), size, nil) })()
				for range min(300, 4000/tt.rate) / sized(3, 3, 1) {
					if waited := timeStored(t, g); waited > 5*time.Second {
						t.Fatalf("a write with Stored has waited for %v, want at most 5s", waited)
					}
					pass(time.Second)
				}
			})
		})
	}
}

// TestStopOnSmallDirectory changes each key every five seconds, on a volume of four times the data.
func TestStopOnSmallDirectory(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const count, size = 200, 10_000
		v := new(volume)
		g, stop := startFilled(t, nodetest.PersistentConfig(net, 1, v.local()), count, size)
		v.set(volumeState{capacity: 4 * count * size})
		for round := range 8 {
			prefix, ticks := fmt.Sprint("kept:order:", round, ":"), 200+round*17
			for i := range ticks {
				for j := range 4 {
					putSized(t, g, numberedKey((4*i+j)%count), size, nil)
				}
				mustAdd(t, g, fmt.Sprint(prefix, i), "v")
				pass(100 * time.Millisecond)
			}
			mustStop(t, stop)
			g, stop = startStop(t, nodetest.PersistentConfig(net, 1, v.local()))
			nodetest.WaitCaughtUp(t, g)
			if n := nodetest.CountInfos(g, prefix); n != ticks {
				t.Errorf("round %d: the node has %d of %d orders", round, n, ticks)
			}
		}
	})
}

// TestShortRuns runs a job every five minutes, whose result expires after ten. The store may also hold entries that never change.
func TestShortRuns(t *testing.T) {
	shortrun.Skip(t, "needs many starts")
	for _, tt := range []struct {
		name                        string
		isLocal, isAwaited, crashes bool
		others                      int // entries of 50 kB
		callTime                    time.Duration
		most                        int // in MB
	}{
		{name: "database", most: 8},
		{name: "database, Stored", isAwaited: true, most: 8},
		{name: "distant database with other entries", others: sized(25, 25, 60), callTime: 100 * time.Millisecond, most: 30},
		{name: "directory", isLocal: true, most: 3},
		{name: "directory with other entries", isLocal: true, others: 30, most: 8},
		{name: "directory with other entries, Stored and exit", isLocal: true, isAwaited: true, crashes: true, others: 30, most: 20},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				v := new(volume)
				store, runs, size := storage.Store(v), 300, 50_000
				if tt.isLocal {
					store = v.local()
				}
				if tt.others > 0 {
					runs, size = 110, 300_000
				}
				if !sized(false, false, true) {
					runs = min(runs, tt.most*1e6/size*11/10) // just enough to exceed the limit if the node never deletes
				}
				_, stop := startFilled(t, nodetest.PersistentConfig(net, 1, store), tt.others, 50_000)
				mustStop(t, stop)
				for run := range runs {
					v.set(volumeState{putTime: tt.callTime + time.Millisecond, getTime: tt.callTime + time.Millisecond})
					g, stop := startStop(t, nodetest.PersistentConfig(net, 1, store))
					nodetest.Must(t, g.WaitRestored(t.Context()))
					putSized(t, g, fmt.Sprint("kept:result:", run), size, &gossip.WriteOptions{TTL: 10 * time.Minute, Stored: tt.isAwaited})
					peak := v.state().peak
					if tt.crashes {
						v.set(volumeState{putTime: time.Hour, getTime: time.Hour}) // no further call takes effect
						_ = stop()
					} else {
						pass(500 * time.Millisecond)
						mustStop(t, stop)
						peak = v.state().peak
					}
					if peak > tt.most*1e6 {
						t.Fatalf("in run %d, the store has taken %d bytes, want at most %d MB", run, peak, tt.most)
					}
					pass(5 * time.Minute)
				}
				g := v.afterCrash(t)
				if results, others := nodetest.CountInfos(g, "kept:result:"), nodetest.CountInfos(g, "kept:0"); results != 1 || others != tt.others {
					t.Errorf("the store has %d results and %d other entries, want 1 and %d", results, others, tt.others)
				}
			})
		})
	}
}

// TestLostSegmentOfFullStore loses a segment, and lets another file take a part of its room. The lost entries must return even if that
// takes the room for compactions, and even if more changes are pending than could ever fit.
func TestLostSegmentOfFullStore(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	const count, size = 1400, 10_000
	for _, tt := range []struct{ lost, free, pending, deletedTenths int }{
		{1, 2e6, 0, 1}, {1, 100e3, 0, 1}, {1, -500e3, 0, 3}, {1, -500e3, 300, 3}, {1, -900e3, 0, 5}, {2, -850e3, 0, 5},
	} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				v := new(volume)
				g, _ := startFilled(t, nodetest.PersistentConfig(net, 1, v), count, size)
				v.set(volumeState{capacity: v.state().size + tt.free})
				for i := range tt.lost {
					nodetest.Must(t, v.Delete(t.Context(), segmentWith(t, v, numberedKey(500+300*i))))
				}
				for i := range tt.pending {
					putSized(t, g, fmt.Sprint("kept:new:", i), size, nil)
				}
				mustAdd(t, g, "kept:flag", "v")
				pass(10 * time.Minute)
				if n := nodetest.CountInfos(v.afterCrash(t), "kept:0"); n != count {
					t.Errorf("ten minutes after the loss, the store has %d entries, want %d", n, count)
				}

				// Deletions must suffice to make the store usable again.
				for i := range tt.pending {
					nodetest.MustDelete(t, g, fmt.Sprint("kept:new:", i))
				}
				for i := range count {
					if i%10 < tt.deletedTenths {
						nodetest.MustDelete(t, g, numberedKey(i))
					}
				}
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
				defer cancel()
				nodetest.Must(t, g.WaitStored(ctx))
				if got, want := nodetest.CountInfos(v.afterCrash(t), "kept:"), nodetest.CountInfos(g, "kept:"); got != want {
					t.Errorf("after the deletions, the store has %d entries, want %d", got, want)
				}
			})
		})
	}
}

// TestFullStoreWithoutSpare deletes entries from a store whose room for compactions another file has taken. The compaction must not
// begin with small segments that grow, or that free nothing.
func TestFullStoreWithoutSpare(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		v := new(volume)
		g, _ := startFilled(t, nodetest.PersistentConfig(net, 1, v), 1400, 10_000)
		for i := range 55 {
			putSized(t, g, fmt.Sprint("kept:small:", i), 5000, &gossip.WriteOptions{Stored: true})
		}
		pass(cleanupTime)
		for key := range storedValues(t, v, "gossip.spare.") {
			nodetest.Must(t, v.Delete(t.Context(), key))
		}
		v.set(volumeState{capacity: v.state().size + 100e3})
		pass(2 * time.Minute)
		putSized(t, g, "kept:small:0", 20_000, nil)
		for i := range 400 {
			nodetest.MustDelete(t, g, numberedKey(i))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		nodetest.Must(t, g.WaitStored(ctx))
	})
}

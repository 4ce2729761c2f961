package networktest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
)

// limitError returns the *gossip.LimitError in err, and fails the test unless it is a final refusal for that limit.
func limitError(t *gossiptest.Sim, err error, limit string) *gossip.LimitError {
	t.Helper()
	e, ok := errors.AsType[*gossip.LimitError](err)
	if !ok || !errors.Is(err, gossip.ErrLimit) || e.Limit != limit || e.RetryAfter != 0 ||
		!strings.Contains(err.Error(), limit) || e.Used+e.Need <= e.Max {
		t.Fatalf("error is %v, want a refusal because of %s", err, limit)
	}
	return e
}

// TestLowestLimitApplies fills a cluster in which one member has a lower limit than the writer.
func TestLowestLimitApplies(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(id int, c *gossip.Config) {
			if id == 4 {
				c.Name, c.Limits.Bytes = "small", 1<<20
			}
		}
		all := s.grow(1, 4)
		p, value := all[0], make([]byte, 10_000)
		stop := s.heartbeats(10*time.Second, all...)
		defer stop()
		s.countAlarms(nil)
		e := limitError(t, p.fill("dump:", 200, len(value), 0), gossip.LimitBytes)
		if e.NodeID != 4 || e.Name != "small" || e.Max != 1<<20 {
			t.Errorf("error is %+v, want the limit of node 4", *e)
		}
		limitError(t, p.AddInfo("new", value, 0), gossip.LimitBytes)
		limitError(t, p.Put(t.Context(), "new", value, &gossip.WriteOptions{Version: time.Now(), NoWait: true}), gossip.LimitBytes)
		limitError(t, p.Put(t.Context(), "dump:0", make([]byte, 30_000), nil), gossip.LimitBytes)
		if _, err := p.GetInfo("new"); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetInfo of a refused key returned %v, want ErrNotFound", err)
		}
		must(t, p.AddInfo("dump:0", value, 0))
		must(t, p.Put(t.Context(), "dump:0", make([]byte, 30_000), &gossip.WriteOptions{Version: time.Now().Add(-time.Hour), NoWait: true})) // loses, so needs no room
		must(t, p.Delete(t.Context(), "dump:1", &gossip.WriteOptions{NoWait: true}))
		must(t, p.AddInfo("new", value, 0)) // the deletion is still queued
		t.RunFor(time.Minute)
		must(t, have("new", string(value), all...))
		for _, q := range all {
			st, u := q.Status(), q.Usage()
			if st.Bytes != p.Status().Bytes || st.Bytes != u.Bytes || st.BytesLimitNode != 4 || st.Incomplete {
				t.Errorf("server %d has status %+v and usage %+v", q.id, st, u)
			}
			if u.Writers[0].NodeID != 1 || u.Prefixes[0].Prefix != "dump:" || u.Prefixes[0].Infos != 101 {
				t.Errorf("server %d has usage %+v, want 101 keys under dump: by node 1 first", q.id, u)
			}
			if n := strings.Count(q.log.String(), "approaching Limits.Bytes"); n != 1 {
				t.Errorf("server %d warned %d times, want once", q.id, n)
			}
		}
		if lapses := stop(); len(lapses) > 0 {
			t.Errorf("heartbeats expired: %v", lapses)
		}
		s.noAlarms()

		s.kill(all[3])
		within(t, 30*time.Second, "the limit of a failed member no longer applies", func() error {
			return p.AddInfo("large", make([]byte, 100_000), 0)
		})
	})
}

// TestConcurrentWritersStayWithinTheMargin has every server write more than the limit at the same moment.
func TestConcurrentWritersStayWithinTheMargin(t *testing.T) {
	for name, write := range map[string]func(p *server, key string, value []byte) error{
		"Put":     func(p *server, key string, value []byte) error { return p.Put(context.Background(), key, value, nil) },
		"AddInfo": func(p *server, key string, value []byte) error { return p.AddInfo(key, value, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				s.configure = func(_ int, c *gossip.Config) { c.Limits.Bytes = 2 << 20 }
				all, value := s.grow(1, 5), strings.Repeat("v", 2000)
				accepted := make([][]string, len(all))
				var wg sync.WaitGroup
				for i, p := range all {
					wg.Go(func() {
						for n := range 1500 {
							if key := fmt.Sprint(i, ":", n); write(p, key, []byte(value)) == nil {
								accepted[i] = append(accepted[i], key)
							}
						}
					})
				}
				wg.Wait()
				t.RunFor(10 * time.Second)
				keys := slices.Concat(accepted...)
				if len(keys) < 900 {
					t.Errorf("%d writes were accepted, want nearly enough to fill the limit", len(keys))
				}
				missing := slices.DeleteFunc(keys, func(key string) bool { return have(key, value, all...) == nil })
				if len(missing) > 0 {
					t.Errorf("%d accepted writes are missing on some server", len(missing))
				}
			})
		})
	}
}

// TestQuotaSurvivesRestart checks that a writer's quota leaves room for others, and counts its earlier incarnations.
func TestQuotaSurvivesRestart(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(_ int, c *gossip.Config) { c.Limits.Bytes, c.Limits.WriterBytes = 1<<20, 100_000 }
		all := s.grow(1, 3)
		limitError(t, all[2].fill("junk:", 2000, 1000, 0), gossip.LimitWriterBytes)
		must(t, all[0].fill("service:", 50, 1000, 0))
		t.RunFor(time.Second)
		if log := all[2].log.String(); !strings.Contains(log, "approaching Limits.WriterBytes") {
			t.Errorf("no warning:\n%s", log)
		}
		if !s.restart(3) {
			t.Fatal("server 3 did not catch up")
		}
		p := s.all[3]
		limitError(t, p.AddInfo("junk:new", make([]byte, 2000), 0), gossip.LimitWriterBytes)
		must(t, all[0].Delete(t.Context(), "junk:0", &gossip.WriteOptions{NoWait: true}))
		must(t, all[0].AddInfo("junk:1", make([]byte, 1000), 0)) // the entry now counts for server 1
		t.RunFor(time.Second)
		must(t, p.AddInfo("junk:new", make([]byte, 2000), 0))
	})
}

func TestWriteRate(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(_ int, c *gossip.Config) { c.Limits.WriteRate = 10 }
		p := s.grow(1, 1)[0]
		for range 10 {
			must(t, p.AddInfo("k", nil, 0))
		}
		var e *gossip.LimitError
		if err := p.AddInfo("k", nil, 0); !errors.As(err, &e) || e.Limit != gossip.LimitWriteRate || e.RetryAfter != 100*time.Millisecond {
			t.Fatalf("write 11 returned %v, want a refusal for 100ms", err)
		}
		must(t, p.Delete(t.Context(), "k", &gossip.WriteOptions{NoWait: true}))
		must(t, p.Bar(9, "test"))
		began := time.Now()
		must(t, p.fill("bulk:", 30, 1, 0))
		if took, refused := time.Since(began), p.Stats().WritesLimited; took != 3*time.Second || refused != 1 {
			t.Errorf("30 writes took %v and %d were refused in all, want 3s and 1", took, refused)
		}
	})
}

// TestStoreAboveTheLimit restarts a server with a limit far below what it has persisted.
func TestStoreAboveTheLimit(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		store, limit := new(storage.Memory), int64(0)
		s.configure = func(id int, c *gossip.Config) {
			if id == 1 {
				c.Store, c.KeepInfos, c.Limits.Bytes = store, []string{"k:"}, limit
			}
		}
		p := s.grow(1, 1)[0]
		must(t, p.fill("k:", 2000, 10, 0))
		must(t, p.WaitStored(t.Context()))
		s.end(p)
		limit = 100_000
		all := s.grow(1, 2)
		p = all[0]
		must(t, living(all...))
		limitError(t, p.AddInfo("new", nil, 0), gossip.LimitBytes)
		for i := range 2000 {
			must(t, have(fmt.Sprint("k:", i), string(make([]byte, 10)), all...))
			must(t, p.Delete(t.Context(), fmt.Sprint("k:", i), &gossip.WriteOptions{NoWait: true}))
		}
		t.RunFor(time.Second)
		if n := p.Stats().TombstonesEvicted; n > 0 {
			t.Errorf("the deletions evicted %d tombstones", n)
		}
		must(t, p.AddInfo("new", nil, 0))
		t.RunFor(time.Second)
		for _, q := range all {
			if n := q.Status().Infos; n > 10 {
				t.Errorf("server %d still has %d entries", q.id, n)
			}
		}
	})
}

// TestDeadRecordsAreBounded writes long keys that are then deleted or expire, twenty times as many as the limit holds.
func TestDeadRecordsAreBounded(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		const limit = 200_000
		s.configure = func(_ int, c *gossip.Config) { c.Limits.Bytes = limit }
		all := s.grow(1, 2)
		for i := range 4000 {
			key := fmt.Sprintf("%1000d", i)
			must(t, all[0].Put(t.Context(), key, nil, &gossip.WriteOptions{TTL: 50 * time.Millisecond}))
			if i%2 == 0 {
				must(t, all[0].Delete(t.Context(), key, &gossip.WriteOptions{NoWait: true}))
			}
			t.RunFor(time.Millisecond)
		}
		t.RunFor(time.Second)
		for _, p := range all {
			if st := p.Status(); st.Deletions*1200 > limit*3/2 || st.Tombstones < 100 || st.DeletionBytes != int64(st.Deletions)*1200 {
				t.Errorf("server %d has %d dead records with %d bytes, of which %d are tombstones", p.id, st.Deletions, st.DeletionBytes, st.Tombstones)
			}
		}
	})
}

// A lateContext has ended at the given time, but its Done channel does not show that yet.
type lateContext struct {
	context.Context
	end time.Time
}

func (c lateContext) Err() error {
	if time.Now().After(c.end) {
		return context.Canceled
	}
	return nil
}

// When a paused process resumes, the wait for the rate can end before the caller's cancellation is noticed.
func TestWriteThatIsCanceledWhileItWaitsIsDropped(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(_ int, c *gossip.Config) { c.Limits.WriteRate = 1 }
		p := s.grow(1, 1)[0]
		must(t, p.AddInfo("first", nil, 0))
		ctx := lateContext{context.Background(), time.Now().Add(time.Millisecond)}
		if err := p.Put(ctx, "second", nil, nil); !errors.Is(err, context.Canceled) {
			t.Errorf("Put = %v, want context.Canceled", err)
		}
		t.RunFor(time.Second)
		if _, err := p.GetInfo("second"); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetInfo = %v, want ErrNotFound", err)
		}
	})
}

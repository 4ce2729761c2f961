package infodb_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A failed Put of this run takes effect after the tombstone of one of its keys has been dropped.
func TestLatePutAfterCompaction(t *testing.T) {
	for _, how := range []string{"Rewrite", "Compact"} {
		t.Run(how, func(t *testing.T) {
			s := newStore()
			n := s.start(t)
			n.put(t, "gone", "secret")
			n.put(t, "other", "1")
			var lateKey string
			s.keepsFailed = true
			s.before = func(method, key string) error {
				if method == "Put" && strings.HasPrefix(key, "gossip.log.") {
					lateKey = key
					return errInjected
				}
				return nil
			}
			if n.Compact(t.Context(), note, n.memory, nil) == nil {
				t.Fatal("no failure")
			}
			late := s.rows[lateKey]
			delete(s.rows, lateKey)
			s.before = nil
			n.put(t, "gone", "")
			n.idle(t, 25*time.Hour)
			delete(n.memory, "gone")
			if how == "Rewrite" {
				must(t, n.rewrite(t))
			} else {
				must(t, n.Compact(t.Context(), note, n.memory, nil))
			}
			s.rows[lateKey] = late
			if v, ok := s.values(t)["gone"]; ok {
				t.Errorf("the deleted key is back with the value %q", v)
			}
		})
	}
}

// fillUp overwrites the keys pick(0), pick(1), ... once each until an append fails, and returns that append.
func fillUp(t *testing.T, n *node, pick func(i int) int) []*core.Record {
	for i := 0; ; i += 2 {
		recs := []*core.Record{
			n.change(fmt.Sprint("k", pick(i)), strings.Repeat("x", 10_000)),
			n.change(fmt.Sprint("k", pick(i+1)), strings.Repeat("x", 10_000)),
		}
		n.idle(t, 2*time.Second)
		if n.failsTwice(t, recs) {
			if stored, hasRoom := n.AppendToFull(t.Context(), note, recs); !stored || !hasRoom {
				return recs
			}
		}
	}
}

// Two processes have once written the same key. It is deleted later, and its tombstone is garbage-collected.
func TestFullStoreAfterOverlap(t *testing.T) {
	shortrun.Skip(t, "rewrites tens of megabytes")
	for _, overlap := range []bool{false, true} {
		t.Run(fmt.Sprint("overlap=", overlap), func(t *testing.T) {
			s := newStore()
			old, n := s.start(t), s.start(t)
			if overlap {
				must(t, old.Append(t.Context(), note, []*core.Record{old.change("leader", "old"), old.change("big1", strings.Repeat("o", 200_000))}))
			}
			must(t, n.Append(t.Context(), note, []*core.Record{n.change("leader", "new"), n.change("big2", strings.Repeat("n", 200_000))}))
			n.idle(t, 5*time.Second)
			n.fill(t, 2000, 10_000)
			n.put(t, "leader", "")
			n.idle(t, 25*time.Hour)
			delete(n.memory, "leader")
			n.put(t, "a", "1")
			s.quota = s.size() * 10 / 9
			recs := fillUp(t, n, func(i int) int { return i * 7 % 2000 })
			began := s.elapsed
			var err error
			for try := range 9 {
				if try%4 == 3 {
					memory := n.memory
					n = s.start(t)
					n.memory = memory
				}
				if err = n.tryAppend(t, recs...); err == nil {
					break
				}
				if stored, _ := n.AppendToFull(t.Context(), note, recs); stored {
					err = nil
					break
				}
				if err = n.Compact(t.Context(), note, n.memory, recs); err == nil {
					recs = fillUp(t, n, func(i int) int { return (i*7 + try + 1) % 2000 })
					continue
				}
				t.Logf("try %d: Compact = %v, Rewrite = %v", try, err, n.rewrite(t))
				n.idle(t, 5*time.Minute)
			}
			if err != nil {
				t.Errorf("a write of 20 KB still fails after %v: %v (entries: %d bytes, quota: %d)", s.elapsed-began, err, 2000*10_050, s.quota)
			}
		})
	}
}

// Each of the newest segments has a garbage-collected tombstone, and they hold all obsolete records.
func TestFullStoreWithForgottenTombstones(t *testing.T) {
	s := newStore()
	n := s.start(t)
	var recs []*core.Record
	for i := range 5 {
		recs = append(recs, n.change(fmt.Sprint("job", i), "1"))
	}
	recs = append(recs, n.change("big", strings.Repeat("b", 900_000)))
	must(t, n.tryAppend(t, recs...))
	n.fill(t, 2500, 10_000)
	for i := range 5 {
		recs = []*core.Record{n.change(fmt.Sprint("job", i), "")}
		for j := range 100 {
			recs = append(recs, n.change(fmt.Sprint("k", 2500+100*i+j), strings.Repeat("v", 10_000)))
		}
		must(t, n.tryAppend(t, recs...))
	}
	n.idle(t, 25*time.Hour)
	for i := range 5 {
		delete(n.memory, fmt.Sprint("job", i))
	}
	s.quota = s.size() * 10 / 9
	for round := range 2 {
		recs = fillUp(t, n, func(i int) int { return 2500 + (i*7+round*3)%500 })
		began := s.elapsed
		var err error
		for try := range 8 { // as persist retries
			if err = n.tryAppend(t, recs...); err == nil {
				break
			}
			if stored, _ := n.AppendToFull(t.Context(), note, recs); stored {
				err = nil
				break
			}
			if err = n.Compact(t.Context(), note, n.memory, recs); err == nil {
				break
			}
			t.Logf("try %d, after %v: %v; %d bytes are free, spares: %v", try, s.elapsed-began, err, s.quota-s.size(), s.keys("gossip.spare."))
			n.idle(t, 30*time.Second)
		}
		if err != nil || s.elapsed-began > 2*time.Minute {
			t.Errorf("a write of 20 KB = %v after %v, want nil within two minutes", err, s.elapsed-began)
		}
	}
}

// Only a rewrite can drop the tombstones that fill the store.
func TestFullOfForgottenTombstones(t *testing.T) {
	s := newStore()
	n := s.start(t)
	n.fill(t, 1400, 10_000)
	for i := range 6 {
		var recs []*core.Record
		for j := range 500 {
			recs = append(recs, n.change(fmt.Sprintf("gone%d/%500d", i, j), ""))
		}
		must(t, n.tryAppend(t, recs...))
	}
	n.idle(t, 25*time.Hour)
	maps.DeleteFunc(n.memory, func(key string, _ *core.Record) bool { return strings.HasPrefix(key, "gone") })
	s.quota = s.size() + 10_000
	recs := []*core.Record{n.change("new", strings.Repeat("v", 100_000))}
	if !n.failsTwice(t, recs) {
		t.Fatal("the store is not full")
	}
	must(t, n.Compact(t.Context(), note, n.memory, recs))
	n.check(t)
}

// Three processes append, compact and rewrite with stale views, while calls of Put fail or land late.
func TestRandomCompactions(t *testing.T) {
	count, first := histories(t)
	for seed := first; seed < first+max(count/10, shortrun.Size[uint64](20, 4)); seed++ {
		r := rand.New(rand.NewPCG(seed, 1))
		s := newStore()
		if seed%2 == 0 {
			s = writtenOldStore(t, func(n *node) {
				for range 6 {
					n.put(t, fmt.Sprint("k", r.IntN(8)), []string{"", "a", "b"}[r.IntN(3)])
				}
			})
		}
		ns := []*node{s.start(t), s.start(t), s.start(t)}
		s.elapsed += 2 * time.Minute
		pend := []map[string]*core.Record{{}, {}, {}}
		confirmed := maps.Clone(ns[0].memory)
		late := rows{}
		for op := range 60 {
			i := r.IntN(3)
			if r.IntN(15) == 0 {
				ns[i], pend[i] = s.start(t), map[string]*core.Record{}
			}
			n := ns[i]
			if seed%4 > 0 {
				n.Shrink()
			}
			s.elapsed += time.Duration(r.IntN(8)) * time.Second
			if r.IntN(2) == 0 {
				found, _ := n.Refresh(t.Context(), owner.Cluster, r.IntN(2) == 0, false)
				n.adopt(found)
				n.Tidy(t.Context(), func() bool { return true })
			}
			for range r.IntN(3) {
				key := fmt.Sprint("k", r.IntN(8))
				pend[i][key] = n.change(key, strings.Repeat("v", r.IntN(3)*100))
			}
			maps.DeleteFunc(pend[i], func(k string, rec *core.Record) bool { return n.memory[k] != rec })
			var failed []string
			s.keepsFailed = true
			s.before = func(method, key string) error {
				if method == "Put" && strings.HasPrefix(key, "gossip.log.") && r.IntN(4) == 0 {
					failed = append(failed, key)
					return errInjected
				}
				return nil
			}
			var err error
			switch recs := sortedRecords(pend[i]); r.IntN(8) {
			case 0:
				err = n.Rewrite(t.Context(), note, n.memory)
			case 1, 2, 3:
				err = n.Compact(t.Context(), note, n.memory, recs)
			default:
				err = n.Append(t.Context(), note, recs)
			}
			s.before = nil
			for _, key := range failed {
				if v, ok := s.rows[key]; ok && r.IntN(2) == 0 && err != nil {
					late[key] = v
					delete(s.rows, key)
				}
			}
			for _, key := range late.keys("") {
				if r.IntN(4) == 0 {
					s.rows[key] = late[key]
					delete(late, key)
				}
			}
			if err == nil {
				for k, rec := range pend[i] {
					if c := confirmed[k]; c == nil || core.Wins(rec, c) {
						confirmed[k] = rec
					}
				}
				clear(pend[i])
			}
			c := *s
			c.rows = maps.Clone(s.rows)
			got := c.start(t).memory
			for k, rec := range confirmed {
				if got[k] == nil || got[k].Body().Stamp.Wall < rec.Body().Stamp.Wall {
					t.Fatalf("seed %d, op %d: %s has gone back", seed, op, k)
				}
			}
		}
	}
}

// The node has dropped a pending tombstone, and all has the older record of another process.
func TestCompactPrefersPendingDeletion(t *testing.T) {
	s := newStore()
	other, n := s.start(t), s.start(t)
	other.put(t, "gone", "secret")
	found, _ := n.Refresh(t.Context(), owner.Cluster, true, false)
	n.adopt(found)
	s.stamp++
	must(t, n.Compact(t.Context(), note, n.memory, []*core.Record{record("gone", "", s.stamp)}))
	if v, ok := s.values(t)["gone"]; ok {
		t.Errorf("Compact has confirmed the deletion, but a start finds %q", v)
	}
}

package infodb_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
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
		if n.tryAppend(t, recs...) != nil && n.tryAppend(t, recs...) != nil {
			if stored, hasRoom := n.AppendToFull(t.Context(), note, recs); !stored || !hasRoom {
				return recs
			}
		}
	}
}

// Two processes have once written the same key. It is deleted later, and its tombstone is garbage-collected.
func TestFullStoreAfterOverlap(t *testing.T) {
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
	if n.tryAppend(t, recs...) == nil || n.tryAppend(t, recs...) == nil {
		t.Fatal("the store is not full")
	}
	must(t, n.Compact(t.Context(), note, n.memory, recs))
	n.check(t)
}

package overlaptest

import (
	"sync"
	"testing"
	"time"
)

// TestDeletionDuringRewrite deletes a key after a rewrite has begun. The rewrite then reads an older value, which another process has stored.
// After a crash, the key may have its last confirmed value or none, but not the older one.
func TestDeletionDuringRewrite(t *testing.T) {
	aimed(t, func(w *world) {
		first := w.start("first", pod())
		first.load("before", 3, 100)
		second := w.start("second", pod())
		w.RunFor(time.Minute)
		second.inject(func(c call) fault {
			if c.Method == "Put" {
				return fault{outcome: landsLate, lateBy: 300 * time.Millisecond}
			}
			return fault{}
		})
		_ = second.send(change{key: "k", value: "old"}, true, 100*time.Millisecond) // it fails
		second.crash()
		w.must(first.send(change{key: "k", value: "new"}, true, patience))
		first.churn(50_000, true) // the write that overwrites this value is a rewrite
		w.RunFor(300 * time.Millisecond)

		var once sync.Once
		first.inject(func(c call) fault {
			once.Do(func() { _ = first.send(change{key: "k"}, false, patience) })
			if c.Method == "Put" {
				return fault{outcome: crashesAfterEffect}
			}
			return fault{}
		})
		first.churn(100, true)
		if got := w.read(pod())["k"]; got == "old" {
			w.Errorf("k = %q, want the confirmed value or none", got)
		}
	})
}

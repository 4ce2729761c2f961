package core_test

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A keyLayout is a way in which an application names the keys whose deletions matter, and those that come and go.
type keyLayout struct {
	budget, flags int    // Limits.Tombstones, and the number of deletions that matter
	protect       string // the value of ProtectDeletions that covers them
	flag, busy    func(int) string
	want          string // the busy prefix, or "" if several are equally busy
	needsSetting  bool   // the store cannot guess this layout
}

func keyLayouts() []keyLayout {
	format := func(f string) func(int) string { return func(i int) string { return fmt.Sprintf(f, i) } }
	pick := func(i, n int) int { return int(wire.Hash(uint64(i), 7) % uint64(n)) }
	uuid := func(i int) string {
		h := wire.Hash(uint64(i))
		return fmt.Sprintf("%08x-%04x-%04x", uint32(h), uint16(h>>32), uint16(h>>48))
	}
	fullUUID := func(i int) string {
		h, g := wire.Hash(uint64(i), 1), wire.Hash(uint64(i), 2)
		return fmt.Sprintf("%08x-%04x-4%03x-%04x-%012x", uint32(h), uint16(h>>32), h>>52, 0x8000|g>>50, g&(1<<48-1))
	}
	randomID := func(i int) string {
		return base64.RawURLEncoding.EncodeToString(binary.AppendUvarint(nil, wire.Hash(uint64(i))))
	}
	kinds := func(prefix string, n int) func(int) string {
		return func(i int) string { return fmt.Sprint(prefix, letters(i%n), ":", i) }
	}
	locks := func(n int) func(int) string {
		tables := []string{"users", "orders", "carts", "items", "invoices", "mails", "reports", "alerts", "files", "teams"}
		return func(i int) string { return fmt.Sprint("locks/", tables[i%n], "/", i) }
	}
	blocks := func(tenants int) func(int) string {
		return func(i int) string {
			h := wire.Hash(uint64(i), 9)
			return fmt.Sprintf("tenant:%s:blocked:%d.%d.%d.%d", fullUUID(pick(-i, tenants)), byte(h), byte(h>>8), byte(h>>16), byte(h>>24))
		}
	}
	jobs := func(tenant func(int) int) func(int) string {
		return func(i int) string { return fmt.Sprint("tenant:", fullUUID(tenant(i)), ":job:", i) }
	}
	among := func(n int) func(int) int { return func(i int) int { return pick(i, n) } }
	skewed, zipf := make([]int, 1<<16), rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.1, 1, 999)
	for i := range skewed {
		skewed[i] = int(zipf.Uint64())
	}
	const (
		org       = "orgs/0b6f1c52-7d3e-4a91-8c25-91e4d7a0f3b8/"
		project   = org + "projects/5e2a9d17-43c8-4f06-b7d1-2c8e6a41f905/"
		tenantJob = "tenant:*-*-*-*-*:job:"
	)
	return []keyLayout{
		{1000, 20, "flag:", format("flag:%d"), format("job:%d"), "job:", false},
		{1000, 20, "aaa", letters, format("job-%d"), "job-", false},
		{1000, 20, "aaa", letters, format("job%d"), "*", false},
		{1000, 20, "flag:", format("flag:%d"), uuid, "*", false},
		{1000, 20, "flag:", format("flag:%d"), func(i int) string { return "job:" + uuid(i) }, "job:", false},
		{1000, 20, "flag:", format("flag:%d"), func(i int) string { return "job:" + letters(i) }, "job:", false},
		{1000, 20, "/app/flags/", format("/app/flags/%d"), format("/app/jobs/%d"), "/app/jobs/", false},
		{1000, 20, "v1/flags/", format("v1/flags/%d"), format("v1/jobs/%d"), "*/jobs/", false},
		{1000, 20, "tenant:ab:block:", format("tenant:ab:block:%d"), func(i int) string { return fmt.Sprintf("tenant:%s:job:%d", letters(i%50), i) }, "tenant:*:job:", false},
		{1000, 20, "user:*:blocked", func(i int) string { return "user:" + letters(i) + ":blocked" }, func(i int) string { return "user:" + letters(i) + ":job" }, "user:*:job", false},
		{1000, 20, "block:", format("block:%d"), func(i int) string { return fmt.Sprintf("%s:job:%d", letters(i%50), i) }, "*:job:", false},
		{1000, 20, "block:", func(i int) string { return "block:" + letters(i) }, func(i int) string { return fmt.Sprint(letters(i), ":", i) }, "*", false},
		{1000, 20, "block:", func(i int) string { return "block:" + letters(i) }, randomID, "*", false},
		{1000, 20, "flag:", format("flag:%d"), format("job:2026-01-01-%d"), "job:", false},
		{1000, 20, "user:*:blocked", format("user:%d:blocked"), format("user:%d:job"), "user:*:job", false},
		{1000, 20, "flag:", format("flag:%d"), func(i int) string { return fmt.Sprintf("tenant%d/job/%d", i%300, i) }, "*/job/", false},
		{1000, 20, "flag:", format("flag:%d"), func(i int) string { return fmt.Sprintf("%s/%d", letters(i%10), i) }, "", false},
		{1000, 20, "flag:", func(i int) string { return "flag:" + letters(i) }, func(i int) string { return fmt.Sprint(letters(i/50), ":", i) }, "", false},
		{1000, 20, "flag:", format("flag:%d"), func(i int) string { return fmt.Sprint("node:", 100+i) }, "node:", false},
		{4000, 10, "blocked:", format("blocked:user%d"), kinds("", 24), "", true},
		{4000, 100, "blocked:", format("blocked:user%d"), kinds("", 24), "", true},
		{4000, 10, "blocked:", format("blocked:user%d"), func(i int) string { return fmt.Sprint(letters(pick(i, 100)), ":", i) }, "", true},
		{4000, 800, "blocked:", format("blocked:user%d"), kinds("job:", 6), "", false},
		{1000, 20, "grants/", format("grants/%d"), format("locks/%d"), "locks/", false},
		{1000, 20, "orgs/*/grants/", format(org + "grants/%d"), format(org + "locks/%d"), "orgs/*-*-*-*-*/locks/", false},
		{1000, 20, "orgs/*/grants/", format(project + "grants/%d"), format(project + "locks/%d"), "", true},
		{1000, 200, "grants/", format("grants/%d"), format("locks/%d"), "locks/", false},
		{1000, 200, "grants/", format("grants/%d"), locks(5), "", false},
		{1000, 200, "grants/", format("grants/%d"), locks(10), "", false},
		{4000, 200, "tenant:*:blocked:", blocks(1), jobs(among(1)), tenantJob, false},
		{4000, 200, "tenant:*:blocked:", blocks(100), jobs(among(100)), tenantJob, false},
		{4000, 200, "tenant:*:blocked:", blocks(100_000), jobs(among(100_000)), tenantJob, false},
		{4000, 200, "tenant:*:blocked:", blocks(1000), jobs(func(i int) int { return skewed[pick(i, len(skewed))] }), tenantJob, false},
		{4000, 400, "tenant:*:blocked:", blocks(1), jobs(func(i int) int { return 1 + pick(i, 20) }), tenantJob, false},
		{4000, 10, "tenant:*:blocked:", func(i int) string { return "tenant:" + fullUUID(i) + ":blocked:x" },
			func(i int) string { return kinds("tenant:"+fullUUID(pick(i, 100))+":", 24)(i) }, "", true},
		{4000, 20, "app/flags/", format("app/flags/f%d"), func(i int) string {
			return fmt.Sprint("app/jobs/", time.Date(2026, 3, 1+i/1333, 0, 0, 0, 0, time.UTC).Format(time.DateOnly), "/", i)
		}, "app/jobs/", false},
		{4000, 1, "flag:", format("flag:maintenance%d"), func(i int) string { return fullUUID(i) + ":lock" }, "*-*-*-*-*:lock", false},
		{4000, 200, "auth.revoked.", func(i int) string { return "auth.revoked." + fullUUID(-i-1) },
			func(i int) string { return "auth.nonce." + fullUUID(i) }, "auth.nonce.", false},
	}
}

// check deletes the flags and then three budgets of busy keys, once with each kind of limit. Only busy keys may lose their
// tombstones.
func (l keyLayout) check(t *testing.T, protect ...string) {
	for _, limit := range []string{"count", "bytes"} {
		if limit == "bytes" && l.want == "node:" {
			continue // reserved keys are exempt from the limit on bytes
		}
		t.Run(fmt.Sprint(l.flags, " ", l.flag(1), " beside ", l.busy(1), " by ", limit), func(t *testing.T) {
			w := newWorld(1, func(c *core.Config) {
				c.ProtectDeletions = protect
				if limit == "count" {
					c.Limits.Tombstones = l.budget
				} else {
					c.Limits.Bytes = int64(l.budget) * 150
				}
			})
			w.start(1)
			for i := range l.flags {
				churn(w, l.flag(i))
			}
			n := 3 * l.budget
			for i := range n {
				churn(w, l.busy(i))
			}
			c := w.nodes[1].core
			for i := range l.flags {
				if c.Record(l.flag(i)) == nil {
					t.Fatalf("the tombstone of %s was evicted", l.flag(i))
				}
			}
			if c.Record(l.busy(0)) != nil || c.Record(l.busy(n-1)) == nil || c.Tombstones() > l.budget*11/10 {
				t.Errorf("the node has %d tombstones, the oldest busy key has %s and the newest %s; want about %d, nothing and a tombstone",
					c.Tombstones(), show(c.Record(l.busy(0))), show(c.Record(l.busy(n-1))), l.budget)
			}
		})
	}
}

func TestBusyPrefixEvictsItsOwnTombstones(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: takes many steps")
	}
	for _, l := range keyLayouts() {
		if !l.needsSetting {
			l.check(t)
		}
	}
}

// A node names the busy prefix only among exposed tombstones, whose room is eight times the budget.
func TestBusyPrefixIsNamedInEveryLayout(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: takes many steps")
	}
	for _, l := range keyLayouts() {
		if l.needsSetting || l.want == "" || l.want == "node:" { // the tombstone of a descriptor is never exposed
			continue
		}
		t.Run(fmt.Sprint(l.flags, " ", l.flag(1), " beside ", l.busy(1)), func(t *testing.T) {
			w := newWorld(1, func(c *core.Config) { c.Limits.Tombstones = l.budget / 8 })
			w.start(1)
			churnExposedKeys(w, l.flag, l.flags)
			churnExposedKeys(w, l.busy, 3*l.budget)
			if got := w.nodes[1].core.TombstoneUse().Prefix; got != l.want {
				t.Errorf("the busy prefix is %q, want %q", got, l.want)
			}
		})
	}
}

func TestProtectedDeletionsSurviveInEveryLayout(t *testing.T) {
	for _, l := range keyLayouts() {
		if !testing.Short() || l.needsSetting && l.budget == 1000 {
			l.check(t, "unused:", l.protect)
		}
	}
}

// Protected deletions that exceed the budget themselves lose their oldest, and leave the newest of the others in place.
func TestProtectedDeletionsLeaveAShare(t *testing.T) {
	const budget = 320
	w := newWorld(1, func(c *core.Config) { c.Limits.Tombstones, c.ProtectDeletions = budget, []string{"session:", "flag:"} })
	w.start(1)
	churn(w, "flag:a")
	for i := range 2 * budget {
		churn(w, fmt.Sprint("session:", i))
		churn(w, fmt.Sprint("job:", i))
	}
	c := w.nodes[1].core
	for prefix, want := range map[string]int{"session:": budget*15/16 - 1, "job:": budget / 16} {
		got := 0
		for c.Record(fmt.Sprint(prefix, 2*budget-1-got)) != nil {
			got++
		}
		if got < want-1 || got > want+1 {
			t.Errorf("the newest %d keys under %s have tombstones, want about %d", got, prefix, want)
		}
	}
	if c.Record("flag:a") == nil {
		t.Error("a busy protected prefix has pushed out a quiet one")
	}
}

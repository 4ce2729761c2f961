//go:build unix

package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
)

const (
	// recoveryTime is how soon after the old process's last write the new process must store again.
	recoveryTime = 2 * time.Minute

	// overlapTime is how long both processes run after the new one has started.
	overlapTime = 3 * time.Second

	// writeInterval is the pause between the writes of an overlap.
	writeInterval = 20 * time.Millisecond
)

// A deploy starts a new process of a node, and then stops the old one.
type deploy struct {
	name      string
	busyStart bool // whether the old process takes writes while the new one starts
	oldWrites bool // whether the old process takes writes throughout the overlap, and not just one at its end
	newWrites bool // whether the new process takes writes during the overlap
	kills     bool // whether the old process is killed instead of shut down
}

// TestOverlappingDeploys replaces the process of a lone node 20 times, as a Kubernetes Deployment does. Both processes use
// one store for some seconds. No confirmed write or deletion may be lost, and the new process must store again.
//
// The store has no lock, so two processes that write within the same few milliseconds can overwrite each other. The test
// keeps clear of that race. It sends one write at a time, and waits until the write is stored or the store is refused, so
// that no process is left with a write to complete in the background. A refused process tries again only after a silence
// that is much longer than overlapTime.
func TestOverlappingDeploys(t *testing.T) {
	if testing.Short() {
		t.Skip("after most deploys, the new process waits half a minute for the store")
	}
	t.Parallel()
	deploys := []deploy{
		{name: "both write", busyStart: true, oldWrites: true, newWrites: true},
		{name: "only the old one writes", busyStart: true, oldWrites: true},
		{name: "the new one writes first", oldWrites: true, newWrites: true},
		{name: "both write until a kill", busyStart: true, oldWrites: true, newWrites: true, kills: true},
		{name: "the old one writes once"},
	}
	const deploysPerNode = 4
	server := startServer(t, kindPostgres)
	pool := openPool(t, server.addr)

	// Most of the time is spent waiting, so several nodes are deployed concurrently, each beginning with another kind of
	// deploy. With t.Parallel, only as many would run as there are CPUs.
	nodes := make([]*loneNode, len(deploys))
	var wg sync.WaitGroup
	for i := range nodes {
		n := &loneNode{url: server.url(), pool: pool, store: fmt.Sprint("node-", i),
			rand: rand.New(rand.NewPCG(1, uint64(i))), allowed: make(map[string][]string)}
		nodes[i] = n
		wg.Go(func() {
			t.Run(n.store, func(t *testing.T) {
				current := startProcess(t, n.url, n.store)
				current.awaitStart(t)
				n.mustWrite(t, current, 200)
				for j := range deploysPerNode {
					current = n.deploy(t, current, deploys[(i+j)%len(deploys)])
				}
				check(t, current.shutdown(t))
				n.verify(t, "after the last shutdown", readStore(t, n.url, n.store), nil)
			})
		})
	}
	wg.Wait()

	var total tally
	for _, n := range nodes {
		total.deploys += n.deploys
		total.confirmed += n.confirmed
		total.overlapping += n.overlapping
		total.lost += n.lost
		total.longestWait = max(total.longestWait, n.longestWait)
	}
	t.Logf("%d deploys, %d writes confirmed (%d during overlaps), %d lost, longest wait %v",
		total.deploys, total.confirmed, total.overlapping, total.lost, total.longestWait.Round(time.Second))
}

// A tally counts what has happened to a node. Deletions count as writes.
type tally struct {
	deploys     int
	confirmed   int
	overlapping int // the confirmed writes that were made while two processes ran
	lost        int
	longestWait time.Duration // from the old process's last write until the new one has stored again
}

// A loneNode is a node without peers, as its clients see it across its processes.
type loneNode struct {
	url, store string
	pool       *pgxpool.Pool
	rand       *rand.Rand
	tally

	// written has the key of each write, in order.
	written []string

	// allowed has the values that the store may hold for each key: that of the last confirmed write, followed by those of
	// later writes that have failed, and so may or may not take effect. The empty string stands for a missing key.
	allowed map[string][]string
}

// deploy replaces the process old, and returns the new process.
func (n *loneNode) deploy(t *testing.T, old *process, d deploy) *process {
	n.deploys++
	name := fmt.Sprintf("deploy %d (%s)", n.deploys, d.name)
	firstWrite, confirmedBefore := len(n.written), n.confirmed

	next := startProcess(t, n.url, n.store)
	for d.busyStart && next.isStarting() {
		n.send(t, old, n.randomWrite())
	}
	next.awaitStart(t)
	n.verify(t, "at the start of "+name, next.read(t), n.written[firstWrite:])

	for began := time.Now(); time.Since(began) < overlapTime; time.Sleep(writeInterval) {
		if d.newWrites {
			n.send(t, next, n.randomWrite())
		}
		if d.oldWrites {
			n.send(t, old, n.randomWrite())
		}
	}
	oldErr := n.send(t, old, n.randomWrite())
	lastWrite := time.Now()
	overlapping := n.confirmed - confirmedBefore
	n.overlapping += overlapping
	if overlapping == 0 {
		t.Errorf("during %s, neither process has confirmed a write: %v", name, oldErr)
	}
	if d.kills {
		old.kill()
	} else if err := old.shutdown(t); err != nil && oldErr == nil { // a refused process cannot store its last writes
		t.Errorf("in %s, the old process has stored its last write, but Shutdown = %v", name, err)
	}

	err := n.send(t, next, request{Op: opWrite, Key: keyPrefix + "deploy", Value: name, Wait: recoveryTime - time.Since(lastWrite)})
	wait := time.Since(lastWrite)
	n.longestWait = max(n.longestWait, wait)
	t.Logf("%s: %d writes confirmed during the overlap, then a wait of %v", name, overlapping, wait.Round(time.Second))
	n.verify(t, "after "+name, n.readCopy(t), nil)
	if err != nil || wait > recoveryTime {
		t.Fatalf("after %s, the new process has not stored a write within %v: %v", name, recoveryTime, err)
	}
	// An entry that the store has and the process lacks would be lost at a later compaction.
	n.verify(t, "in the survivor of "+name, next.read(t), nil)
	n.mustWrite(t, next, 10+n.rand.IntN(60))
	return next
}

// mustWrite makes count writes on a process that has the store to itself.
func (n *loneNode) mustWrite(t *testing.T, p *process, count int) {
	t.Helper()
	for range count {
		r := n.randomWrite()
		r.Wait = 10 * time.Second // enough for a busy machine, but not for a process that has been refused its store
		check(t, n.send(t, p, r))
	}
}

// randomWrite returns the next write or deletion. Half of them add a key, so that few losses are hidden by a later write.
func (n *loneNode) randomWrite() request {
	number := len(n.written)
	r := request{Op: opWrite, Key: fmt.Sprint(keyPrefix, number), Value: fmt.Sprint("value ", number)}
	switch choice := n.rand.IntN(6); {
	case choice == 0 && number > 0:
		r.Key = n.written[n.rand.IntN(number)]
	case choice == 1 && number > 0:
		r.Key = n.written[n.rand.IntN(number)]
		r.Value = ""
	case choice == 2: // leaves enough garbage to make the node compact the store
		r.Key = keyPrefix + "large"
		r.Value += strings.Repeat(".", 2000)
	}
	return r
}

// send passes a write to p, and records its outcome. It returns nil if p has confirmed the write.
func (n *loneNode) send(t *testing.T, p *process, r request) error {
	t.Helper()
	n.written = append(n.written, r.Key)
	if n.allowed[r.Key] == nil {
		n.allowed[r.Key] = []string{""}
	}
	if err := p.call(t, r).err(); err != nil {
		n.allowed[r.Key] = append(n.allowed[r.Key], r.Value)
		return err
	}
	n.allowed[r.Key] = []string{r.Value}
	n.confirmed++
	return nil
}

// verify compares the entries of a process with the outcomes of the writes, except for the ignored keys.
func (n *loneNode) verify(t *testing.T, when string, entries map[string]string, ignored []string) {
	t.Helper()
	for _, key := range slices.Sorted(maps.Keys(n.allowed)) {
		got := entries[key]
		if slices.Contains(n.allowed[key], got) || slices.Contains(ignored, key) {
			continue
		}
		t.Errorf("%s, %s = %.20q, want one of %.20q", when, key, got, n.allowed[key])
		n.lost++
		n.allowed[key] = append(n.allowed[key], got) // so that the loss counts once
	}
}

// readCopy returns the entries that a fresh process would load if the node crashed now. It reads a snapshot of the store,
// because a process on the store itself would be one more overlap.
func (n *loneNode) readCopy(t *testing.T) map[string]string {
	t.Helper()
	name := fmt.Sprint(n.store, " after deploy ", n.deploys)
	execSQL(t, n.pool, "INSERT INTO grapevine_values SELECT $2, key, value FROM grapevine_values WHERE store = $1", n.store, name)
	return readStore(t, n.url, name)
}

// readStore returns the entries that a fresh process loads from a store.
func readStore(t *testing.T, url, store string) map[string]string {
	t.Helper()
	p := startProcess(t, url, store)
	defer p.kill()
	p.awaitStart(t)
	return p.read(t)
}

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
	// overlapTime is how long both processes run after the new one has started.
	overlapTime = 3 * time.Second

	// longOverlapTime is long enough for each process to delete the segments that it has replaced.
	longOverlapTime = 75 * time.Second

	// writeInterval is the pause between the writes of a process during an overlap.
	writeInterval = 10 * time.Millisecond
)

// A deploy starts a new process of a node, and then stops the old one.
type deploy struct {
	name      string
	busyStart bool // whether the old process takes writes while the new one starts
	oldWrites bool // whether the old process takes writes throughout the overlap, and not just one at its end
	newWrites bool // whether the new process takes writes during the overlap
	isLong    bool // whether the overlap lasts for longOverlapTime
	kills     bool // whether the old process is killed instead of shut down
}

// TestOverlappingDeploys replaces the process of a lone node 20 times, as a Kubernetes Deployment does. Both processes use
// one store for some seconds. Each must confirm every write, and no confirmed write or deletion may be lost.
func TestOverlappingDeploys(t *testing.T) {
	if testing.Short() {
		t.Skip("takes more than a minute")
	}
	t.Parallel()
	deploys := []deploy{
		{name: "both write", busyStart: true, oldWrites: true, newWrites: true},
		{name: "only the old one writes", busyStart: true, oldWrites: true},
		{name: "both write for long", oldWrites: true, newWrites: true, isLong: true},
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
			rand: rand.New(rand.NewPCG(1, uint64(i))), want: make(map[string]string)}
		nodes[i] = n
		wg.Go(func() {
			t.Run(n.store, func(t *testing.T) {
				current := startProcess(t, n.url, n.store)
				current.awaitStart(t)
				n.writeMany(t, current, 200)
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
	}
	t.Logf("%d deploys, %d writes confirmed (%d during overlaps), %d lost", total.deploys, total.confirmed, total.overlapping, total.lost)
}

// A tally counts what has happened to a node. Deletions count as writes.
type tally struct {
	deploys     int
	confirmed   int
	overlapping int // the confirmed writes that were made while two processes ran
	lost        int
}

// A loneNode is a node without peers, as its clients see it across its processes.
type loneNode struct {
	url, store string
	pool       *pgxpool.Pool
	rand       *rand.Rand
	tally

	// written has the key of each write, in order.
	written []string

	// want has the value of each key's last write. The empty string stands for a missing key.
	want map[string]string
}

// deploy replaces the process old, and returns the new process.
func (n *loneNode) deploy(t *testing.T, old *process, d deploy) *process {
	n.deploys++
	name := fmt.Sprintf("deploy %d (%s)", n.deploys, d.name)
	firstWrite, confirmedBefore := len(n.written), n.confirmed

	next := startProcess(t, n.url, n.store)
	for d.busyStart && next.isStarting() {
		n.write(t, old)
	}
	next.awaitStart(t)
	n.verify(t, "at the start of "+name, next.read(t), n.written[firstWrite:])

	var writers []*process
	if d.oldWrites {
		writers = append(writers, old)
	}
	if d.newWrites {
		writers = append(writers, next)
	}
	length := overlapTime
	if d.isLong {
		length = longOverlapTime
	}
	for began := time.Now(); time.Since(began) < length; time.Sleep(writeInterval) {
		n.write(t, writers...)
	}
	n.write(t, old)
	n.overlapping += n.confirmed - confirmedBefore
	if d.kills {
		old.kill()
	} else {
		check(t, old.shutdown(t))
	}
	n.verify(t, "after "+name, n.readCopy(t), nil)

	n.writeMany(t, next, 10+n.rand.IntN(60))
	time.Sleep(time.Second) // a busy process may list the store only once a second
	n.write(t, next)
	n.verify(t, "in the survivor of "+name, next.read(t), nil)
	return next
}

// writeMany makes count writes on a process.
func (n *loneNode) writeMany(t *testing.T, p *process, count int) {
	t.Helper()
	for range count {
		n.write(t, p)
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

// write sends a write to each of the processes at the same time, and waits until all are confirmed. The writes have different keys.
func (n *loneNode) write(t *testing.T, processes ...*process) {
	t.Helper()
	first := len(n.written)
	for _, p := range processes {
		r := n.randomWrite()
		for slices.Contains(n.written[first:], r.Key) {
			r = n.randomWrite()
		}
		n.written = append(n.written, r.Key)
		n.want[r.Key] = r.Value
		check(t, p.requests.Encode(r))
	}
	for _, p := range processes {
		check(t, p.await(t, patience).err())
		n.confirmed++
	}
}

// verify compares the entries of a process with the outcomes of the writes, except for the ignored keys.
func (n *loneNode) verify(t *testing.T, when string, entries map[string]string, ignored []string) {
	t.Helper()
	for _, key := range slices.Sorted(maps.Keys(n.want)) {
		got := entries[key]
		if got == n.want[key] || slices.Contains(ignored, key) {
			continue
		}
		t.Errorf("%s, %s = %.20q, want %.20q", when, key, got, n.want[key])
		n.lost++
		n.want[key] = got // so that the loss counts once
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

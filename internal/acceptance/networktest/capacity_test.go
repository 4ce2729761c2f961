package networktest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// fillUp writes entries until not even an empty one fits, and returns their keys.
func (p *pod) fillUp(prefix string, ttl time.Duration) (keys []string) {
	for n, size := 0, 1024; size > 0; n++ {
		key := fmt.Sprint(prefix, n)
		if p.Put(context.Background(), key, make([]byte, size), &gossip.WriteOptions{TTL: ttl}) == nil {
			keys = append(keys, key)
		} else {
			size /= 2
		}
	}
	return keys
}

// overfill partitions the pods in the middle, fills both sides up, and heals the partition. It returns the keys.
func (d *deployment) overfill(all []*pod, ttl time.Duration) []string {
	d.isolate(all[:len(all)/2]...)
	d.t.RunFor(15 * time.Second)
	keys := append(all[0].fillUp("row:a", ttl), all[len(all)-1].fillUp("row:b", ttl)...)
	d.t.RunFor(time.Second)
	d.isolate()
	d.t.RunFor(90 * time.Second)
	return keys
}

// register writes the ephemeral key that a pod would write to register a service.
func (p *pod) register(key string) error {
	return p.Put(context.Background(), key, []byte(p.addr()), &gossip.WriteOptions{Ephemeral: true})
}

// idleBytes returns how many bytes all pods send in two minutes.
func (d *deployment) idleBytes() uint64 {
	sent := func() (n uint64) {
		for _, p := range d.running() {
			n += p.Stats().BytesSent
		}
		return n
	}
	before := sent()
	d.t.RunFor(2 * time.Minute)
	return sent() - before
}

func wantCount(t *gossiptest.Sim, all []*pod, prefix string, want int) {
	t.Helper()
	for _, p := range all {
		if got := p.count(prefix); got != want {
			t.Errorf("%s has %d keys under %q, want %d", p.name, got, prefix, want)
		}
	}
}

var reachableLimits = map[string]gossip.Limits{"Bytes": {Bytes: 200_000}, "Infos": {Infos: 160, Tombstones: 1000}}

// The reserve accepts registrations when bulk data has filled a limit, even beyond it, and is itself bounded.
func TestReserve(t *testing.T) {
	for _, tt := range []struct {
		name       string
		limits     gossip.Limits
		isOverfull bool
		most       int // registrations that an eighth of the limit allows, with some slack for the last bulk entry
	}{
		{"Bytes", reachableLimits["Bytes"], false, 115},
		{"Infos", reachableLimits["Infos"], false, 20},
		{"WriterBytes", gossip.Limits{WriterBytes: 50_000}, false, 30},
		{"Bytes exceeded", reachableLimits["Bytes"], true, 115},
		{"Infos exceeded", reachableLimits["Infos"], true, 20},
	} {
		t.Run(tt.name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				d.with = []podOption{podLimits(tt.limits)}
				all := d.grow(3)
				if tt.isOverfull {
					d.overfill(all, 0)
				} else {
					all[0].fillUp("row:", 0)
				}
				// Making each entry permanent must not free the reserve for the next one.
				accepted := 0
				for ; accepted <= tt.most; accepted++ {
					key := fmt.Sprint("api:", accepted)
					if err := all[0].register(key); errors.Is(err, gossip.ErrLimit) {
						break
					}
					must(t, all[0].Put(t.Context(), key, []byte(all[0].addr()), nil))
				}
				if accepted < tt.most*3/4 || accepted > tt.most {
					t.Fatalf("%d registrations were accepted, want almost %d", accepted, tt.most)
				}
				t.RunFor(5 * time.Second)
				if !tt.isOverfull {
					all = append(all, d.start(waitReady))
				}
				wantCount(t, all, "api:", accepted)
			})
		})
	}
}

func TestDeployWhileEventsFillTheLimit(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.with = []podOption{podLimits(gossip.Limits{Bytes: 256 << 10}), waitReady}
		old := d.grow(3)
		for size := 4000; size > 0; {
			if old[0].Publish(t.Context(), "audit", make([]byte, size), nil) != nil {
				size /= 2
			}
		}
		for _, p := range old {
			fresh := d.start()
			must(t, fresh.register("api:"+fresh.name))
			must(t, d.shutDown(p))
		}
		t.RunFor(time.Second)
		wantCount(t, d.running(), "api:", len(old))
	})
}

func TestBulkWritesDoNotDelayRegistrations(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		const rate = 5
		p := d.start(podLimits(gossip.Limits{WriteRate: rate}))
		for p.AddInfo("row", nil, 0) == nil {
		}
		began := time.Now()
		for i := range rate {
			must(t, p.register(fmt.Sprint("api:", i)))
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("%d registrations took %v, want no wait", rate, took)
		}
		must(t, p.register("api:more"))
		if time.Since(began).Round(time.Microsecond) != time.Second/rate {
			t.Errorf("one more took %v, want %v", time.Since(began), time.Second/rate)
		}
	})
}

// After a restart of all nodes, the first one republishes the entries of all. Only its own count toward its quota.
func TestRestartKeepsTheQuota(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.with = []podOption{podLimits(gossip.Limits{WriterBytes: 20_000})}
		disks, all := []podOption{podDisk(), podDisk(), podDisk()}, make([]*pod, 3)
		start := func(i int) {
			all[i] = d.start(podName(fmt.Sprint("db-", i)), disks[i])
			t.RunFor(10 * time.Second)
		}
		for i := range all {
			start(i)
			must(t, all[i].fill(fmt.Sprint("row:", i, ":"), 10, 700))
		}
		t.RunFor(5 * time.Second)
		before := all[0].Status().WriterBytes
		check := func(when string) {
			wantCount(t, all, "row:", 30)
			if got := all[0].Status().WriterBytes; got < before-100 || got > before+100 { // the address in the descriptor changes
				t.Errorf("after %s, the first node is charged %d bytes, want about %d as before", when, got, before)
			}
		}
		for range 2 {
			eachPod(all, func(_ int, p *pod) { _ = d.close(p) })
			for i := range all {
				start(i)
			}
			check("a restart of all nodes")
		}
		must(t, d.shutDown(all[0]))
		disks[0] = podDisk()
		start(0)
		check("a restart without its disk")
	})
}

// A member that joins a cluster that holds more than its limit reports that, and stops no writer at any moment.
func TestSmallMemberJoinsALargeCluster(t *testing.T) {
	const rows, size = 200, 4000
	for name, limit := range map[string]int64{"half the data": rows * size / 2, "almost all the data": rows * size} {
		t.Run(name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				all := d.grow(3)
				must(t, all[0].fill("row:", rows, size))
				t.RunFor(5 * time.Second)
				results, n := new(census), 0
				stop := every(50*time.Millisecond, func() {
					n++
					results.add(fmt.Sprint(all[1].Put(t.Context(), fmt.Sprint("tick:", n), nil, nil)))
				})
				d.rate = 200_000
				small := d.start(podLimits(gossip.Limits{Bytes: limit}), unawaited)
				t.RunFor(10 * time.Second)
				stop()
				if results.others("<nil>") > 0 {
					t.Errorf("writes while the small member joined: %v", results)
				}

				d.rate = 0
				late := d.start(waitReady)
				must(t, late.fill("row:late:", rows/2, size))
				t.RunFor(5 * time.Second)
				if !small.Status().Incomplete {
					t.Error("the small member does not report that it is incomplete")
				}

				// Once the entries fit, the small member has them all, and its limit applies.
				for key := range late.Infos("row:") {
					must(t, late.Delete(t.Context(), key, nil))
				}
				t.RunFor(time.Minute)
				wantCount(t, d.running(), "tick:", n)
				err := late.Put(t.Context(), "large", make([]byte, limit), nil)
				if refused, ok := errors.AsType[*gossip.LimitError](err); !ok || refused.NodeID != small.GetNodeID() {
					t.Errorf("a write above the small member's limit returns %v, want a LimitError that names it", err)
				}
			})
		})
	}
}

// Both sides of a partition fill up. The cluster must be quiet afterward, also when its nodes have restarted. Once
// deletions make room, every node must have every remaining entry.
func TestOverfullCluster(t *testing.T) {
	sizes := []int{3, 12}
	if os.Getenv("GRAPEVINE_FULL") != "" {
		sizes = []int{2, 3, 4, 6, 8, 12, 16, 24}
	}
	for setting, limits := range reachableLimits {
		for _, nodes := range sizes {
			for _, restarts := range []int{0, 1, nodes} {
				t.Run(fmt.Sprintf("%s, %d nodes, %d restarts", setting, nodes, restarts), func(t *testing.T) {
					deploy(t, func(t *gossiptest.Sim, d *deployment) { testOverfullCluster(t, d, limits, nodes, restarts) })
				})
			}
		}
	}
}

func testOverfullCluster(t *gossiptest.Sim, d *deployment, limits gossip.Limits, nodes, restarts int) {
	d.with = []podOption{podLimits(limits)}
	disks, all := make([]podOption, nodes), make([]*pod, nodes)
	for i := range all {
		disks[i] = podDisk()
		all[i] = d.start(podName(fmt.Sprint("db-", i)), disks[i])
	}
	t.RunFor(30 * time.Second)
	usual := d.idleBytes()
	// The entries expire within a day, so the digests do not cover their contents.
	keys := d.overfill(all, time.Hour)
	for i := range restarts {
		_ = d.close(all[i]) // no peer may be able to confirm its writes
		all[i] = d.start(podName(fmt.Sprint("db-", i)), disks[i], unawaited)
		t.RunFor(10 * time.Second)
	}
	t.RunFor(2 * time.Minute)
	if got := d.idleBytes(); got > 4*usual {
		t.Errorf("two idle minutes cost %d bytes, and %d before the cluster was full", got, usual)
	}
	if got := d.rowsAnywhere(); got != len(keys) {
		t.Fatalf("%d of %d entries exist", got, len(keys))
	}
	for i, key := range keys {
		if i%3 != 0 {
			must(t, all[nodes/2].Delete(t.Context(), key, nil))
		}
	}
	t.RunFor(3 * time.Minute)
	wantCount(t, all, "row:", (len(keys)+2)/3)
	for _, p := range all {
		if s := p.Status(); s.Incomplete || s.Lag.Writes != 0 {
			t.Errorf("%s has Incomplete %v and Lag %+v", p.name, s.Incomplete, s.Lag)
		}
	}
	if got := d.idleBytes(); got > 3*usual {
		t.Errorf("at the end, two idle minutes cost %d bytes, and %d before the cluster was full", got, usual)
	}
}

// A bulk writer waits for its peers to confirm its writes, which a full peer never does.
func TestFullMemberDoesNotSlowWriters(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		all := d.grow(2, podLimits(gossip.Limits{Bytes: 2 << 20}))
		must(t, all[0].fill("row:", 50, 4000))
		d.start(podLimits(gossip.Limits{Bytes: 100_000}), unawaited)
		t.RunFor(10 * time.Second)
		began := time.Now()
		must(t, all[0].fill("row:more:", 400, 4000))
		if time.Since(began) > time.Second {
			t.Errorf("the writes took %v of virtual time, want less than a second", time.Since(began))
		}
	})
}

// A program can create any number of counters, which must leave some of the reserve to registrations.
func TestCountersDoNotUseUpTheReserve(t *testing.T) {
	for name, limits := range reachableLimits {
		t.Run(name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				p := d.start(podLimits(limits))
				p.fillUp("row:", 0)
				for i := range 200 {
					c, err := counter.New(p.Gossip, fmt.Sprint("hits:", i))
					must(t, err)
					c.Add(1)
				}
				t.RunFor(time.Second)
				t.RunFor(0) // the refused shares are retried at this instant, and a write can be read while it is queued
				if n := p.count("hits:"); n == 0 || n == 200 {
					t.Errorf("%d of 200 counters were published, want only some", n)
				}
				must(t, p.register("api"))
			})
		})
	}
}

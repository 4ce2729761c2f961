package measure

import (
	"fmt"
	"slices"
	"strconv"
	"time"
)

// kill measures delivery across a failure. It crashes or silences nodes while the first half of the updates is in
// flight, and writes the second half immediately afterward.
func (t *trial) kill() {
	t.rec.reset()
	t.measureUpdates(measured, updateKey, "kill")
	for range (t.Updates + 1) / 2 {
		t.writeNext()
	}
	t.s.RunFor(t.span(1.5))
	var dead []int
	for _, i := range t.rand.Perm(t.Nodes) {
		if len(dead) < t.Kill && !slices.Contains(t.origins, i) {
			t.killNode(i)
			dead = append(dead, i)
		}
	}
	t.res.Disconnected += t.graph().disconnected()
	for range t.Updates / 2 {
		t.writeNext()
	}
	t.rec.group = unmeasured
	if t.Restart {
		t.s.RunFor(2 * time.Second)
		for _, i := range dead {
			t.s.Restart(i)
		}
	}
	t.s.RunFor(10 * time.Second)
	t.collectAfterCrash(20 * time.Second)
}

// churnWarmUp is how long nodes crash and restart before updates are measured.
const churnWarmUp = 3 * time.Second

// churn measures updates while nodes crash and restart. Only nodes that have never crashed write.
func (t *trial) churn() {
	t.rec.reset()
	t.measureUpdates(measured, updateKey, "churn")
	t.s.Churn(t.Churn, 2*time.Second, t.Virtual)
	t.s.RunFor(churnWarmUp)
	for end := t.s.Now() + t.Virtual - churnWarmUp; t.s.Now() < end && t.err() == nil; {
		t.writeNext()
		t.s.RunFor(t.span(25))
	}
	t.rec.group = unmeasured
	t.s.RunFor(5 * time.Second)
	t.collectAfterCrash(25 * time.Second)
}

// collectAfterCrash waits for the updates to arrive, for at most the duration limit. It adds their delivery times
// to the tally and records the longest in Result.StallMax.
func (t *trial) collectAfterCrash(limit time.Duration) {
	t.awaitDelivery(limit)
	from := len(t.last)
	t.collect()
	for _, d := range t.last[from:] {
		t.res.StallMax = max(t.res.StallMax, float64(d))
	}
}

// partition splits the cluster in half, writes on both sides, and measures how the halves exchange those updates
// after the partition heals. One minute later it measures normal operation again.
func (t *trial) partition() {
	t.rec.reset()
	perm := t.rand.Perm(t.Nodes)
	left := perm[:t.Nodes/2]
	side := make([]bool, t.s.Len())
	for _, i := range left {
		side[i] = true
	}
	t.measureUpdates(split, splitKey, "partition")
	t.s.Partition(left)
	const writes = 5 // per writing node
	pause := t.Partition * 3 / 4 / time.Duration(writes*len(t.origins))
	heal := t.s.Now() + t.Partition
	for i := range writes * len(t.origins) {
		node := t.origins[i%len(t.origins)]
		t.write(node, splitKey+strconv.Itoa(i))
		t.s.RunFor(pause)
	}
	t.s.RunFor(heal - t.s.Now())
	t.rec.group = unmeasured
	missing := t.rec.missing()
	t.beginPhase("heal")
	t.rec.healing = true
	t.s.Heal()
	t.s.RunFor(time.Second)
	t.awaitDelivery(29 * time.Second)
	for _, u := range t.rec.updates {
		for node, at := range u.got {
			if at >= heal && side[node] != side[u.node] {
				t.heal = append(t.heal, float32(latencies(at-heal, t.Latency)))
			}
		}
	}
	t.res.Undelivered += t.rec.missing()
	t.healCopies.add(float64(t.rec.healCopies), float64(missing))
	t.beginPhase("settle again")
	t.s.RunFor(heal + time.Minute - t.s.Now())
	t.writeRounds(warmUpWrites)
	t.measureUndisturbed()
}

// clocks measures how a skewed clock on one node affects expiry and conflict resolution.
func (t *trial) clocks() {
	wrong := t.origins[0]
	right := (wrong + 1) % t.Nodes
	t.startLosses()
	t.beginPhase("clocks")
	const life = 20 * time.Second
	leases := []string{"lease/wrong", "lease/right"}
	begin := t.s.Now()
	for i, node := range []int{wrong, right} {
		t.fail(t.s.Add(node, leases[i], []byte("mine"), life))
	}
	writes := []struct {
		key           string
		first, second int
		deleted       bool
	}{
		{"pin/1", wrong, right, false},
		{"pin/2", right, wrong, false},
		{"pin/3", wrong, right, true},
		{"pin/4", right, wrong, true},
	}
	for _, w := range writes {
		t.fail(t.s.Add(w.first, w.key, []byte("first"), 0))
	}
	t.s.RunFor(time.Second)
	for _, w := range writes {
		if w.deleted {
			t.fail(t.s.Delete(w.second, w.key))
		} else {
			t.fail(t.s.Add(w.second, w.key, []byte("second"), 0))
		}
	}
	t.s.RunFor(2 * time.Second)
	for _, w := range writes {
		newest, _ := t.s.Update(w.key)
		want := "second"
		if newest.Node == w.first { // the delete was a no-op because the entry had not arrived yet
			want = "first"
		}
		for node := range t.Nodes {
			got, ok := t.s.Get(node, w.key)
			if ok == newest.Deleted || ok && string(got) != want {
				t.res.Pinned++
			}
		}
	}
	t.writeWhileIsolated(wrong, right)
	held := func() (n int) {
		for _, key := range leases {
			for node := range t.Nodes {
				if _, ok := t.s.Get(node, key); ok {
					n++
				}
			}
		}
		return n
	}
	t.s.RunFor(begin + life - 100*time.Millisecond - t.s.Now())
	t.res.ExpiredEarly += len(leases)*t.Nodes - held()
	t.s.RunFor(1100 * time.Millisecond)
	t.res.Immortal += held()
	t.res.ClockRemarks += t.rec.clockWarnings
}

// writeWhileIsolated isolates the node with the wrong clock, and then has it and a node with the right clock write
// the same keys one second apart. Neither node sees the other's write before making its own, so the wall clocks
// alone decide which write wins.
func (t *trial) writeWhileIsolated(wrong, right int) {
	t.s.Partition([]int{wrong})
	writers := [][2]int{{wrong, right}, {right, wrong}}
	for i, value := range []string{"first", "second"} {
		for key, w := range writers {
			t.fail(t.s.Add(w[i], fmt.Sprint("apart/", key), []byte(value), 0))
		}
		t.s.RunFor(time.Second)
	}
	t.s.Heal()
	t.s.RunFor(5 * time.Second)
	for key := range writers {
		for node := range t.Nodes {
			if got, _ := t.s.Get(node, fmt.Sprint("apart/", key)); string(got) != "second" {
				t.res.Pinned++
			}
		}
	}
}

func (t *trial) load() {
	t.beginPhase("warm up")
	every := time.Duration(float64(time.Second) / t.Rate)
	ends := t.s.Now() + warmUpWrites*every + t.Virtual
	for i := range t.Nodes {
		var write func()
		write = func() {
			t.write(i, updateKey+strconv.Itoa(i))
			if t.err() == nil && t.s.Now()+every < ends {
				t.s.After(every, write)
			}
		}
		t.s.After(time.Duration(t.rand.Int64N(int64(every))), write)
	}
	t.s.RunFor(warmUpWrites * every)
	t.startLosses()
	t.rec.reset()
	t.measureUpdates(measured, updateKey, "load")
	before, from := t.s.Stats(), len(t.s.Updates())
	t.s.RunFor(ends - t.s.Now())
	t.rec.group = unmeasured
	t.addTraffic(before, len(t.s.Updates())-from)
	t.beginPhase("arrive")
	t.s.RunFor(2 * time.Second)
	t.awaitDelivery(30 * time.Second)
	t.collect()
}

func (t *trial) join() {
	t.startLosses()
	for i := range t.Join {
		node := t.Nodes + i
		if t.Restart {
			node = t.origins[0]
			t.origins = append(t.origins[1:], node)
			t.beginPhase("crash")
			t.s.Crash(node)
			t.s.RunFor(t.span(20))
		}
		t.joinOne(node, joining)
		t.collectJoined()
	}
}

// collectJoined waits for the updates of a newly joined node to arrive and adds them to the tally.
func (t *trial) collectJoined() {
	t.awaitDelivery(20 * time.Second)
	t.collect()
	t.rec.reset()
}

// joinOne starts a node and measures how long it takes to catch up with the cluster.
func (t *trial) joinOne(node int, g group) {
	other := 0
	for !t.s.Running(other) || other == node {
		other++
	}
	keys := t.s.Keys(other)
	state := 0
	for _, k := range keys {
		v, _ := t.s.Get(other, k)
		state += len(k) + len(v) + infoCost
	}
	begin := t.s.Now()
	clear(t.rec.received)
	t.measureUpdates(g, descriptorKey, "join")
	t.s.Restart(node)
	t.rec.group = unmeasured
	all := func() bool {
		if t.s.Count(node) < len(keys) {
			return false
		}
		for _, k := range keys {
			if _, ok := t.s.Get(node, k); !ok {
				return false
			}
		}
		return true
	}
	if err := t.s.RunUntil(all, 30*time.Second); err != nil {
		t.fail(fmt.Errorf("measure: waiting for n%d to catch up: %w", node, err))
		return
	}
	t.res.JoinStateTime = max(t.res.JoinStateTime, latencies(t.s.Now()-begin, t.Latency))
	t.s.RunFor(begin + time.Second - t.s.Now())
	t.res.JoinExtraBytes = max(t.res.JoinExtraBytes, float64(t.rec.received[node]-state))
	t.s.RunFor(4 * time.Second)
}

// sponsor adds nodes one at a time and measures the first entry that each writes. If Options.Sponsor is "dead", the
// node through which the new node joined stops responding, and the new node writes an entry half a second later.
func (t *trial) sponsor() {
	t.startLosses()
	for i := range t.Updates {
		node := t.Nodes + i
		if t.Sponsor == "known" {
			t.joinOne(node, first)
			t.collectJoined()
			continue
		}
		t.beginPhase("join")
		t.s.Start(node)
		linked := func() bool { return t.rec.firstLink[node] >= 0 }
		if err := t.s.RunUntil(linked, 10*time.Second); err != nil {
			t.fail(fmt.Errorf("measure: waiting for n%d to join: %w", node, err))
			return
		}
		dead := t.rec.firstLink[node]
		t.s.Silence(dead)
		t.s.RunFor(minUptime)
		t.measureUpdates(first, firstKey, "first info")
		t.write(node, firstKey+strconv.Itoa(node))
		t.rec.group = unmeasured
		t.s.RunFor(10 * time.Second)
		t.collectJoined()
		t.s.Restart(dead)
		t.s.RunFor(5 * time.Second)
	}
}

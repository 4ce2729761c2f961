package measure

import (
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// payload is the combined size of an update's key and value, in bytes.
const payload = 100

func (t *trial) write(node int, key string) {
	t.fail(t.s.Add(node, key, make([]byte, max(payload-len(key), 0)), 0))
}

// writeNext makes the next writing node, in round-robin order, write an update. It skips nodes that have ever
// crashed, because a restarted node has to build its broadcast tree again.
func (t *trial) writeNext() {
	for range t.origins {
		node := t.origins[t.turns%len(t.origins)]
		t.turns++
		if len(t.rec.downs[node]) == 0 {
			t.write(node, updateKey+strconv.Itoa(node))
			return
		}
	}
}

// writeRounds makes each writing node write n updates. The nodes normally take turns. With Options.Placed, which is
// meant for large clusters, they write concurrently.
func (t *trial) writeRounds(n int) {
	for range n {
		for _, node := range t.origins {
			t.write(node, updateKey+strconv.Itoa(node))
			if !t.Placed {
				t.s.RunFor(t.span(updateGap))
			}
		}
		if t.Placed {
			t.s.RunFor(t.span(updateGap))
		}
	}
}

const (
	updateGap    = 30 // time between two updates, as a multiple of the latency
	warmUpWrites = 8  // number of updates that each writing node writes before measuring starts
)

// warmUp lets the broadcast trees form and then enables frame loss.
func (t *trial) warmUp() {
	t.beginPhase("warm up")
	t.writeRounds(warmUpWrites)
	if t.Loss > 0 {
		t.startLosses()
		t.writeRounds(1)
	}
}

func (t *trial) startLosses() {
	if t.Datagram {
		t.s.SetLoss(0, t.Loss)
	} else {
		t.s.SetLoss(t.Loss, 0)
	}
}

// measureUpdates begins the named phase and starts measuring writes whose keys have the given prefix.
func (t *trial) measureUpdates(g group, prefix, name string) {
	t.beginPhase(name)
	t.rec.group, t.rec.prefix = g, prefix
}

// awaitDelivery runs the simulation until every node has every measured update, or until limit has passed.
func (t *trial) awaitDelivery(limit time.Duration) {
	for end := t.s.Now() + limit; t.s.Err() == nil && t.s.Now() < end && t.rec.missing() > 0; {
		t.s.RunFor(100 * time.Millisecond)
	}
}

// measureUndisturbed measures updates without faults.
func (t *trial) measureUndisturbed() {
	t.rec.reset()
	t.measureUpdates(measured, updateKey, "measure")
	before, from := t.s.Stats(), len(t.s.Updates())
	for range t.Updates {
		t.writeNext()
		t.s.RunFor(t.span(updateGap))
	}
	t.rec.group = unmeasured
	t.addTraffic(before, len(t.s.Updates())-from)
	t.beginPhase("arrive")
	t.awaitDelivery(30 * time.Second)
	t.collect()
}

func (t *trial) addTraffic(before sim.Stats, writes int) {
	after := t.s.Stats()
	t.control.add(float64(after.Control-after.Quiet-(before.Control-before.Quiet)), float64(writes*t.Nodes))
	bytes := after.Bytes - before.Bytes + frameCost*(after.Frames-before.Frames)
	t.floor.add(float64(bytes), float64(len(t.rec.updates)*(t.Nodes-1)*(payload+infoCost)))
	most, sum, nodes := 0, 0, 0
	for i, n := range t.rec.sent {
		if t.s.Running(i) {
			most, sum, nodes = max(most, n), sum+n, nodes+1
		}
	}
	t.res.HotRatio = max(t.res.HotRatio, ratio{float64(most), 1}.value()*ratio{float64(nodes), float64(sum)}.value())
}

func (t *trial) collect() {
	t.res.Undelivered += t.rec.missing()
	for _, u := range t.rec.updates {
		switch u.group {
		case measured:
			t.addDelivery(u)
		case first:
			t.tally.first.add(t.rec.copies(u))
		case joining:
			t.tally.join.add(t.rec.copies(u))
		}
	}
}

func (t *trial) addDelivery(u *update) {
	last := 0.0
	for node, at := range u.got {
		if at != 0 && t.rec.isExpected(u, node) {
			d := latencies(at-u.at, t.Latency)
			t.delivery = append(t.delivery, float32(d))
			last = max(last, d)
		}
	}
	t.last = append(t.last, float32(last))
	t.copies.add(t.rec.copies(u))
	t.wan.add(float64(u.wan), float64(t.Nodes))
	t.res.HopsMax = max(t.res.HopsMax, u.hops)
}

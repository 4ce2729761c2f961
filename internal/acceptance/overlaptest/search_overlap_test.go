package overlaptest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// This file has the steps that all kinds of overlap share: the history before the overlap, and the writers during it.

// An overlap is one random history of the search.
type overlap struct {
	*world
	kind     kind
	r        *rand.Rand // belongs to the goroutine of the test
	settings settings   // of the next process, and of the fresh nodes that read the store
	maxSkew  time.Duration
	survivor *process

	victims chan string // older keys that any process may delete, each at most once

	writing     context.Context // is done when the writers must stop
	stopWriters context.CancelFunc
	writers     sync.WaitGroup

	tallyMu sync.Mutex // guards tally.longestOutage while the writers run
	tally   tally
}

// victimCount is the number of older keys that may be deleted.
const victimCount = 30

func newOverlap(w *world, k kind) *overlap {
	o := &overlap{world: w, kind: k, r: w.Rand(), victims: make(chan string, victimCount), tally: tally{overlaps: 1}}
	o.writing, o.stopWriters = context.WithCancel(w.Context())
	w.AllowNoEffect() // a random pause may strike a process that has stopped
	w.db.Latency = pick(o.r, time.Millisecond, time.Millisecond, 5*time.Millisecond, 40*time.Millisecond)
	w.connect(k.topology)

	o.settings = pod()
	o.settings.tombstoneTTL = 4 * time.Hour // a checkpoint every five minutes
	switch o.r.IntN(4) {
	case 0:
		o.settings.name = ""
	case 1:
		o.settings.keepsID = true
	}
	w.tracef("the overlap is of the kind %s, with a latency of %v and the settings %+v", k.name, w.db.Latency, o.settings)
	return o
}

// violate records that a promise was broken, unless err is nil.
func (o *overlap) violate(err error) {
	if err != nil {
		o.Helper()
		o.Errorf("%s: %v", o.kind.name, err)
	}
}

// launchNext starts a process in the background, at a new address.
func (o *overlap) launchNext(s settings) *process {
	if o.maxSkew > 0 && oneIn(o.r, 2) {
		s.skew = pick(o.r, o.maxSkew, -o.maxSkew, o.maxSkew/15, -o.maxSkew/15)
	}
	return o.launch(fmt.Sprint("ip", len(o.processes)), s)
}

// startNext is like launchNext, but waits for the start, which must succeed.
func (o *overlap) startNext(s settings) *process {
	o.Helper()
	p := o.launchNext(s)
	<-p.started
	o.must(p.startErr)
	return p
}

// startFirst returns the process that the overlap replaces, with a history behind it.
func (o *overlap) startFirst() *process {
	s := o.settings.of(o.kind.predecessor)
	first := o.startNext(s)
	o.writeHistory(first)
	if oneIn(o.r, 3) { // the history may also be that of an earlier process
		o.must(first.shutdown())
		first = o.startNext(s)
	}
	if o.kind.isNearlyFull {
		o.setFullness(90)
	}
	o.RunFor(10 * time.Second)
	return first
}

// writeHistory stores and deletes entries, and stops at a random point between two compactions.
func (o *overlap) writeHistory(p *process) {
	size := 100
	switch {
	case o.kind.isNearlyFull:
		size = 50_000 // the remaining tenth of the store must have room for the writes of the overlap
	case oneIn(o.r, 10):
		size = 40_000 // the entries do not fit into one value of the store
	}
	p.load("before", 30, size)
	p.load("victim", victimCount, size)
	for i := range victimCount {
		o.victims <- fmt.Sprint("victim", i)
	}
	for range 5 {
		o.must(p.erase(<-o.victims))
	}
	churns := oneIn(o.r, 2)
	for range o.r.IntN(140) {
		if churns && oneIn(o.r, 2) {
			p.churn(100, true)
		} else {
			o.must(p.storeNew(patience))
		}
	}
}

// churnSize returns the size of the values with which a process churns: usually a small one, and otherwise large.
func (o *overlap) churnSize(large int) int {
	if o.kind.isNearlyFull {
		return 10
	}
	return pick(o.r, 100, 100, large)
}

// startWriter calls step in the background, after each of a series of random pauses of at most interval. It does so while the
// process runs, until o.stopWriters is called.
func (o *overlap) startWriter(p *process, interval time.Duration, step func(*rand.Rand)) {
	r := fork(o.r)
	o.writers.Go(func() {
		<-p.started
		for sleep(o.writing, upTo(r, interval)) {
			p.awaitResume()
			if !p.isRunning() || o.writing.Err() != nil {
				return
			}
			own := fork(r)
			o.Do(p.label+" writes", func() { step(own) })
		}
	})
}

// writeSteadily makes a process write at a random rate, or not at all.
func (o *overlap) writeSteadily(p *process) {
	if interval := pick(o.r, 0, 20*time.Second, 2*time.Second, 300*time.Millisecond); interval > 0 {
		o.writeEvery(p, interval)
	}
}

// writeEvery makes a process write after pauses of at most interval, like a server whose clients do not wait for each other.
// The ledger records which of the writes are confirmed.
func (o *overlap) writeEvery(p *process, interval time.Duration) {
	size := o.churnSize(3000)
	o.startWriter(p, interval, func(r *rand.Rand) {
		switch choice := r.IntN(20); {
		case choice < 8:
			o.writers.Go(func() { _ = p.storeNew(patience) })
		case choice < 9:
			o.writers.Go(func() { o.eraseVictim(p) })
		case choice < 12:
			_ = p.send(change{key: p.newKey(), value: "unconfirmed"}, false, patience)
		default:
			p.churn(size, false)
		}
	})
}

// writeInBursts makes a process store a few entries in a row, with long pauses between the bursts.
func (o *overlap) writeInBursts(p *process) {
	size := o.churnSize(20_000)
	o.startWriter(p, pick(o.r, 2*time.Second, 20*time.Second, 80*time.Second), func(r *rand.Rand) {
		for range 1 + r.IntN(6) {
			p.churn(size, false)
			_ = p.storeNew(2 * time.Second)
		}
		if oneIn(r, 5) {
			o.eraseVictim(p)
		}
	})
}

// eraseVictim deletes an older key, if one is left and the process shows it.
func (o *overlap) eraseVictim(p *process) {
	select {
	case key := <-o.victims:
		if p.node.has(key) {
			_ = p.erase(key)
		}
	default:
	}
}

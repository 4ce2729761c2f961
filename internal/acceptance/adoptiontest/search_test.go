package adoptiontest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// TestSearch runs a deployment through random events, while clients write and calls of the database are slow, fail, hang or take effect
// late. Names return, some pods persist few keys or have low limits, and clocks may be wrong. No probe and no start from zero may be
// missing a confirmed write, and each run must end with ready pods and without orphans.
func TestSearch(t *testing.T) {
	seeds := 6
	if testing.Short() {
		seeds = 1
	}
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) { newSearch(s).run() })
}

const (
	searchEvents  = 10
	searchClients = 2
	roundTrips    = 20 * time.Millisecond

	// shortLag is what a failover may lose at any instant. One that loses more must take minOutage, and no call may outlast it.
	shortLag  = 10 * time.Second
	minOutage = 6 * time.Second
)

// A search is one run of TestSearch.
type search struct {
	*deployment
	oracle

	faultRate     int  // the percentage of calls that are slow, fail, or take effect late
	isSkewed      bool // whether clocks are wrong, so that only versions order the writes, and no TTL is used
	hasRestricted bool // whether some pods persist few keys, or have low limits
	hasFallingIDs bool // whether each new pod becomes the keeper

	names         []string
	ids           map[string]gossip.NodeID
	restricted    map[*pod]bool
	isPartitioned bool
	isDown        bool          // whether the database is failing over
	lastEffect    time.Duration // when the last delayed call will reach the database
	crashAtDelete int           // counts down the Deletes of orphans until one crashes its pod
	probedAt      time.Duration
	idleUntil     time.Duration // the clients write nothing before that time
	clients       int           // the number of those that are running
	isCalm        bool          // whether the faults and the writes have ended
}

func newSearch(s *gossiptest.Sim) *search {
	x := &search{deployment: newDeployment(s), ids: make(map[string]gossip.NodeID), restricted: make(map[*pod]bool)}
	x.oracle = newOracle(s)
	x.db.Latency = pick(x, time.Millisecond, 30*time.Millisecond)
	x.faultRate = pick(x, 0, 2, 10)
	x.isSkewed, x.hasRestricted, x.hasFallingIDs = x.chance(5), x.chance(2), x.chance(3)
	x.rule = x.judge
	return x
}

func pick[T any](x *search, values ...T) T { return values[x.Rand().IntN(len(values))] }

// chance returns true once in n calls.
func (x *search) chance(n int) bool { return x.Rand().IntN(n) == 0 }

func (x *search) upTo(d time.Duration) time.Duration {
	return 1 + time.Duration(x.Rand().Int64N(int64(d)))
}

func (x *search) run() {
	for range 2 + x.Rand().IntN(2) {
		x.startPod()
	}
	for client := range searchClients {
		x.clients++
		x.At(x.Now(), func() { x.runClient(client) })
	}
	for range searchEvents {
		x.RunFor(x.upTo(pick(x, 15*time.Second, 90*time.Second)))
		if len(x.running) == 0 {
			x.startPod()
		}
		x.probeNow("between two events")
		x.event()
	}
	x.finish()
}

// judge decides what happens to a call of the database.
func (x *search) judge(p *pod, c call) (v verdict) {
	if x.isDown || x.isCalm {
		return failIf(x.isDown)
	}
	switch n := x.Rand().IntN(100); {
	case x.chance(2000), p.isTakeover(c) && x.chance(200):
		v.Stall = 20*time.Second + x.upTo(40*time.Second)
	case n >= x.faultRate:
	case x.chance(3):
		v.Stall = x.upTo(3 * time.Second)
	case x.chance(2):
		v.Late = x.upTo(time.Minute)
	default:
		v.Err = errDown
	}
	x.lastEffect = max(x.lastEffect, x.Now()+v.Stall+v.Late+x.db.Latency)
	if !p.isTakeover(c) {
		return v
	}
	if x.crashAtDelete--; x.crashAtDelete == 0 {
		x.Log("crash of", p.host, "at a Delete")
		x.crash(p)
	}
	if strings.Contains(c.Key, ".log.") && x.chance(10) && x.Now() > x.probedAt+5*time.Second {
		v.Done = func(error) { x.probeNow("during the Deletes") }
	}
	return v
}

// probeNow probes the database in the background.
func (x *search) probeNow(when string) {
	rows, at := x.db.Dump(), x.Now()
	x.probedAt = at
	x.At(at, func() { x.probe(rows, func(p *pod) { x.check(p, at, "at a probe "+when) }) })
}

func (x *search) check(p *pod, asOf time.Duration, when string) {
	if err := x.verify(p, asOf); err != nil {
		x.Fatalf("%s: %v", when, err)
	}
}

// chooseName returns a new name, or that of a recent pod which is not running.
func (x *search) chooseName() string {
	if len(x.names) > 0 && x.chance(2) {
		name := x.names[max(len(x.names)-1-x.Rand().IntN(6), 0)]
		if !slices.ContainsFunc(x.running, func(p *pod) bool { return p.cfg.Name == name }) {
			return name
		}
	}
	return x.newName()
}

func (x *search) newName() string {
	name := fmt.Sprint("pod-", len(x.names), "-", x.Rand().Uint32())
	x.names, x.ids[name] = append(x.names, name), gossip.MakeNodeID(name)
	if x.hasFallingIDs {
		x.ids[name] = gossip.NodeID(900 - len(x.names))
	}
	return name
}

func (x *search) startPod() {
	x.startNamed(x.chooseName(), x.hasRestricted && !x.isCalm && x.chance(3))
}

// startNamed starts a pod again and again until it is ready, as a supervisor does. It checks a pod that starts from zero.
func (x *search) startNamed(name string, isRestricted bool) {
	options := []option{named(name), withID(x.ids[name])}
	if x.hasRestricted || x.isPartitioned {
		options = append(options, bootstrap)
	}
	if isRestricted {
		options = append(options, pick(x,
			func(p *pod) { p.cfg.Persist = []string{"k:0:", "flush:"} },
			tuned(func(c *gossip.Config) { c.Limits.Value = 1000 }),
			tuned(func(c *gossip.Config) { c.Limits.Infos = 60 })))
	}
	for range 30 {
		if x.isSkewed {
			x.skewNext(pick(x, 0, day, -day))
		}
		isFromZero, at := len(x.running) == 0, x.Now()
		p, err := x.tryStart(options...)
		x.Log("start of", name, "on", p.host, "restricted:", isRestricted, "error:", err)
		if err == nil {
			if x.restricted[p] = isRestricted; isFromZero {
				if len(x.running) > 1 && x.verify(p, at) != nil {
					x.RunFor(roundTrips) // the pod has caught up from one that started with it (rule D4)
				}
				x.check(p, at, "at a start from zero")
			}
			return
		}
		if errors.Is(err, gossip.ErrNotReady) || errors.Is(err, gossip.ErrOtherStore) {
			x.Fatal(err)
		}
		x.RunFor(time.Second)
	}
	x.Fatal("no pod starts")
}

func (x *search) event() {
	pods := slices.Clone(x.running)
	if len(pods) == 0 {
		return
	}
	one := pick(x, pods...)
	switch x.Rand().IntN(15) {
	case 0:
		x.Log("rolling update")
		for _, p := range pods {
			x.startPod()
			x.stop(p)
		}
	case 1:
		x.Log("scale to zero")
		x.stop(pods...)
		x.returnFromZero()
	case 2:
		x.Log("crash of all pods")
		x.crashAll()
		x.returnFromZero()
	case 3:
		x.Log("crash of", one.host)
		x.crash(one)
		x.startPod()
	case 4, 5:
		side := []int{one.index}
		if other := pick(x, pods...); other != one && x.chance(2) {
			side = append(side, other.index)
		}
		x.Log("partition of", side)
		x.hosts.Partition(side...)
		x.isPartitioned = true
		x.idle(2)
	case 6:
		x.Log(one.host, "loses the database")
		one.isCut = true
	case 7:
		x.crashAtDelete = 1 + x.Rand().IntN(30)
	case 8:
		if len(pods) < 4 {
			x.startPod()
		} else {
			x.stop(one)
		}
	case 9:
		x.heal()
	case 10:
		pause := fault.Fault{Kind: fault.Pause, At: x.Now(), For: x.upTo(settle), Nodes: []int{one.index}}
		x.Faults(pause)
		x.pauses = append(x.pauses, period{pause.At, pause.End()})
		x.RunFor(pause.For + time.Millisecond)
	case 11:
		x.failOver(x.upTo(shortLag))
	default:
		x.longFailover(one)
	}
}

// idle lets the clients rest for a takeover, once in n calls. Only the store of an idle pod is taken over while its owner runs.
func (x *search) idle(n int) {
	if x.chance(n) {
		x.idleUntil = x.Now() + 70*time.Second + x.upTo(time.Minute)
		x.RunFor(x.idleUntil - x.Now())
	}
}

func (x *search) heal() {
	x.Log("heal")
	x.hosts.Heal()
	x.isPartitioned = false
	for _, p := range x.running {
		p.isCut = false
	}
}

// returnFromZero starts pods after a while, one at a time or together.
func (x *search) returnFromZero() {
	x.idleUntil = x.Now() + pick(x, 0, 5*time.Minute, 40*day)
	x.RunFor(x.idleUntil - x.Now())
	n := 1 + x.Rand().IntN(3)
	if x.chance(2) {
		for range n {
			x.startPod()
		}
		return
	}
	left := n
	for range n {
		x.At(x.Now(), func() {
			x.startNamed(x.newName(), false)
			left--
		})
	}
	x.until(time.Hour, "the pods have started", func() bool { return left == 0 })
}

func (x *search) failOver(lag time.Duration) {
	x.Log("failover with a lag of", lag)
	x.db.FailOver(lag)
	x.noteFailover(lag)
	x.probeNow("after a failover")
	if x.chance(3) {
		x.RunFor(x.upTo(pick(x, time.Second, 20*time.Second)))
		x.crashAll()
	}
}

// longFailover loses up to five minutes. It often aims at a takeover: it first replaces a pod, or all of them, and the clients may rest
// afterward, because any write would make the adopter notice the loss.
func (x *search) longFailover(one *pod) {
	if !x.chance(3) {
		if x.crash(one); x.chance(2) {
			x.crashAll()
		}
		x.startPod()
		x.RunFor(x.upTo(pick(x, 12*time.Second, 90*time.Second)))
	}
	x.isDown = true
	x.RunFor(max(minOutage, x.lastEffect-x.Now()+time.Second))
	x.isDown = false
	x.failOver(x.upTo(x.db.MaxLag))
	x.idle(3)
}

func (x *search) runClient(client int) {
	defer func() { x.clients-- }()
	for !x.isCalm {
		x.RunFor(max(x.idleUntil-x.Now(), 0) + x.upTo(6*time.Second))
		if len(x.running) > 0 && x.Now() >= x.idleUntil && !x.isCalm {
			x.request(client, pick(x, x.running...))
		}
	}
}

// request makes one write of a client. Half of the writes go to keys that are rarely written again, so that a loss is not hidden.
func (x *search) request(client int, p *pod) {
	flush := func() error { return p.write(fmt.Sprint("flush:", client), "1", stored) }
	n := x.Rand().IntN(pick(x, 8, 100))
	key, value := fmt.Sprintf("k:%d:%d", client, n), fmt.Sprint("v", x.Now().Milliseconds())
	if x.chance(3) {
		value = ""
	}

	switch {
	case n == 3 && !x.restricted[p]:
		x.attemptAddition(func() error {
			hits, err := newHits(p)
			if err != nil {
				return err
			}
			hits.Add(1)
			x.RunFor(time.Second) // a counter publishes an addition within 250 ms
			return errors.Join(hits.Err(), flush())
		})
	case n == 1 && !x.isSkewed:
		id := gossip.NodeID(1000 + client)
		x.attempt(p, gossip.MakeKey(gossip.KeyBarredPrefix, fmt.Sprint(uint64(id))), value, stored, func() error {
			if value == "" {
				return errors.Join(p.Unbar(id), flush())
			}
			return errors.Join(p.Bar(id, value), flush())
		})
	default:
		opts := &gossip.WriteOptions{Stored: !x.chance(5)}
		if value != "" && x.chance(6) {
			value += strings.Repeat(".", 1500)
		}
		if value != "" && x.chance(3) && !x.isSkewed {
			opts.TTL = pick(x, 2*time.Minute, 12*time.Hour)
		}
		if n%2 == 0 || x.isSkewed {
			opts.Version = time.Now()
		}
		x.attempt(p, key, value, opts, func() error {
			if err := p.write(key, value, opts); err != nil || opts.Stored {
				return err
			}
			return errors.New("the client has not asked for a confirmation")
		})
	}
}

// finish ends the faults. The pods must then be ready and agree with the oracle, and the database must have no orphan.
func (x *search) finish() {
	x.isCalm = true
	x.heal()
	x.until(10*time.Minute, "the clients have stopped", func() bool { return x.clients == 0 && x.Now() > x.lastEffect })
	for _, p := range slices.Clone(x.running) {
		if x.restricted[p] {
			x.stop(p)
		}
	}
	x.startPod()
	for end := x.Now() + 15*time.Minute; ; x.RunFor(10 * time.Second) {
		err := x.checkRest()
		if err == nil {
			break
		}
		if x.Now() > end {
			x.Fatalf("at the end: %v", err)
		}
	}
	x.crashAll()
	x.startPod()
}

func (x *search) checkRest() error {
	if stores := x.stores(); stores != len(x.running) {
		return fmt.Errorf("the database has %d stores for %d pods", stores, len(x.running))
	}
	for _, p := range x.running {
		s := p.Status()
		if s.Orphans > 0 {
			return fmt.Errorf("%v has %d orphans", p.host, s.Orphans)
		}
		if err := errors.Join(p.CheckReady(), s.StoreError, x.verify(p, x.Now())); err != nil {
			return fmt.Errorf("%v: %w", p.host, err)
		}
	}
	return nil
}

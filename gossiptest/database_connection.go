package gossiptest

// This file has the client side of a Database: a connection, and the faults of its calls.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/storage"
)

// A StoreCall is one call of a connection to a [Database].
type StoreCall struct {
	Method string // "Get", "Put", "Delete" or "List"
	Key    string // the key, or the prefix of a List
	Value  string // the value of a Put

	db *Database
}

// IsWrite reports whether c is a Put or a Delete.
func (c StoreCall) IsWrite() bool { return c.Method == "Put" || c.Method == "Delete" }

// Apply gives a write its effect immediately, unless the database is too full for it. It does nothing for a read. A rule that calls
// Apply and then sets [StoreVerdict.Err] makes a write fail after its effect. The test may also keep c and apply it at any later
// time, even after the process has stopped.
func (c StoreCall) Apply() {
	if c.IsWrite() {
		c.db.execute(c)
	}
}

// A StoreVerdict is a rule's decision about a [StoreCall]. The zero StoreVerdict lets the call succeed.
type StoreVerdict struct {
	// Err, if not nil, makes the call fail without an effect. The error of the call wraps Err.
	Err error

	// Late, if positive, makes the call fail too. A write then takes effect this long after the verdict, even if its
	// context is done or its process has stopped.
	Late time.Duration

	// Stall delays the request. If the context is done or the process stops meanwhile, the call fails without an effect.
	Stall time.Duration

	// Hang stalls the request until the context is done or the process stops, as on a dead connection.
	Hang bool

	// IgnoresContext makes the call go on when its context is done, as in a faulty driver. Together with Hang, it blocks the call
	// until the process stops, and so forever on a connection without a host.
	IgnoresContext bool

	// MaxKeys, if not zero, makes a List return only that many keys, like a store that reads only the first page of a
	// response. A negative value means no keys.
	MaxKeys int

	// Done, if not nil, is called with the error of the call just before the call returns, unless the process has stopped.
	Done func(err error)
}

var errLateCall = errors.New("the simulated database has not answered in time")

// Connect returns a new connection to the database, for the process that runs on h. The connection keeps the contract of
// [storage.Store], unless a rule or [Database.FailOver] breaks it. All connections see the same keys.
//
// The connection closes when the process stops: its calls then fail, and those that have not reached the database have no effect. The
// seed decides the duration of each call. The faults StoreSlow, StoreError and Pause of the host affect the connection. StoreTorn,
// StoreLost and Wipe do not, because the values are not on the host's disk. Without a [Sim], pass nil for h. Such a connection never closes.
//
// If rule is not nil, it sees each call as it begins, and decides what happens to it:
//
//	store := db.Connect(h, func(c gossiptest.StoreCall) gossiptest.StoreVerdict {
//		if c.IsWrite() && s.Rand().IntN(10) == 0 {
//			return gossiptest.StoreVerdict{Late: time.Minute}
//		}
//		return gossiptest.StoreVerdict{}
//	})
//
// The rule runs on the goroutine of the call, without a lock. It may block, use the database, or crash the host. In a Sim, rules
// begin one at a time, in an order that the seed decides. Without a Sim, concurrent calls run the rule concurrently.
func (d *Database) Connect(h *Host, rule func(StoreCall) StoreVerdict) storage.Store {
	c := &connection{db: d, host: h, rule: rule, latency: cmp.Or(d.Latency, time.Millisecond)}
	if h != nil {
		c.seed = h.seed(saltDatabase)
		return c
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.connections++
	c.seed = d.connections
	return c
}

// A connection is the result of Database.Connect.
type connection struct {
	db      *Database
	host    *Host                        // nil without a Sim
	rule    func(StoreCall) StoreVerdict // may be nil
	latency time.Duration
	seed    uint64
}

var (
	_ storage.Store       = (*connection)(nil)
	_ simhost.RemoteStore = (*connection)(nil)
)

// Client implements simhost.RemoteStore.
func (c *connection) Client() *simhost.Run {
	if c.host == nil {
		return nil
	}
	return c.host.run
}

func (c *connection) Get(ctx context.Context, key string) ([]byte, error) {
	r := c.call(ctx, StoreCall{Method: "Get", Key: key, db: c.db})
	if r.err != nil {
		return nil, r.err
	}
	return []byte(r.value), nil
}

func (c *connection) Put(ctx context.Context, key string, value []byte) error {
	return c.call(ctx, StoreCall{Method: "Put", Key: key, Value: string(value), db: c.db}).err
}

func (c *connection) Delete(ctx context.Context, key string) error {
	return c.call(ctx, StoreCall{Method: "Delete", Key: key, db: c.db}).err
}

func (c *connection) List(ctx context.Context, prefix string) ([]string, error) {
	r := c.call(ctx, StoreCall{Method: "List", Key: prefix, db: c.db})
	return r.keys, r.err
}

// call gets the verdict on a call, and carries it out.
func (c *connection) call(ctx context.Context, call StoreCall) storeResponse {
	name := call.Method + " " + call.Key
	var r storeResponse
	v, err := c.judge(ctx, name, call)
	if err == nil {
		r = c.send(ctx, name, call, v)
		err = r.err
	}
	if err != nil {
		r = storeResponse{err: fmt.Errorf("%s %q: %w", strings.ToLower(call.Method), call.Key, err)}
	}
	if v.Done != nil && (c.host == nil || !c.host.run.Clock().HasExited()) {
		v.Done(r.err)
	}
	return r
}

// judge returns the verdict of the rule. It fails instead if the context is done or the process has stopped.
func (c *connection) judge(ctx context.Context, name string, call StoreCall) (StoreVerdict, error) {
	if err := ctx.Err(); err != nil || c.rule == nil {
		return StoreVerdict{}, err
	}
	if c.host != nil {
		if err := c.host.run.TakeTurn(ctx, name); err != nil {
			return StoreVerdict{}, err
		}
	}
	return c.rule(call), nil
}

// send sends a request to the database, and waits for the response.
func (c *connection) send(ctx context.Context, name string, call StoreCall, v StoreVerdict) storeResponse {
	if v.IgnoresContext {
		ctx = context.WithoutCancel(ctx)
	}
	refusal := v.Err
	if v.Late > 0 {
		refusal = cmp.Or(refusal, errLateCall)
		c.after(v.Late, call.Apply)
	}
	there, back := c.travelTimes(name)
	there += max(v.Stall, 0)
	if v.Hang {
		there = simhost.Never
	}

	r := storeResponse{err: refusal}
	serve := func() {
		if refusal == nil {
			r = c.db.execute(call)
		}
	}
	var err error
	if c.host != nil {
		err = c.host.run.Exchange(ctx, name, call.Key, there, back, serve)
	} else if err = travel(ctx, there); err == nil {
		serve()
		err = travel(ctx, back)
	}
	if err != nil {
		return storeResponse{err: err}
	}
	if v.MaxKeys != 0 {
		r.keys = r.keys[:min(len(r.keys), max(v.MaxKeys, 0))]
	}
	return r
}

// travelTimes returns the durations of a request and of its response. They are a hash of the call and the time, because a
// source of random numbers would give concurrent calls its numbers in the order in which they happen to be scheduled.
func (c *connection) travelTimes(name string) (there, back time.Duration) {
	if c.latency < 0 {
		return 0, 0
	}
	key := simnet.NameKey(name, uint64(seeded.Now().UnixNano()))
	draw := func(salt uint64) time.Duration {
		return 1 + time.Duration(simnet.Hash(c.seed, salt, key)%uint64(c.latency))
	}
	return draw(0), draw(1)
}

// after calls f after d, whether or not the process still runs.
func (c *connection) after(d time.Duration, f func()) {
	if c.host != nil {
		c.host.sim.world.After(d, f)
	} else {
		time.AfterFunc(d, f)
	}
}

// travel waits for d, which may be simhost.Never, unless ctx is done first.
func travel(ctx context.Context, d time.Duration) error {
	var arrival <-chan time.Time
	switch d {
	case 0:
		return ctx.Err()
	case simhost.Never:
	default:
		timer := time.NewTimer(d)
		defer timer.Stop()
		arrival = timer.C
	}
	select {
	case <-arrival:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

package adoptiontest

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// An oracle knows only the calls of the clients, their results, and what each failover may have lost. Each key has one client, so its
// attempts are in order.
type oracle struct {
	sim       *gossiptest.Sim
	writes    map[string][]*attempt
	additions []*attempt // of 1 to the counter
	losses    []period
	pauses    []period
}

// An attempt is a call that may have had an effect.
type attempt struct {
	period             // from is the time of the call, and to that of its confirmation
	isConfirmed bool   // whether the call has said that the write is stored
	value       string // empty for a deletion
	ttl         time.Duration
	isVersioned bool
	replaced    string // what the pod showed just before the call
}

type period struct{ from, to time.Duration }

// expiryMargin is for how long before and after its expiry an entry may be either present or absent.
const expiryMargin = time.Minute

func newOracle(s *gossiptest.Sim) oracle { return oracle{sim: s, writes: make(map[string][]*attempt)} }

func newHits(p *pod) (*counter.Counter, error) { return counter.New(p.Gossip, "hits") }

// attempt records a write, which call performs. The result of call is nil if the write is confirmed.
func (o *oracle) attempt(p *pod, key, value string, opts *gossip.WriteOptions, call func() error) {
	a := &attempt{value: value, ttl: opts.TTL, isVersioned: !opts.Version.IsZero(), replaced: p.value(key)}
	o.writes[key] = append(o.writes[key], a)
	o.perform(a, call)
}

func (o *oracle) attemptAddition(call func() error) {
	a := new(attempt)
	o.additions = append(o.additions, a)
	o.perform(a, call)
}

func (o *oracle) perform(a *attempt, call func() error) {
	a.from = o.sim.Now()
	a.isConfirmed = call() == nil
	a.to = o.sim.Now()
}

func (o *oracle) noteFailover(lag time.Duration) {
	o.losses = append(o.losses, period{o.sim.Now() - lag, o.sim.Now()})
}

// pausedSince returns the length of the pauses that end after the given time. A frame waits for a paused pod, and the age of an entry
// does not include its time in transit (rule E3).
func (o *oracle) pausedSince(since time.Duration) (total time.Duration) {
	for _, p := range o.pauses {
		total += max(p.to-max(p.from, since), 0)
	}
	return total
}

// isBinding reports whether a was confirmed before the given time, and at no time within the lag of a failover until then.
func (o *oracle) isBinding(a *attempt, asOf time.Duration) bool {
	mayHaveLost := func(loss period) bool { return loss.to <= asOf && a.from <= loss.to && loss.from <= a.to }
	return a.isConfirmed && a.to < asOf && !slices.ContainsFunc(o.losses, mayHaveLost)
}

// isForgotten reports whether a has expired a day ago, and had not replaced a permanent value. An older version that its pod did not know
// of may then return, with any kind of store (rules G2 and G16).
func (o *oracle) isForgotten(key string, a *attempt) bool {
	isReplaced := func(old *attempt) bool { return old.value != "" && old.value == a.replaced && old.ttl == 0 }
	return a.isVersioned && a.ttl > 0 && o.sim.Now() > a.from+a.ttl+day && !slices.ContainsFunc(o.writes[key], isReplaced)
}

// verify returns an error unless p shows, for each key, the last write that was binding at the given time, or a later attempt.
func (o *oracle) verify(p *pod, asOf time.Duration) error {
	for _, key := range slices.Sorted(maps.Keys(o.writes)) {
		var allowed []string
		var binding *attempt
		for _, a := range o.writes[key] {
			if o.isBinding(a, asOf) && !o.isForgotten(key, a) {
				allowed, binding = nil, a
			}
			left := a.from + a.ttl - o.sim.Now()
			if a.ttl == 0 || left > -expiryMargin-o.pausedSince(a.from) {
				allowed = append(allowed, a.value)
			}
			if a.ttl > 0 && left < expiryMargin {
				allowed = append(allowed, "")
			}
		}
		if got := p.value(key); binding != nil && !slices.Contains(allowed, got) {
			return fmt.Errorf("%s is %.12q as of %v, want one of %.12q, of which the first was confirmed at %v", key, got, asOf, allowed, binding.to)
		}
	}

	least := 0
	for _, a := range o.additions {
		if o.isBinding(a, asOf) {
			least++
		}
	}
	hits, err := newHits(p)
	if err != nil {
		return err
	}
	if got := int(hits.Value()); got < least || got > len(o.additions) {
		return fmt.Errorf("the count is %d as of %v, want %d to %d", got, asOf, least, len(o.additions))
	}
	return nil
}

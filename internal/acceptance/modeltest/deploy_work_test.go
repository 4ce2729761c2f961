package modeltest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

const (
	entryPrefix  = "k:"
	fillerPrefix = "f:"
	counterName  = "hits"
	sharedKeys   = 8
	roleTTL      = 15 * time.Second
	useTimeout   = 5 * time.Second
)

// roleKey returns the ephemeral key that the pods of a slot pass on to each other.
func roleKey(slot int) string { return fmt.Sprint("role:", slot) }

func sharedKey(i int) string { return fmt.Sprint(entryPrefix, i) }

// use uses a feature on a pod, and returns when that is done.
func (f *fleet) use(p *pod, m move, r *rand.Rand) {
	if !p.isServing() {
		return
	}
	switch key := sharedKey(r.IntN(sharedKeys)); m.verb {
	case usePut:
		f.write(p, key, 1)
	case useDelete:
		f.write(p, key, 0)
	case useAdd:
		f.add(p, 1+r.Uint64N(9))
	case usePublish:
		for range min(m.count, maxEvents-len(f.events)) {
			f.publish(p)
		}
	case useCall:
		if listed := p.node.Members(); len(listed) > 0 {
			f.call(p, oneOf(r, listed...), r)
		}
	case useQuery:
		f.query(p, r)
	case fillUp:
		f.fill(p, m.size)
	case restoreBackup:
		f.restore(p)
	case toggleDrain:
		if p.retiring == 0 {
			f.setDraining(p, !p.draining)
		}
	}
}

// load uses the given features on random pods, in the background.
func (f *fleet) load(m move, r *rand.Rand) {
	f.logf("load of %v for %v", m.uses, m.span)
	end := f.now() + m.span
	f.loadEnd = max(f.loadEnd, end)
	f.spawn(func() {
		for f.now() < end && !f.over() {
			if serving := f.serving(); len(serving) > 0 {
				p, use, own := oneOf(r, serving...), oneOf(r, m.uses...), rand.New(rand.NewPCG(r.Uint64(), 0))
				if r.IntN(3) == 0 {
					use = useCall
				}
				f.spawn(func() { f.use(p, move{verb: use, count: 1}, own) })
			}
			f.sleep(time.Duration(r.Int64N(int64(150 * time.Millisecond))))
		}
	})
}

// lastWords makes the writes that a pod makes just before it shuts down. The second addition follows the first too
// closely to be published before the shutdown.
func (f *fleet) lastWords(p *pod) {
	f.add(p, 1)
	f.write(p, fmt.Sprint(entryPrefix, "last:", p), 1)
	f.publish(p)
	f.add(p, 1)
}

// attempt calls a method of p's node that may block.
func (f *fleet) attempt(p *pod, method func(context.Context) error) error {
	return f.attemptFor(useTimeout, p, method)
}

func (f *fleet) attemptFor(timeout time.Duration, p *pod, method func(context.Context) error) (err error) {
	f.pending++
	wasFull := p.node != nil && isFull(p)
	f.outside(func() {
		ctx, cancel := context.WithTimeout(p.ctx, timeout)
		defer cancel()
		err = method(ctx)
	})
	f.pending--
	if wasFull && errors.Is(err, gossip.ErrLimit) {
		return errors.Join(err, errWasFull)
	}
	return err
}

// errWasFull marks a refusal by a pod that was full when the call began. Users may have logged out by the time that it returns.
var errWasFull = errors.New("the pod was full")

// write writes a unique value of at least the given size, or deletes the key if size is 0. It returns nil unless the
// write was acknowledged.
func (f *fleet) write(p *pod, key string, size int) *fact {
	if size == 0 {
		return f.writeBy(deleteWay(nil), p, key, 0)
	}
	return f.writeBy(putWay(nil), p, key, size)
}

// writeBy is like write, but writes or deletes in the given way.
func (f *fleet) writeBy(w way, p *pod, key string, size int) *fact {
	u := &update{began: f.now(), done: never}
	f.updates[key] = append(f.updates[key], u)
	what := "the deletion of " + key
	if !w.deletes {
		u.value = fmt.Sprintf("%-*d", size, len(f.updates[key]))
		what = fmt.Sprintf("value %d of %s", len(f.updates[key]), key)
	}
	timeout := useTimeout
	if w.opts != nil && w.opts.Repair {
		timeout = calmLimit
	}
	err := f.attemptFor(timeout, p, func(ctx context.Context) error {
		for {
			// A call that does not wait may be asked to retry, as after a bulk write. The retries must succeed in time.
			err, limit := w.do(ctx, p, key, u.value), new(gossip.LimitError)
			if waits := !w.noWait && (w.opts == nil || !w.opts.NoWait); waits || !errors.As(err, &limit) || limit.RetryAfter == 0 || ctx.Err() != nil {
				return err
			}
			time.Sleep(limit.RetryAfter)
		}
	})
	u.refused = f.checkRefusal(p, what, size, err)
	if err != nil {
		return nil
	}
	u.done = f.latestClock()
	f.exercise(w.method, w.opts)
	return f.acknowledge(&fact{by: p, what: what, key: key, update: u})
}

func (f *fleet) fill(p *pod, size int) {
	n, most := 0, largeFillers
	if size == smallFiller {
		most = smallFillers
	}
	f.pending++
	for ; f.fillers < most && p.isServing() && !f.over(); n++ {
		f.fillers++
		f.lastFiller++
		if f.write(p, fmt.Sprint(fillerPrefix, f.lastFiller), size) == nil {
			f.fillers--
			break
		}
	}
	f.pending--
	f.logf("%v has written %d fillers of %d bytes", p, n, size)
}

// deleteFillers deletes each filler on the first pod that has it.
func (f *fleet) deleteFillers() {
	deleted := map[string]bool{}
	for _, p := range f.live() {
		var keys []string
		for key := range p.node.Infos(fillerPrefix) {
			keys = append(keys, key)
		}
		keys = slices.DeleteFunc(keys, func(key string) bool { return deleted[key] })
		if len(keys) > 0 && p.stopping == 0 {
			f.logf("%v deletes %d fillers", p, len(keys))
		}
		for _, key := range keys {
			deleted[key] = p.stopping == 0 && f.write(p, key, 0) != nil
		}
	}
	f.fillers = 0
}

// deleteUnobtainable does what the guide tells an operator to do if p keeps reporting withheld entries: it deletes the
// large values that are lost, or that a dial-only p has no way to get because only other dial-only pods can hold them.
// A value also counts as lost if its tombstone may have been evicted before p received it.
// If p is not ready, its error must name one of the keys.
func (f *fleet) deleteUnobtainable(p *pod) {
	if !p.isLive() || p.node == nil || p.node.Status().Withheld == 0 {
		return
	}
	var keys []string
	isLarge := func(u *update) bool { return len(u.value) == largeFiller && !u.refused }
	for _, key := range slices.Sorted(maps.Keys(f.updates)) {
		last := f.updates[key][len(f.updates[key])-1]
		if last.value == "" && f.hasEvicted() && slices.ContainsFunc(f.updates[key], isLarge) {
			keys = append(keys, key)
		}
		if !isLarge(last) {
			continue
		}
		holders := slices.DeleteFunc(f.live(), func(q *pod) bool { return f.shown(q, key) != last })
		isOwed := slices.ContainsFunc(f.facts, func(x *fact) bool { return x.update == last && !x.forgiven })
		canSupply := func(q *pod) bool { return q == p || !q.spec.dialOnly || !p.spec.dialOnly }
		if (len(holders) > 0 || !isOwed) && !slices.ContainsFunc(holders, canSupply) {
			keys = append(keys, key)
		}
	}
	text := fmt.Sprint(p.node.CheckReady())
	isNamed := func(key string) bool { return p.ready != 0 || strings.Contains(text, strconv.Quote(key)) }
	if !slices.ContainsFunc(keys, isNamed) {
		return
	}
	f.logf("%v deletes %d values that it cannot get", p, len(keys))
	f.disturb(0)
	for _, key := range keys {
		if p.isLive() && p.stopping == 0 {
			f.write(p, key, 0)
		}
	}
}

func (f *fleet) add(p *pod, n uint64) {
	if !p.isServing() {
		return
	}
	p.added += n
	f.total += n
	added := p.added
	f.outside(func() { p.hits.Add(n) })
	f.acknowledge(&fact{by: p, what: fmt.Sprintf("a count of %d", added), count: added})
}

// shareOf returns the part of the counter that is due to the pod "of", according to p.
func (p *pod) shareOf(of *pod) uint64 {
	value, _ := p.node.GetInfo(of.share) // a share that is absent counts as 0
	n, _ := strconv.ParseUint(string(value), 10, 64)
	return n
}

// claim writes the ephemeral key of p's slot.
func (f *fleet) claim(p *pod) {
	key := roleKey(p.slot.index)
	w := putWay(&gossip.WriteOptions{Ephemeral: true, TTL: roleTTL})
	err := f.attempt(p, func(ctx context.Context) error { return w.do(ctx, p, key, p.String()) })
	if err == nil {
		f.exercise(w.method, w.opts)
		p.claimed = f.now()
	} else if f.checkRefusal(p, key, 0, err) {
		f.logf("%v cannot write %s: %v", p, key, err)
		if !isReserveSpent(p) {
			f.violate(p, "no-reserve: %v cannot write %s: %v", p, key, err)
		}
	}
}

func (f *fleet) setDraining(p *pod, draining bool) {
	f.logf("%v sets draining to %v", p, draining)
	p.draining, p.drainingAt = draining, f.now()
	err := f.attempt(p, func(context.Context) error { return p.node.SetDraining(draining) })
	f.checkRefusal(p, "its descriptor", 0, err)
	if err == nil {
		f.exercise("Gossip.SetDraining", nil)
	}
}

// checkRefusal checks the result of a write, and reports whether the write certainly had no effect.
func (f *fleet) checkRefusal(p *pod, what string, size int, err error) (refused bool) {
	refused = errors.Is(err, gossip.ErrLimit) || errors.Is(err, gossip.ErrTooLarge)
	f.reachedLimit = f.reachedLimit || refused
	switch limit := new(gossip.LimitError); {
	case err == nil, p.stopping != 0, !p.isLive(), errors.Is(err, errInDoubt), errors.Is(err, errWasFull):
	case errors.Is(err, context.DeadlineExceeded) && f.now() < p.pausedUntil+useTimeout:
	case errors.As(err, &limit) && limit.Used+limit.Need > limit.Max && (limit.Max == p.node.Status().BytesLimit || limit.Max == p.spec.limits.WriterBytes):
		// Concurrent writes count although they are still queued.
	case refused && (isFull(p) || p.spec.limits.Value != 0 && size > p.spec.limits.Value):
	case strings.Contains(what, fillerPrefix) && errors.Is(err, context.DeadlineExceeded) && !f.calm:
		// A bulk write waits for peers.
	default:
		f.violate(p, "refused: %v has room, but cannot write %s: %v", p, what, err)
	}
	return refused
}

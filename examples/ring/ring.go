// Package ring implements a consistent hash ring, like those in Mimir and Loki, that maps a key to the service
// instances that store it. Each instance owns a set of random tokens. A key belongs to the owners of the first
// tokens that follow the key's hash on the ring.
//
// Each instance writes only its own entry, so concurrent updates never overwrite each other.
package ring

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// State is the stage of an instance's lifecycle.
type State string

// An instance goes through these states in order.
const (
	Joining State = "joining" // The instance has tokens and is loading its data.
	Active  State = "active"  // The instance is serving, and Replicas can return it.
	Leaving State = "leaving" // The instance is handing its data to other instances.
)

// Instance describes one instance of the service.
type Instance struct {
	Addr   string   // The address at which clients reach the instance.
	Zone   string   // Replicas are placed in different zones where possible.
	State  State    // The lifecycle state, which Serve sets.
	Tokens []uint32 // The instance's positions on the ring, which Serve sets.
}

const (
	tokens  = 128             // Tokens per instance. Having many evens out the load.
	beat    = 5 * time.Second // The heartbeat interval.
	beatTTL = 4 * beat        // An instance gets no keys after this long without a heartbeat.
)

// Tokens rarely change, but heartbeats are frequent. Keeping them under separate keys means that a heartbeat costs
// only a few bytes instead of resending all tokens.
var (
	instances  = gossip.NewKey("ring", gossip.JSON[Instance](), nil)
	heartbeats = gossip.NewKey("ring-beat", gossip.JSON[time.Time](), &gossip.KeyOptions{TTL: beatTTL})
)

// Ring is one node's view of the hash ring. It is safe for concurrent use.
type Ring struct {
	g         *gossip.Gossip
	instances *gossip.View[Instance]
	beats     *gossip.View[time.Time]
	layout    atomic.Pointer[layout]
}

// layout is an immutable snapshot of the ring. Run replaces it on each change, so that Replicas needs no lock.
type layout struct {
	names     []string
	instances []Instance
	// points is sorted. Each element holds a token in its upper 32 bits, and the index of the token's owner in
	// names and instances in its lower 32 bits.
	points []uint64
}

// New returns the ring of the cluster that g belongs to. The ring is empty until Run is called.
func New(g *gossip.Gossip) (*Ring, error) {
	// SkipGone removes an instance from the ring when its node fails, leaves or restarts.
	all, err := instances.View(g, &gossip.ViewOptions[Instance]{SkipGone: true})
	beats, err2 := heartbeats.View(g, nil)
	if err := errors.Join(err, err2); err != nil {
		return nil, err
	}
	r := &Ring{g: g, instances: all, beats: beats}
	r.layout.Store(new(layout))
	return r, nil
}

// Run keeps the ring up to date until ctx is canceled or the node stops.
func (r *Ring) Run(ctx context.Context) error {
	changes, err := r.instances.Changes(ctx)
	if err != nil {
		return err
	}
	for range changes { // Changes are batched, so a burst causes only one rebuild.
		l := new(layout)
		for name, i := range r.instances.All() {
			for _, token := range i.Tokens {
				l.points = append(l.points, uint64(token)<<32|uint64(len(l.names)))
			}
			l.names, l.instances = append(l.names, name), append(l.instances, i)
		}
		slices.Sort(l.points)
		r.layout.Store(l)
	}
	return nil
}

// Replicas returns up to n active instances that own key. Nodes that know the same instances return the same
// result. Replicas never blocks.
func (r *Ring) Replicas(key string, n int) (replicas []Instance) {
	h := fnv.New32a()
	h.Write([]byte(key))
	l := r.layout.Load()
	first, _ := slices.BinarySearch(l.points, uint64(h.Sum32())<<32)
	seen, zones := map[uint32]bool{}, map[string]bool{}
	// The first pass picks at most one instance per zone. If that is not enough, the second pass allows zones to
	// repeat.
	for _, sameZone := range []bool{false, true} {
		for i := range l.points {
			if len(replicas) == n {
				return replicas
			}
			owner := uint32(l.points[(first+i)%len(l.points)])
			instance := l.instances[owner]
			if seen[owner] || zones[instance.Zone] && !sameZone || instance.State != Active {
				continue
			}
			if _, alive := r.beats.Get(l.names[owner]); alive {
				seen[owner], zones[instance.Zone] = true, true
				replicas = append(replicas, instance)
			}
		}
	}
	return replicas
}

// Instance returns the instance with the given name, and reports whether it exists.
func (r *Ring) Instance(name string) (i Instance, ok bool) { return r.instances.Get(name) }

// Serve adds an instance to the ring until ctx is canceled or the node stops. It calls load in the Joining state,
// to fetch the instance's data, and unload in the Leaving state, to hand the data off. Either function may be slow
// or nil.
func (r *Ring) Serve(ctx context.Context, name string, i Instance, load, unload func() error) error {
	h := fnv.New64a()
	h.Write([]byte(name))
	// Derive the tokens from the name, so that a restarted instance owns the same keys and can reuse its data.
	random := rand.New(rand.NewPCG(h.Sum64(), 0))
	i.Tokens = make([]uint32, tokens)
	for t := range i.Tokens {
		i.Tokens[t] = random.Uint32()
	}
	become := func(s State, first func() error) error {
		if first != nil {
			if err := first(); err != nil {
				return fmt.Errorf("instance %s cannot become %s: %w", name, s, err)
			}
		}
		return r.instances.Update(context.WithoutCancel(ctx), name, func(Instance, bool) (Instance, error) {
			i.State = s
			return i, nil
		})
	}
	if err := become(Joining, nil); err != nil {
		return err
	}
	beating, stop := context.WithCancel(context.WithoutCancel(ctx))
	var beats sync.WaitGroup
	beats.Go(func() { r.beat(beating, name) })
	err := become(Active, load)
	if err == nil {
		select {
		case <-ctx.Done():
		case <-r.g.Done(): // The node has stopped, so become will return ErrStopped.
		}
		err = become(Leaving, nil)
	}
	if err == nil && unload != nil {
		err = unload()
	}
	stop()
	beats.Wait()
	ctx = context.WithoutCancel(ctx)
	return errors.Join(err, instances.For(name).Remove(ctx, r.g, nil), heartbeats.For(name).Remove(ctx, r.g, nil))
}

func (r *Ring) beat(ctx context.Context, name string) {
	for ctx.Err() == nil {
		_ = heartbeats.For(name).Put(ctx, r.g, time.Now(), nil) // After a failure, the next beat tries again.
		select {
		case <-time.After(beat):
		case <-ctx.Done():
		}
	}
}

// Package flags implements replicated feature flags on top of a gossip node. A flag that is set on one server takes
// effect on all servers within milliseconds. The package is an example of how to test such a service.
package flags

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"iter"
	"maps"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// Flag specifies which users have a feature. The zero Flag is off, and is the value of any flag that has not been
// set.
type Flag struct {
	On      bool // If On is false, no user has the feature.
	Percent int  // The percentage of users who have the feature, from 0 to 100.
}

var flagKey = gossip.NewKey("flag", gossip.JSON[Flag](), nil)

// noWait keeps a write from blocking, because the Service writes while it holds the mutex that Enabled needs.
var noWait = &gossip.WriteOptions{NoWait: true}

// Service provides the flags on one server. It caches them in decoded form, because Enabled is called for every
// request. A Service is safe for concurrent use. It sees changes from other servers only while Run is running.
type Service struct {
	g *gossip.Gossip

	mu      sync.Mutex // mu guards the fields below.
	flags   map[string]Flag
	changed chan struct{} // Closed and replaced whenever a flag changes.
}

// New returns a Service that uses the node g. The caller is responsible for running g.
func New(g *gossip.Gossip) *Service {
	return &Service{g: g, flags: make(map[string]Flag), changed: make(chan struct{})}
}

// Run applies changes from other servers until ctx is canceled or the node stops.
func (s *Service) Run(ctx context.Context) error {
	events, err := flagKey.FollowFamily(ctx, s.g, nil)
	if err != nil {
		return fmt.Errorf("follow flags: %w", err)
	}
	for e := range events {
		if skipOwn && e.Info.NodeID == s.g.GetNodeID() {
			continue
		}
		s.mu.Lock()
		s.refresh(e.Suffix)
		s.mu.Unlock()
	}
	return nil
}

// refresh updates the cached flag from the node. It reads the node's current value instead of taking the value from
// a watch event, because a local write may have changed the flag since the event. The caller must hold s.mu.
func (s *Service) refresh(name string) {
	f, err := flagKey.For(name).Read(s.g)
	old, known := s.flags[name]
	switch {
	case errors.Is(err, gossip.ErrNotFound):
		delete(s.flags, name)
	case err != nil:
		return // The value cannot be decoded, so keep the last valid one.
	default:
		s.flags[name] = f
	}
	if now, still := s.flags[name]; now != old || still != known {
		close(s.changed)
		s.changed = make(chan struct{})
	}
}

// Set sets a flag on all servers. If several servers set it concurrently, the last writer wins.
func (s *Service) Set(name string, f Flag) error {
	return s.update(name, func(Flag) (Flag, error) { return f, nil })
}

// update sets a flag to the result of calling change on its current value. It is atomic with respect to other
// writers on this server only.
func (s *Service) update(name string, change func(Flag) (Flag, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, err := change(s.flags[name])
	if err != nil {
		return err
	}
	if f.Percent < 0 || f.Percent > 100 {
		return fmt.Errorf("set flag %s: percentage %d is not between 0 and 100", name, f.Percent)
	}
	if err := flagKey.For(name).Put(context.Background(), s.g, f, noWait); err != nil {
		return fmt.Errorf("set flag %s: %w", name, err)
	}
	s.refresh(name)
	return nil
}

// Delete deletes a flag on all servers.
func (s *Service) Delete(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := flagKey.For(name).Remove(context.Background(), s.g, noWait); err != nil {
		return fmt.Errorf("delete flag %s: %w", name, err)
	}
	s.refresh(name)
	return nil
}

// Get returns the named flag, or the zero Flag if it is not set.
func (s *Service) Get(name string) Flag {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.flags[name]
}

// Enabled reports whether a feature is on for a user. The result is the same on every server, and a user who has
// the feature keeps it when the percentage is raised.
func (s *Service) Enabled(name, user string) bool {
	h := fnv.New32a()
	fmt.Fprintf(h, "%s/%s", name, user)
	f := s.Get(name)
	return f.On && int(h.Sum32()%100) < f.Percent
}

// All returns a copy of all flags that are set.
func (s *Service) All() map[string]Flag {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.flags)
}

// Watch yields the current value of a flag and then each new value, until ctx is canceled. If the flag changes
// several times while the loop body runs, only the latest value is yielded.
func (s *Service) Watch(ctx context.Context, name string) iter.Seq[Flag] {
	look := func() (Flag, chan struct{}) {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.flags[name], s.changed
	}
	return func(yield func(Flag) bool) {
		last, changed := look()
		for ok := yield(last); ok; {
			select {
			case <-ctx.Done():
				return
			case <-changed:
			}
			var now Flag
			if now, changed = look(); now != last {
				last = now
				ok = yield(now)
			}
		}
	}
}

// errOvertaken aborts a rollout when another writer changes the flag.
var errOvertaken = errors.New("the flag was changed by another writer")

// Rollout enables a flag for 10% of users, and then adds another 10% at regular intervals until all users have it.
// The argument "every" is the interval. Rollout returns an error if another writer changes the flag in the
// meantime, or if ctx is canceled.
func (s *Service) Rollout(ctx context.Context, name string, every time.Duration) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	last := s.Get(name)
	for percent := 10; ; percent += 10 {
		next := Flag{On: true, Percent: percent}
		err := s.update(name, func(now Flag) (Flag, error) {
			if now != last {
				return Flag{}, errOvertaken
			}
			return next, nil
		})
		if err != nil {
			return fmt.Errorf("roll out %s to %d%%: %w", name, percent, err)
		}
		if percent == 100 {
			return nil
		}
		last = next
		select {
		case <-ctx.Done():
			return fmt.Errorf("roll out %s to %d%%: %w", name, percent+10, context.Cause(ctx))
		case <-tick.C:
		}
	}
}

// Health returns an error if this server's flags may be stale because its node is not ready. It is intended for a
// load balancer's health check.
func (s *Service) Health() error {
	if err := s.g.CheckReady(); err != nil {
		return fmt.Errorf("flags may be stale: %w", err)
	}
	return nil
}

// Package silences is a replicated service that mutes alerts. A silence that is set on one server applies on all of
// them. Each server also saves the silences to its own file, so that they survive a restart of all servers.
//
// The package is an example of an application that versions and persists its own data, and uses gossip only to
// replicate it.
package silences

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/storage"
)

// Silence mutes the alerts with a given name until a given time.
type Silence struct {
	Alert   string    // The name of the alert to mute.
	Ends    time.Time // The time at which the silence expires.
	Updated time.Time // The version. Of two silences with the same ID, the later one wins.
}

var silenceKey = gossip.NewKey("silence", gossip.JSON[Silence](), nil)

const (
	// retention is how long a silence is kept after it expires. During that time, it acts as a tombstone that keeps
	// older versions from coming back.
	retention = time.Hour

	// file is the Store key under which all silences are saved, as JSON.
	file = "silences"
)

// Service manages the silences on one server. It is safe for concurrent use.
type Service struct {
	g      *gossip.Gossip
	disk   storage.Store
	saving chan struct{} // A semaphore that serializes writes to disk.

	mu  sync.Mutex // mu guards the map below.
	all map[string]Silence
}

// New returns a Service that replicates its silences through g and saves them to disk.
func New(g *gossip.Gossip, disk storage.Store) *Service {
	return &Service{g: g, disk: disk, saving: make(chan struct{}, 1), all: make(map[string]Silence)}
}

// Run loads the saved silences, and then applies and saves changes from other servers until ctx is canceled or the
// node stops.
func (s *Service) Run(ctx context.Context) error {
	events, err := silenceKey.FollowFamily(ctx, s.g, nil)
	if err != nil {
		return fmt.Errorf("follow silences: %w", err)
	}
	if err := s.load(ctx); err != nil {
		return fmt.Errorf("load silences: %w", err)
	}
	changed := make(chan struct{}, 1) // Holds a signal while there are unsaved changes.
	saved := make(chan error, 1)
	go func() {
		var err error
		for range changed { // Changes that arrive during a save are batched into the next one.
			err = errors.Join(err, s.save(ctx))
		}
		saved <- err
	}()
	for e := range events {
		// Skip values that cannot be decoded, which a newer version of the program may have written.
		if e.Err != nil || !s.apply(e.Suffix, e.Value) {
			continue
		}
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	close(changed)
	return <-saved
}

// apply stores silence under id unless the service has a newer version, and reports whether anything changed. If
// the versions are equal, it accepts the silence, because the gossip node has already picked the same winner on
// every server.
func (s *Service) apply(id string, silence Silence) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.all[id]; silence.Updated.Before(old.Updated) || silence == old {
		return false
	}
	s.all[id] = silence
	return true
}

// load reads the saved silences and publishes them with their original versions, so that they cannot overwrite
// newer versions on other servers.
func (s *Service) load(ctx context.Context) error {
	text, err := s.disk.Get(ctx, file)
	if errors.Is(err, storage.ErrNotFound) {
		return nil
	}
	var loaded map[string]Silence
	if err == nil {
		err = json.Unmarshal(text, &loaded)
	}
	if err != nil {
		return err
	}
	for id, x := range loaded {
		s.apply(id, x)
	}
	err = s.publish(ctx, loaded)
	// A server whose clock is ahead may have updated a silence since it was saved. Run applies that version like any newer one.
	isFailure := func(e gossip.RefusedEntry) bool { return !errors.Is(e.Err, gossip.ErrOldVersion) }
	if bulk, ok := errors.AsType[*gossip.BulkError](err); ok && !slices.ContainsFunc(bulk.Refused, isFailure) {
		return nil
	}
	return err
}

// publish writes the silences to the gossip node, using each silence's Updated time as the timestamp of its write.
func (s *Service) publish(ctx context.Context, silences map[string]Silence) error {
	return silenceKey.SetAll(ctx, s.g, func(yield func(string, gossip.KeyInfo[Silence]) bool) {
		for _, id := range slices.Sorted(maps.Keys(silences)) {
			x := silences[id]
			if !yield(id, gossip.KeyInfo[Silence]{Value: x, Info: version(x)}) {
				return
			}
		}
	})
}

// save writes all silences to disk, after dropping those that expired more than retention ago.
func (s *Service) save(ctx context.Context) error {
	s.saving <- struct{}{}
	defer func() { <-s.saving }()
	s.mu.Lock()
	maps.DeleteFunc(s.all, func(_ string, x Silence) bool { return time.Since(x.Ends) > retention })
	text, err := json.Marshal(s.all)
	s.mu.Unlock()
	if err == nil {
		err = s.disk.Put(ctx, file, text)
	}
	if err != nil {
		return fmt.Errorf("save silences: %w", err)
	}
	return nil
}

// Set creates or updates the silence with the given ID. If it returns nil, the silence is on disk. If saving fails,
// the silence still applies on all reachable servers, but this server may lose it when it restarts.
func (s *Service) Set(ctx context.Context, id, alert string, ends time.Time) error {
	s.mu.Lock()
	updated := time.Now().Round(0)
	// The new version must be later than the old one, even if the old one came from a server whose clock is ahead.
	if old := s.all[id].Updated; !updated.After(old) {
		updated = old.Add(1)
	}
	silence := Silence{Alert: alert, Ends: ends.Round(0), Updated: updated}
	s.all[id] = silence
	s.mu.Unlock()
	// Save before returning. Replication is asynchronous, so a crash could otherwise lose an acknowledged silence.
	err := s.save(ctx)
	if err = errors.Join(err, s.publish(ctx, map[string]Silence{id: silence})); err != nil {
		return fmt.Errorf("set silence %s: %w", id, err)
	}
	return nil
}

// Muted reports whether an alert is muted.
func (s *Service) Muted(alert string) bool {
	for _, x := range s.All() {
		if x.Alert == alert && time.Until(x.Ends) > 0 {
			return true
		}
	}
	return false
}

// All returns a copy of all silences, including those that expired recently.
func (s *Service) All() map[string]Silence {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.all)
}

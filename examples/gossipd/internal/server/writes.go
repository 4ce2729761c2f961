package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

var (
	errNotPersisted = errors.New("this node does not keep the key on disk: nothing was written. " +
		"Start it with --store and --keep, or write without --stored")
	errNotStored     = errors.New("the write counts, but is not on disk yet: if this lasts, see the log of gossipd")
	errNotReplicated = errors.New("the write is not undone, but was not confirmed as requested: " +
		"see the links in \"gossipd status\"")
	errDeleted = errors.New("the key was deleted or has expired, and a default does not bring it back: " +
		"write it without --default")
	errNotReady = errors.New("this node has not caught up with its network, and may lack keys: " +
		"try again once \"gossipd check\" succeeds")
	errDefaultTTL = errors.New("a default stays until somebody writes or deletes the key: leave out its ttl")
)

// minTimeout leaves the node time to accept a write. A shorter timeout could prevent the write, although
// it should only limit the wait for acknowledgements.
const minTimeout = 100 * time.Millisecond

// acks are the acknowledgements that a request waits for.
type acks struct {
	api.Written
	timeout time.Duration // for all of them together; 0 if there are none
}

// parseAcks reads the parameters stored, replicas and timeout of a write to key, which may be a prefix. The
// value of stored is a timeout, too. If both are given, the longer one applies.
func (s *Server) parseAcks(query url.Values, key string) (want acks, err error) {
	if reserved(key) {
		return want, errReserved
	}
	stored, err := api.DurationParam(query, "stored")
	if err != nil {
		return want, err
	}
	if want.Stored = stored != 0; want.Stored && !s.persists(key) {
		return want, errNotPersisted
	}
	if text := query.Get("replicas"); query.Has("replicas") {
		if want.Replicas, err = strconv.Atoi(text); err != nil || want.Replicas < 0 {
			return want, fmt.Errorf("invalid replicas %q: specify a number of peers, such as 2", text)
		}
	}
	timeout, err := api.DurationParam(query, "timeout")
	if err != nil {
		return want, err
	}
	if want.Written != (api.Written{}) {
		want.timeout = max(minTimeout, cmp.Or(max(stored, timeout), api.DefaultTimeout))
	}
	return want, nil
}

// await calls write, which is Put or Delete, with the options and the timeout for these acknowledgements.
// Unlike WaitStored, those methods report on one write, so concurrent clients cannot affect each other's result.
func (s *Server) await(ctx context.Context, want acks, write func(context.Context, *gossip.WriteOptions) error) error {
	if want.timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, want.timeout)
		defer cancel()
	}
	err := write(ctx, &gossip.WriteOptions{Stored: want.Stored, Replicas: want.Replicas})
	interrupted := errors.Is(err, gossip.ErrStopped) || ctx.Err() != nil && errors.Is(err, context.Cause(ctx))
	switch {
	case errors.Is(err, gossip.ErrTooFewPeers):
		return fmt.Errorf("%w: %w", errNotReplicated, err)
	case !interrupted || want.timeout == 0:
		return withAdvice(err)
	}
	if why := s.Node.Status().StoreError; want.Stored && (why != nil || want.Replicas == 0) {
		return fmt.Errorf("%w: %w", errNotStored, cmp.Or(why, err))
	}
	return fmt.Errorf("%w: %w", errNotReplicated, err)
}

// write returns the handler of a request that changes a single key.
func (s *Server) write(change func(r *http.Request, key string, want acks) error) http.Handler {
	return jsonHandler(func(r *http.Request) (any, error) {
		query := r.URL.Query()
		want, err := s.parseAcks(query, query.Get("key"))
		if err != nil {
			return nil, err
		}
		return want.Written, change(r, query.Get("key"), want)
	})
}

func (s *Server) persists(key string) bool {
	return slices.ContainsFunc(s.Config.KeepInfos, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

func (s *Server) put(r *http.Request, key string, want acks) error {
	ttl, err := api.DurationParam(r.URL.Query(), "ttl")
	if err != nil {
		return err
	}
	value, err := api.ReadValue(r.Body)
	if err != nil {
		return err
	}
	return s.await(r.Context(), want, func(ctx context.Context, opts *gossip.WriteOptions) error {
		opts.TTL = ttl
		return s.Node.Put(ctx, key, value, opts)
	})
}

// putDefault sets a key that has no value. It replaces none that this node has not heard of yet.
func (s *Server) putDefault(r *http.Request, key string, want acks) error {
	if ttl, err := api.DurationParam(r.URL.Query(), "ttl"); ttl != 0 || err != nil {
		return errDefaultTTL
	}
	// Of two defaults, the first one stays. If the key has a value, writing that value as the default changes
	// nothing, and waits for its acknowledgements.
	value, err := s.Node.GetInfo(key)
	if err == nil && want.timeout == 0 {
		return nil
	}
	if err != nil {
		if value, err = api.ReadValue(r.Body); err != nil {
			return err
		}
	}
	err = s.await(r.Context(), want, func(ctx context.Context, opts *gossip.WriteOptions) error {
		opts.Version = api.DefaultVersion
		return s.Node.Put(ctx, key, value, opts)
	})
	if _, missing := s.Node.GetInfo(key); missing != nil && (err == nil || isUnconfirmed(err)) {
		return errDeleted
	}
	return err
}

// add writes an info. Unlike AddInfo, it returns an error if the node is full.
func (s *Server) add(ctx context.Context, key string, i gossip.Info) error {
	err := s.Node.AddInfos(ctx, maps.All(map[string]gossip.Info{key: i}))
	return withAdvice(cmp.Or(errors.Unwrap(err), err)) // without "1 of 1 infos"
}

// withAdvice adds the relevant flag to the error of a refused write.
func withAdvice(err error) error {
	switch {
	case errors.Is(err, gossip.ErrLimit):
		return fmt.Errorf("%w: delete keys, or start all nodes with a larger --max-keys", err)
	case errors.Is(err, gossip.ErrTooLarge):
		return fmt.Errorf("%w: write less, or start all nodes with a larger --max-value", err)
	}
	return err
}

// isUnconfirmed reports whether err is about a write that lacks an acknowledgement, but was not refused.
func isUnconfirmed(err error) bool {
	return errors.Is(err, errNotStored) || errors.Is(err, errNotReplicated)
}

func (s *Server) delete(r *http.Request, key string, want acks) error {
	if _, err := s.Node.GetInfo(key); err != nil {
		if s.requireCaughtUp() == nil && want.Replicas > 0 { // the client may be retrying a deletion that was not confirmed
			return cmp.Or(s.remove(r.Context(), key, want), err)
		}
		return cmp.Or(s.requireCaughtUp(), err)
	}
	return s.remove(r.Context(), key, want)
}

func (s *Server) remove(ctx context.Context, key string, want acks) error {
	return s.await(ctx, want, func(ctx context.Context, opts *gossip.WriteOptions) error {
		return s.Node.Delete(ctx, key, opts)
	})
}

var errNoPrefix = errors.New("no prefix: write \"gossipd delete --all\", or ?all=true, to delete all keys")

// lacks returns errNotReady if the network may have keys that this node has not heard of since its start.
func (s *Server) requireCaughtUp() error {
	if s.Node.Status().CaughtUp {
		return nil
	}
	return errNotReady
}

// deleteBatch is the number of concurrent deletions of deleteAll, which share disk writes and round trips.
const deleteBatch = 1024

// deleteAll deletes the keys that begin with a prefix, except those of the network itself. The timeout applies
// to each batch. After a missing acknowledgement, it deletes the remaining keys without waiting, and then fails.
func (s *Server) deleteAll(r *http.Request) (any, error) {
	ctx, query := r.Context(), r.URL.Query()
	prefix := query.Get("prefix")
	if prefix == "" && query.Get("all") != "true" {
		return nil, errNoPrefix
	}
	want, err := s.parseAcks(query, prefix)
	if err != nil {
		return nil, err
	}
	var keys []string
	for key := range s.Node.Infos(prefix) {
		if !reserved(key) {
			keys = append(keys, key)
		}
	}
	var unconfirmed error
	for batch := range slices.Chunk(keys, deleteBatch) {
		errs := make([]error, len(batch))
		var wg sync.WaitGroup
		for i, key := range batch {
			wg.Go(func() { errs[i] = s.remove(ctx, key, want) })
		}
		wg.Wait()
		for _, err := range errs {
			if isUnconfirmed(err) {
				unconfirmed, want = err, acks{}
			} else if err != nil {
				return nil, err
			}
		}
	}
	if err := s.requireCaughtUp(); err != nil {
		return nil, fmt.Errorf("%d deleted, and maybe not all: %w", len(keys), err)
	}
	if len(keys) == 0 && want.Written != (api.Written{}) {
		// The client may be retrying deletions that were not confirmed. Disk and peers confirm the writes of a
		// node in order, so one more deletion, of a key that matches and does not exist, confirms them all.
		unconfirmed = s.remove(ctx, prefix+"\x00", want)
	}
	return api.Deletion{Written: want.Written, Deleted: len(keys)}, unconfirmed
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

var (
	errNotKept = errors.New("this node does not keep the key on disk: nothing was written. " +
		"Start it with --store and --keep, or write without --stored")
	errNotStored     = errors.New("the write counts, but is not on disk yet: if this lasts, see the log of gossipd")
	errNotReplicated = errors.New("the write is not undone, but was not confirmed as requested: " +
		"see the links in \"gossipd status\"")
	errGone = errors.New("the key was deleted or has expired, and a default does not bring it back: " +
		"write it without --default")
	errNotReady = errors.New("this node has not caught up with its network, and may lack keys: " +
		"try again once \"gossipd check\" succeeds")
	errTTL = errors.New("a default stays until somebody writes or deletes the key: leave out its ttl")
)

// defaultVersion is older than all other writes. So a default loses to them on every node, in whatever order
// they arrive.
var defaultVersion = time.Unix(1, 0)

// written is the response to a write. It echoes the acknowledgements, so that a client can detect an older
// gossipd, which ignores parameters that it does not know.
type written struct {
	Stored   bool `json:"stored,omitempty"`   // the write is on the disk of this node
	Replicas int  `json:"replicas,omitempty"` // at least this many linked peers hold the write
}

const (
	defaultTimeout = 10 * time.Second // for acknowledgements

	// minTimeout leaves the node time to accept a write. A shorter timeout could prevent the write, although
	// it should only limit the wait for acknowledgements.
	minTimeout = 100 * time.Millisecond
)

// acks are the acknowledgements that a request waits for.
type acks struct {
	written
	timeout time.Duration // for all of them together; 0 if there are none
}

// parseAcks reads the parameters stored, replicas and timeout of a write to key, which may be a prefix. The
// value of stored is a timeout, too. If both are given, the longer one applies.
func (a *api) parseAcks(query url.Values, key string) (want acks, err error) {
	if reserved(key) {
		return want, errReserved
	}
	stored, err := durationOf(query, "stored")
	if err != nil {
		return want, err
	}
	if want.Stored = stored != 0; want.Stored && !a.keeps(key) {
		return want, errNotKept
	}
	if text := query.Get("replicas"); query.Has("replicas") {
		if want.Replicas, err = strconv.Atoi(text); err != nil || want.Replicas < 0 {
			return want, fmt.Errorf("invalid replicas %q: specify a number of peers, such as 2", text)
		}
	}
	timeout, err := durationOf(query, "timeout")
	if err != nil {
		return want, err
	}
	if want.written != (written{}) {
		want.timeout = max(minTimeout, cmp.Or(max(stored, timeout), defaultTimeout))
	}
	return want, nil
}

// await calls write, which is Put or Delete, with the options and the timeout for these acknowledgements.
// Unlike WaitStored, those methods report on one write, so concurrent clients cannot affect each other's result.
func (a *api) await(ctx context.Context, want acks, write func(context.Context, *gossip.WriteOptions) error) error {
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
	if why := a.g.Status().StoreError; want.Stored && (why != nil || want.Replicas == 0) {
		return fmt.Errorf("%w: %w", errNotStored, cmp.Or(why, err))
	}
	return fmt.Errorf("%w: %w", errNotReplicated, err)
}

// write returns the handler of a request that changes a single key.
func (a *api) write(change func(r *http.Request, key string, want acks) error) http.Handler {
	return answer(func(r *http.Request) (any, error) {
		query := r.URL.Query()
		want, err := a.parseAcks(query, query.Get("key"))
		if err != nil {
			return nil, err
		}
		return want.written, change(r, query.Get("key"), want)
	})
}

func (a *api) keeps(key string) bool {
	return slices.ContainsFunc(a.keep, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

func (a *api) put(r *http.Request, key string, want acks) error {
	ttl, err := durationOf(r.URL.Query(), "ttl")
	if err != nil {
		return err
	}
	value, err := readValue(r.Body)
	if err != nil {
		return err
	}
	return a.await(r.Context(), want, func(ctx context.Context, opts *gossip.WriteOptions) error {
		opts.TTL = ttl
		return a.g.Put(ctx, key, value, opts)
	})
}

// putDefault sets a key that has no value. It replaces none that this node has not heard of yet.
func (a *api) putDefault(r *http.Request, key string, want acks) error {
	if ttl, err := durationOf(r.URL.Query(), "ttl"); ttl != 0 || err != nil {
		return errTTL
	}
	// Of two defaults, the first one stays. If the key has a value, writing that value as the default changes
	// nothing, and waits for its acknowledgements.
	value, err := a.g.GetInfo(key)
	if err == nil && want.timeout == 0 {
		return nil
	}
	if err != nil {
		if value, err = readValue(r.Body); err != nil {
			return err
		}
	}
	err = a.await(r.Context(), want, func(ctx context.Context, opts *gossip.WriteOptions) error {
		opts.Version = defaultVersion
		return a.g.Put(ctx, key, value, opts)
	})
	if _, missing := a.g.GetInfo(key); missing != nil && (err == nil || isUnconfirmed(err)) {
		return errGone
	}
	return err
}

// readValue reads all of r, or returns an error if that is larger than a value may be.
func readValue(r io.Reader) ([]byte, error) {
	value, err := io.ReadAll(io.LimitReader(r, maxValue+1))
	if len(value) > maxValue {
		return nil, fmt.Errorf("%w: a value may have %d bytes", gossip.ErrTooLarge, maxValue)
	}
	return value, err
}

// add writes an info. Unlike AddInfo, it returns an error if the node is full.
func (a *api) add(ctx context.Context, key string, i gossip.Info) error {
	err := a.g.AddInfos(ctx, maps.All(map[string]gossip.Info{key: i}))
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

func (a *api) delete(r *http.Request, key string, want acks) error {
	if _, err := a.g.GetInfo(key); err != nil {
		if a.lacks() == nil && want.Replicas > 0 { // the client may be retrying a deletion that was not confirmed
			return cmp.Or(a.remove(r.Context(), key, want), err)
		}
		return cmp.Or(a.lacks(), err)
	}
	return a.remove(r.Context(), key, want)
}

func (a *api) remove(ctx context.Context, key string, want acks) error {
	return a.await(ctx, want, func(ctx context.Context, opts *gossip.WriteOptions) error {
		return a.g.Delete(ctx, key, opts)
	})
}

var errAll = errors.New("no prefix: write \"gossipd delete --all\", or ?all=true, to delete all keys")

type deletion struct {
	written
	Deleted int `json:"deleted"`
}

// lacks returns errNotReady if the network may have keys that this node has not heard of since its start.
func (a *api) lacks() error {
	if a.g.Status().CaughtUp {
		return nil
	}
	return errNotReady
}

// deleteBatch is the number of concurrent deletions of deleteAll, which share disk writes and round trips.
const deleteBatch = 1024

// deleteAll deletes the keys that begin with a prefix, except those of the network itself. The timeout applies
// to each batch. After a missing acknowledgement, it deletes the remaining keys without waiting, and then fails.
func (a *api) deleteAll(r *http.Request) (any, error) {
	ctx, query := r.Context(), r.URL.Query()
	prefix := query.Get("prefix")
	if prefix == "" && query.Get("all") != "true" {
		return nil, errAll
	}
	want, err := a.parseAcks(query, prefix)
	if err != nil {
		return nil, err
	}
	var keys []string
	for key := range a.g.Infos(prefix) {
		if !reserved(key) {
			keys = append(keys, key)
		}
	}
	var unconfirmed error
	for batch := range slices.Chunk(keys, deleteBatch) {
		errs := make([]error, len(batch))
		var wg sync.WaitGroup
		for i, key := range batch {
			wg.Go(func() { errs[i] = a.remove(ctx, key, want) })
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
	if err := a.lacks(); err != nil {
		return nil, fmt.Errorf("%d deleted, and maybe not all: %w", len(keys), err)
	}
	if len(keys) == 0 && want.written != (written{}) {
		// The client may be retrying deletions that were not confirmed. Disk and peers confirm the writes of a
		// node in order, so one more deletion, of a key that matches and does not exist, confirms them all.
		unconfirmed = a.remove(ctx, prefix+"\x00", want)
	}
	return deletion{want.written, len(keys)}, unconfirmed
}

// durationOf returns a parameter such as 10m, or 0 if there is none.
func durationOf(q url.Values, name string) (time.Duration, error) {
	if !q.Has(name) {
		return 0, nil
	}
	return parseDuration(q.Get(name))
}

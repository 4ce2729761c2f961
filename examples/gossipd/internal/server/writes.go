package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/limiters"
	"github.com/grapevine-go/grapevine/gossip"
)

var (
	errNotPersisted = errors.New("this node does not persist the key: nothing was written. " +
		"Start the node with --store, and with no --keep or one that covers the key, or omit --stored")
	errNotStored     = errors.New("the write was accepted but is not on disk yet: if this continues, check the daemon's log")
	errNotReplicated = errors.New("the write was not confirmed as requested, but has not been undone: " +
		"check the links in \"gossipd status\"")
	errDeleted = errors.New("the key has been deleted or has expired, so a default cannot set it: " +
		"write it without --default")
	errDefaultTTL = errors.New("a default value cannot expire: omit the TTL")
)

// minTimeout is the lower bound for a request's timeout. The timeout is meant to limit only the wait for
// acknowledgments, but a very short one could expire before the node has even accepted the write.
const minTimeout = 100 * time.Millisecond

// acks describes the acknowledgments that a write request waits for.
type acks struct {
	api.Written
	timeout time.Duration // total time to wait; 0 if no acknowledgment was requested
}

// parseAcks parses the "stored", "replicas" and "timeout" query parameters of a write to key, which may be a
// prefix. The value of "stored" is itself a timeout. If both timeouts are given, the longer one applies.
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
	if want.Replicas, err = parseReplicas(query); err != nil {
		return want, err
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

// parseReplicas parses the "replicas" query parameter. It returns 0 if the parameter is absent.
func parseReplicas(query url.Values) (int, error) {
	text := query.Get("replicas")
	n, err := strconv.Atoi(text)
	if query.Has("replicas") && (err != nil || n < 0) {
		return 0, fmt.Errorf("invalid replicas %q: specify a number of peers, such as 2", text)
	}
	return n, nil
}

// await performs a write and waits for the acknowledgments in want. It passes the matching options and timeout to
// the callback "write", which must call Gossip.Put or Gossip.Delete. Those methods wait for just that one write,
// unlike Gossip.WaitStored, so concurrent clients cannot affect each other's result.
func (s *Server) await(ctx context.Context, want acks, write func(context.Context, *gossip.WriteOptions) error) error {
	if want.timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, want.timeout)
		defer cancel()
	}
	err := write(untilAbandoned(ctx), &gossip.WriteOptions{Stored: want.Stored, Replicas: want.Replicas})
	interrupted := errors.Is(err, gossip.ErrStopped) || ctx.Err() != nil && errors.Is(err, context.Cause(ctx))
	switch {
	case errors.Is(err, gossip.ErrTooFewPeers):
		return fmt.Errorf("%w: %w", err, errNotReplicated)
	case !interrupted || want.timeout == 0:
		return withAdvice(err)
	}
	if why := s.Node.Status().StoreError; want.Stored && (why != nil || want.Replicas == 0) {
		return fmt.Errorf("%w: %w", cmp.Or(why, err), errNotStored)
	}
	return fmt.Errorf("%w: %w", err, errNotReplicated)
}

// write returns the handler of a request that changes a single key.
func (s *Server) write(change func(r *http.Request, key string, want acks) error) http.Handler {
	return jsonHandler(func(r *http.Request) (any, error) {
		query := r.URL.Query()
		want, err := s.parseAcks(query, query.Get("key"))
		if err != nil {
			return nil, err
		}
		err = change(r, query.Get("key"), want)
		return s.withRevision(r.Context(), query.Get("key"), want.Written, err)
	})
}

// persists reports whether the node has a store, and key matches any --keep prefixes, in which "*" stands for any text.
func (s *Server) persists(key string) bool {
	switch keep := s.Config.KeepInfos; {
	case slices.Equal(keep, []string{"-"}):
		return false
	case len(keep) == 0:
		return s.Config.Store != nil
	}
	return slices.ContainsFunc(s.Config.KeepInfos, func(prefix string) bool {
		parts := strings.Split(prefix, "*")
		rest, ok := strings.CutPrefix(key, parts[0])
		for i := 1; ok && i < len(parts); i++ {
			_, rest, ok = strings.Cut(rest, parts[i])
		}
		return ok
	})
}

func (s *Server) put(r *http.Request, key string, want acks) error {
	ttl, err := api.DurationParam(r.URL.Query(), "ttl")
	if err != nil {
		return err
	}
	value, err := s.readValue(r)
	if err != nil {
		return err
	}
	if err := s.checkLimit(r.Context(), key, value); err != nil {
		return err
	}
	return s.await(r.Context(), want, func(ctx context.Context, opts *gossip.WriteOptions) error {
		opts.TTL = ttl
		return s.Node.Put(ctx, key, value, opts)
	})
}

// putDefault sets a key only if it has no value. It writes with the very old timestamp [api.DefaultVersion], so a
// regular value wins over the default even if that value has not reached this node yet.
func (s *Server) putDefault(r *http.Request, key string, want acks) error {
	if ttl, err := api.DurationParam(r.URL.Query(), "ttl"); ttl != 0 || err != nil {
		return errDefaultTTL
	}
	// An existing value is kept, even if it is itself a default. If the client asked for acknowledgments, write the
	// existing value again as the default. That leaves the value unchanged, but gives the request a write whose
	// acknowledgments it can wait for.
	if err := s.reserveValue(r, key); err != nil {
		return err
	}
	value, err := s.Node.GetInfo(key)
	if err == nil && want.timeout == 0 {
		return nil
	}
	if err != nil {
		if value, err = s.readValue(r); err != nil {
			return err
		}
		if err := s.checkLimit(r.Context(), key, value); err != nil {
			return err
		}
	}
	err = s.await(r.Context(), want, func(ctx context.Context, opts *gossip.WriteOptions) error {
		opts.Version = api.DefaultVersion
		if err := s.Node.Put(ctx, key, value, opts); !errors.Is(err, gossip.ErrOldVersion) {
			return err
		}
		return nil // a default loses to every write, so a repair of the key would change nothing
	})
	if _, missing := s.Node.GetInfo(key); missing != nil && (err == nil || isUnconfirmed(err)) {
		return errDeleted
	}
	return err
}

// add writes an entry. It uses AddInfos rather than AddInfo, because only AddInfos returns an error if the node has
// reached its limit on the number of entries.
func (s *Server) add(ctx context.Context, key string, i gossip.Info) error {
	if c, ok := ctx.Value(clientKey{}).(*client); ok && c.checkAbandoned() != nil {
		return errAbandoned
	}
	err := s.Node.AddInfos(ctx, maps.All(map[string]gossip.Info{key: i}))
	return withAdvice(cmp.Or(errors.Unwrap(err), err)) // unwrap to drop the batch summary from the message
}

// limitAdvice says what to do about each value of gossip.LimitError.Limit.
var limitAdvice = map[string]string{
	gossip.LimitBytes: "delete keys (\"gossipd status\" lists the largest prefixes), " +
		"or start all nodes with more memory or a larger --max-bytes",
	gossip.LimitWriterBytes: "delete keys that this node wrote, or start it with a larger --max-writer-bytes",
	gossip.LimitWriteRate:   "write less often, or start this node with a larger --max-write-rate",
}

// infosAdvice matches the library's advice at the limit on entries, which names a field instead of the flag.
var infosAdvice = regexp.MustCompile(`: Limits\.Infos is \d+; delete entries or raise the limit`)

// withAdvice adds the name of the relevant flag to an error about an exceeded limit.
func withAdvice(err error) error {
	limit := new(gossip.LimitError)
	switch {
	case errors.As(err, &limit):
		// The advice replaces the library's, which names no flag. %.0w wraps err without printing it.
		text := strings.Replace(err.Error(), "; delete entries or raise the limit", "", 1)
		return fmt.Errorf("%.0w%s: %s", err, text, limitAdvice[limit.Limit])
	case errors.Is(err, gossip.ErrLimit) && strings.Contains(err.Error(), "Limits.Command"): // there is no type for this error
		return fmt.Errorf("%w: the node is busy: try again, with fewer concurrent writes", err)
	case errors.Is(err, gossip.ErrLimit):
		text := infosAdvice.ReplaceAllString(err.Error(), "")
		return fmt.Errorf("%.0w%s: delete keys, or start all nodes with a larger --max-keys", err, text)
	case errors.Is(err, gossip.ErrTooLarge):
		return fmt.Errorf("%w: use a smaller value, or start all nodes with a larger --max-value", err)
	}
	return err
}

// isUnconfirmed reports whether err means that a write was accepted but not acknowledged as requested.
func isUnconfirmed(err error) bool {
	return errors.Is(err, errNotStored) || errors.Is(err, errNotReplicated)
}

// delete deletes a key. It writes a tombstone even if this node does not have the key, because a write through
// another node may still be on its way. The response nevertheless says that the key was missing.
func (s *Server) delete(r *http.Request, key string, want acks) error {
	_, missing := s.Node.GetInfo(key)
	if missing == nil {
		return s.remove(r.Context(), key, want)
	}

	// The request fails in any case if the node may be missing keys. It does not wait then, because a node that cannot
	// write to its store never starts.
	behind := s.requireAllKeys(r.Context())
	_, missing = s.Node.GetInfo(key) // the key may have arrived during that check
	var err error
	if behind != nil {
		err = withAdvice(s.Node.Delete(r.Context(), key, &gossip.WriteOptions{NoWait: true}))
	} else {
		err = s.remove(r.Context(), key, want)
	}

	switch {
	case errors.Is(err, gossip.ErrBadKey) && (behind != nil || want.Replicas == 0):
		return cmp.Or(behind, missing) // no node has such a key
	case err != nil:
		return err
	case behind != nil:
		return fmt.Errorf("the deletion was accepted, but %w", behind)
	}
	return missing
}

func (s *Server) remove(ctx context.Context, key string, want acks) error {
	return s.await(ctx, want, func(ctx context.Context, opts *gossip.WriteOptions) error {
		return s.Node.Delete(ctx, key, opts)
	})
}

var errNoPrefix = errors.New("empty prefix: to delete all keys, use \"gossipd delete --all\" or ?all=true")

// deleteBatch is the number of deletions that deleteAll runs concurrently, so that they share disk writes and round
// trips.
const deleteBatch = 1024

// deleteAll deletes all non-reserved keys with a prefix. The request's timeout applies to each batch. If a batch is
// not acknowledged, deleteAll deletes the remaining keys without waiting and then returns the error.
//
// A tombstone names one key, so deleteAll cannot delete a key that has not arrived. It therefore fails, after it has
// deleted the keys that it found, if the node may be missing keys.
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
	// The check precedes the snapshot, which would not have the keys that arrive while the deletions make room for them.
	incomplete := s.requireAllKeys(ctx)
	if err := s.reserveSnapshot(r, listedKeyCost); err != nil {
		return nil, err
	}
	var keys []string
	for key, info := range s.Node.Infos(prefix) {
		if !reserved(key) && !limiters.IsReport(key, info) {
			keys = append(keys, strings.Clone(key)) // the original shares its memory with the value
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
	if incomplete != nil {
		return nil, fmt.Errorf("more keys may remain (deleted so far: %d): %w", len(keys), incomplete)
	}
	if len(keys) == 0 && want.Written != (api.Written{}) {
		// The client may be retrying deletions that were never confirmed. The disk and the peers acknowledge a
		// node's writes in order, so deleting one more key, which matches the prefix but does not exist, confirms
		// all the earlier deletions.
		unconfirmed = s.remove(ctx, prefix+"\x00", want)
	}
	return api.Deletion{Written: want.Written, Deleted: len(keys)}, unconfirmed
}

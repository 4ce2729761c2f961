package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

const (
	// The TTL of a hold must be within these bounds, in which the node neither refuses nor shortens it.
	minHoldTTL, maxHoldTTL = 100 * time.Millisecond, 365 * 24 * time.Hour

	// restoreInterval is how often a held key is checked for changes that were made through this node.
	restoreInterval = time.Second
)

var errTooManyHolds = errors.New("too many holds")

// hold sets a key to the body of r, and keeps it set until the client disconnects. The response is a stream that
// reports whenever the key loses or regains that value.
func (s *Server) hold(w http.ResponseWriter, r *http.Request) {
	ctx, c := r.Context(), clientOf(r)
	key := r.URL.Query().Get("key") // FormValue would consume a body that curl has labeled as a form
	h, err := s.readHolder(r, key)
	if err == nil {
		err = s.checkLimit(ctx, key, h.value)
	}
	if err != nil {
		respondError(w, r, err)
		return
	}
	k, err := s.holds.enter(s.Node, key, s.clients.limits.Holds)
	if err != nil {
		respondError(w, r, err)
		return
	}
	defer s.holds.exit(k)
	if err := beginStream(r); err != nil {
		respondError(w, r, err)
		return
	}
	c.release() // from here on, the limit on holds bounds the memory
	if err := k.add(ctx, h); err != nil {
		respondError(w, r, err)
		return
	}
	// The key is kept on a goroutine of its own, because the stream blocks if the client does not read it.
	var keeping sync.WaitGroup
	defer keeping.Wait()
	defer c.cancel()
	keeping.Go(func() {
		every(ctx, restoreInterval, func() bool { k.restore(ctx); return true })
		k.remove(context.WithoutCancel(ctx), h)
	})
	changes, err := s.Node.Watch(ctx, "^"+regexp.QuoteMeta(key)+"$", nil)
	if err != nil {
		respondError(w, r, withAdvice(err))
		return
	}
	// A client whose machine has lost power never closes its connection, and TCP would retransmit a heartbeat for a
	// quarter of an hour. A client gets at least a second, so that one lost packet does not end its hold.
	if conn, ok := socketOf(r).(*net.TCPConn); ok {
		if err := setAckTimeout(conn, max(h.ttl, time.Second)); err != nil && ctx.Err() == nil {
			slog.Warn("a held key may outlive its client's machine by many minutes", "key", key, "err", err)
		}
	}
	w.Header().Set("Connection", "close") // the timeout must not apply to later requests
	stream(w, r, s.holdEvents(key, h, changes), min(heartbeatInterval, h.ttl/3))
}

// readHolder validates a request to hold key, and reads its value.
func (s *Server) readHolder(r *http.Request, key string) (*holder, error) {
	if reserved(key) {
		return nil, errReserved
	}
	ttl, err := api.DurationParam(r.URL.Query(), "ttl")
	if err != nil {
		return nil, err
	}
	if ttl = cmp.Or(ttl, api.DefaultHoldTTL); ttl < minHoldTTL || ttl > maxHoldTTL {
		return nil, fmt.Errorf("invalid ttl %v: specify between %v and 365d", ttl, minHoldTTL)
	}
	limit := min(api.MaxHeldValue, s.maxValue())
	value, err := s.readBody(r, limit, func(size any) error {
		return fmt.Errorf("%w: the value has %v bytes, and the limit for a held key is %d: use a smaller value",
			gossip.ErrTooLarge, size, limit)
	})
	return &holder{value: value, ttl: ttl}, err
}

// holdEvents turns the changes to key into the events for the client of h. The first one is always [api.Held].
func (s *Server) holdEvents(key string, h *holder, changes iter.Seq[gossip.Event]) iter.Seq[api.Hold] {
	line := func(event string, writer gossip.NodeID) api.Hold {
		return api.Hold{Event: event, Key: key, NodeID: uint64(writer), NodeIDStr: uint64(writer), Node: s.Node.NodeName(writer)}
	}
	return func(yield func(api.Hold) bool) {
		last, isLogged := api.Held, false
		if !yield(line(last, s.Node.GetNodeID())) {
			return
		}
		for e := range changes {
			event := api.Overwritten
			switch {
			case e.Kind == gossip.Deleted, e.Kind == gossip.Expired:
				event = e.Kind.String()
			case bytes.Equal(e.Info.Value, h.value):
				event = api.Held
			}
			if event == last {
				continue
			}
			last = event
			shown := line(event, e.Info.NodeID)
			// Log only once, because two nodes that hold one key alternate forever. An expiry has no other writer: this
			// node was paused, or has logged that it refused a refresh.
			if !isLogged && event != api.Held && e.Kind != gossip.Expired {
				isLogged = true
				slog.Warn("a key that a client holds has lost its value; give each client its own key, and stop the client to remove the key",
					"key", key, "event", event, "writer", shown.Node)
			}
			if !yield(shown) {
				return
			}
		}
	}
}

// holds tracks the keys that clients hold. The zero value is ready for use.
type holds struct {
	mu    sync.Mutex
	keys  map[string]*heldKey
	total int // sum of heldKey.requests
}

// enter counts a request to hold key, unless limit requests are already in progress. The caller must pass the result
// to exit.
func (hs *holds) enter(g *gossip.Gossip, key string, limit int) (*heldKey, error) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.total >= limit {
		return nil, fmt.Errorf("%w: the limit is %d: end some, or start this node with a larger --max-holds", errTooManyHolds, limit)
	}
	if hs.keys == nil {
		hs.keys = make(map[string]*heldKey)
	}
	k := hs.keys[key]
	if k == nil {
		k = &heldKey{node: g, key: key, turn: make(chan struct{}, 1)}
		hs.keys[key] = k
	}
	k.requests++
	hs.total++
	return k, nil
}

func (hs *holds) exit(k *heldKey) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.total--
	k.requests--
	if k.requests == 0 {
		delete(hs.keys, k.key)
	}
}

// count returns the number of holds.
func (hs *holds) count() int {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return hs.total
}

// A holder is what one client wants a key to be. It is immutable.
type holder struct {
	value []byte
	ttl   time.Duration
}

// A heldKey is an ephemeral entry that exists for as long as it has a holder, and has the value of the newest one. A
// client that reconnects is therefore not affected when its old connection is found dead.
type heldKey struct {
	node     *gossip.Gossip
	key      string
	requests int // number of requests that refer to this heldKey; guarded by holds.mu

	// turn has an element while a method runs. It guards the fields below, and orders the writes to the key, so that
	// the deletion for a holder that has left cannot overtake the write for one that has arrived.
	turn    chan struct{}
	holders []*holder // oldest first
	written *holder   // the holder whose value the node was last told to refresh; nil if the key has no holder
}

// takeTurn waits until no other method of k is running, and returns the function that ends the turn.
func (k *heldKey) takeTurn() (end func()) {
	k.turn <- struct{}{}
	return func() { <-k.turn }
}

// add makes h the newest holder, and writes its value. If add fails, h is not a holder.
func (k *heldKey) add(ctx context.Context, h *holder) error {
	defer k.takeTurn()()
	err := k.write(ctx, h)
	switch {
	case err == nil:
		k.holders = append(k.holders, h)
	case ctx.Err() != nil: // the write may still take effect, and the node would then refresh it forever
		k.written = h
		k.settle(context.WithoutCancel(ctx))
		return fmt.Errorf("hold %s: %w", api.Printable(k.key), gossip.ErrStopped) // or the client is gone, and reads nothing
	}
	return withAdvice(err)
}

// remove ends the hold of h.
func (k *heldKey) remove(ctx context.Context, h *holder) {
	defer k.takeTurn()()
	k.holders = slices.DeleteFunc(k.holders, func(other *holder) bool { return other == h })
	k.settle(ctx)
}

// restore writes the key again if a client of this node has changed it. The node restores an ephemeral entry that
// other nodes change, but takes any local write as the end of the entry.
func (k *heldKey) restore(ctx context.Context) {
	defer k.takeTurn()()
	k.settle(ctx)
}

// settle gives the key the value of its newest holder, or deletes it if it has none.
//
// It ignores errors. A refused write is counted by the node and repeated by the next call of restore. The other calls
// fail only if the node is stopping, which deletes its ephemeral entries, or has stopped.
func (k *heldKey) settle(ctx context.Context) {
	if len(k.holders) == 0 {
		// Stop the refreshes before looking at the entry. If it is not the held one, someone else has taken over the
		// key, such as the client itself after it has reconnected to another node.
		_ = k.node.Release(ctx, k.key)
		e, err := k.node.Explain(k.key)
		if err == nil && e.Info.Own && e.Info.TTL == k.written.ttl && bytes.Equal(e.Info.Value, k.written.value) {
			_ = k.node.Delete(ctx, k.key, nil)
		}
		k.written = nil
		return
	}
	newest := k.holders[len(k.holders)-1]
	// Leave a recent write by another node to the next refresh, so that two nodes that hold one key do not race.
	if e, err := k.node.Explain(k.key); err == nil && !e.Info.Own && e.Info.Known < newest.ttl/3 && k.written == newest {
		return
	}
	_ = k.write(ctx, newest)
}

// write makes the node refresh the value of h. It sends nothing if the node is already doing that.
func (k *heldKey) write(ctx context.Context, h *holder) error {
	err := k.node.Put(ctx, k.key, h.value, &gossip.WriteOptions{TTL: h.ttl, Ephemeral: true, SkipUnchanged: true})
	if err == nil {
		k.written = h
	}
	return err
}

package server

import (
	"cmp"
	"errors"
	"io"
	"iter"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/limiters"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
)

// toInfo converts an entry for a response. It leaves Text empty for a large value, and writeJSON fills it in.
func (s *Server) toInfo(key string, i gossip.Info) api.Info {
	shown := api.Info{
		Key: key, RawBytes: i.Value, Written: i.Stamp, Expires: i.Expires, Announced: i.Announced,
		NodeID: uint64(i.NodeID), NodeIDStr: uint64(i.NodeID), Node: s.Node.NodeName(i.NodeID),
	}
	if len(i.Value) <= pieceSize && utf8.Valid(i.Value) {
		shown.Text = string(i.Value)
	}
	return shown
}

// reserved reports whether key is reserved for Grapevine's own use. The argument may also be a prefix, in which
// case the result applies to all keys with that prefix.
func reserved(key string) bool {
	kind, _, _ := strings.Cut(key, ":")
	switch kind {
	case gossip.KeyNodeIDPrefix, gossip.KeySuspectPrefix, gossip.KeyBarredPrefix, "duplicate",
		gossip.KeyClusterID, gossip.KeySentinel, gossip.KeySystemConfig,
		"network-uptime": // no node writes it, but a store may hold it
		return true
	}
	return events.IsKey(key)
}

// visible reports whether key should appear when a client lists or watches prefix. Reserved keys are hidden unless
// the prefix itself is reserved, or asks for the keys of events.
func visible(prefix, key string) bool {
	return !reserved(key) || reserved(prefix) || strings.HasPrefix(prefix, events.KeyPrefix)
}

var errReserved = errors.New("the key is reserved for internal use, so clients cannot change it")

// These are the approximate numbers of bytes that a request holds for each entry of its snapshot.
const (
	listedKeyCost  = 32
	watchedKeyCost = 128
)

// reserveValue waits until there is memory for a copy of the value of key.
func (s *Server) reserveValue(r *http.Request, key string) error {
	return clientOf(r).reserveFor(r.Context(), s.clients.values, func() int {
		value, _ := s.Node.GetInfo(key) // a missing key needs no memory
		return len(value)
	})
}

// reserveSnapshot waits until there is memory to iterate over the entries that match the prefix parameter, at a cost
// of perKey bytes each, and to copy one value at a time.
func (s *Server) reserveSnapshot(r *http.Request, perKey int) error {
	return clientOf(r).reserveFor(r.Context(), s.clients.snapshots, func() int {
		size, largest := 0, 0
		for _, i := range s.Node.InfosAfter(r.FormValue("prefix"), "") {
			size, largest = size+perKey, max(largest, len(i.Value))
		}
		return size + largest
	})
}

// lookUp returns the entry that the key parameter names. The error wraps [gossip.ErrNotFound] only if the node has all keys.
func (s *Server) lookUp(r *http.Request) (e gossip.Explanation, err error) {
	if err := s.requireData(r.Context()); err != nil {
		return e, err
	}
	if err := s.reserveValue(r, r.FormValue("key")); err != nil {
		return e, err
	}
	if e, err = s.Node.Explain(r.FormValue("key")); err != nil {
		return e, cmp.Or(s.requireAllKeys(r.Context()), err)
	}
	return e, nil
}

func (s *Server) get(r *http.Request) (any, error) {
	revision, err := s.awaitRevision(r)
	if err != nil {
		return nil, err
	}
	e, err := s.lookUp(r)
	if errors.Is(err, gossip.ErrNotFound) {
		return nil, revisedError{err, revision}
	} else if err != nil {
		return nil, err
	}
	i := s.toInfo(e.Key, e.Info)
	i.Revision = revision
	return i, nil
}

func (s *Server) list(w http.ResponseWriter, r *http.Request) {
	s.writeArray(w, r, func(key string, i gossip.Info) any { return s.toInfo(key, i) })
}

func (s *Server) keys(w http.ResponseWriter, r *http.Request) {
	s.writeArray(w, r, func(key string, _ gossip.Info) any { return key })
}

// writeArray responds with a JSON array that has an element for each entry that matches the prefix parameter. It
// encodes one element at a time, because the whole response may not fit in memory.
func (s *Server) writeArray(w http.ResponseWriter, r *http.Request, element func(string, gossip.Info) any) {
	if err := s.reserveSnapshot(r, listedKeyCost); err != nil {
		writeError(w, r, err.Error(), statusCode(err))
		return
	}
	prefix := r.FormValue("prefix")
	w.Header().Set("Content-Type", "application/json")
	io.WriteString(w, "[")
	comma := ""
	for key, i := range s.Node.Infos(prefix) {
		if !visible(prefix, key) || limiters.HidesReport(prefix, key, i) {
			continue
		}
		io.WriteString(w, comma)
		if writeJSON(w, element(key, i), "") != nil {
			panic(http.ErrAbortHandler) // abort the connection, so that the client notices the truncated list
		}
		comma = ","
	}
	io.WriteString(w, "]\n")
}

func (s *Server) watch(r *http.Request) (iter.Seq[api.Info], error) {
	prefix := r.FormValue("prefix")
	if err := s.reserveSnapshot(r, watchedKeyCost); err != nil {
		return nil, err
	}
	// The mark says that all keys have been sent. The check precedes the snapshot, because later arrivals follow the mark.
	mark := r.FormValue("mark") == "true"
	incomplete := s.requireAllKeys(r.Context())
	changes, err := s.Node.Watch(r.Context(), prefix, &gossip.WatchOptions{Prefix: true, Mark: true})
	if err != nil {
		return nil, err
	}
	if mark && incomplete != nil {
		warn(r.Context(), incomplete)
		mark, changes = false, s.untilAllKeys(r, changes)
	}
	reports := make(limiters.ReportFilter)
	return filterMap(changes, func(e gossip.Event) (api.Info, bool) {
		i := s.toInfo(e.Key, e.Info)
		i.Event, i.Time = e.Kind.String(), i.Written
		switch e.Kind {
		case gossip.Expired:
			i.Time = time.Now()
		case gossip.Replayed:
			clientOf(r).release()
			return i, mark
		}
		return i, visible(prefix, e.Key) && !reports.Hides(prefix, e)
	}), nil
}

// untilAllKeys passes on the changes of the watch r, and cuts that watch off once the node has all keys. The client then
// reconnects, and gets the mark that this watch had to omit.
func (s *Server) untilAllKeys(r *http.Request, changes iter.Seq[gossip.Event]) iter.Seq[gossip.Event] {
	return func(yield func(gossip.Event) bool) {
		var hasAll atomic.Bool
		go every(r.Context(), time.Second, func() bool {
			if s.requireAllKeys(r.Context()) != nil {
				return true
			}
			hasAll.Store(true)
			clientOf(r).cancel()
			return false
		})
		for e := range changes {
			if !yield(e) {
				return
			}
		}
		if hasAll.Load() {
			panic(http.ErrAbortHandler) // a regular end would mean that the daemon is stopping
		}
	}
}

func (s *Server) explain(r *http.Request) (any, error) {
	e, err := s.lookUp(r)
	if err != nil {
		return nil, err
	}
	x := api.Explanation{Info: s.toInfo(e.Key, e.Info), Hops: e.Info.Hops, Taken: e.Taken}
	if e.Peer != (gossip.Peer{}) {
		x.Peer = e.Peer.String()
	}
	return x, nil
}

package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

func (s *Server) toInfo(key string, i gossip.Info) api.Info {
	shown := api.Info{
		Key: key, RawBytes: i.Value, Written: i.Stamp, Expires: i.Expires,
		NodeID: uint64(i.NodeID), NodeIDStr: uint64(i.NodeID), Node: s.Node.NodeName(i.NodeID),
	}
	if utf8.Valid(i.Value) {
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
		"network-uptime": // nodes of earlier releases still write this key
		return true
	}
	return false
}

// visible reports whether key should appear when a client lists or watches prefix. Reserved keys are hidden unless
// the prefix itself is reserved.
func visible(prefix, key string) bool { return !reserved(key) || reserved(prefix) }

var errReserved = errors.New("the key is reserved for internal use: choose another key")

func (s *Server) get(r *http.Request) (any, error) {
	e, err := s.Node.Explain(r.FormValue("key"))
	if err != nil {
		return nil, err
	}
	return s.toInfo(e.Key, e.Info), nil
}

// list responds with a JSON array of entries. It encodes one entry at a time, because the whole response may not
// fit in memory.
func (s *Server) list(w http.ResponseWriter, r *http.Request) {
	prefix := r.FormValue("prefix")
	w.Header().Set("Content-Type", "application/json")
	io.WriteString(w, "[")
	comma := ""
	for key, i := range s.Node.Infos(prefix) {
		if !visible(prefix, key) {
			continue
		}
		text, err := json.Marshal(s.toInfo(key, i))
		if err != nil {
			panic(http.ErrAbortHandler) // abort the connection, so that the client notices the truncated list
		}
		if _, err := fmt.Fprintf(w, "%s%s", comma, text); err != nil {
			return
		}
		comma = ","
	}
	io.WriteString(w, "]\n")
}

func (s *Server) keys(r *http.Request) (any, error) {
	prefix := r.FormValue("prefix")
	keys := []string{}
	for key := range s.Node.Infos(prefix) {
		if visible(prefix, key) {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

func (s *Server) watch(r *http.Request) (iter.Seq[api.Info], error) {
	prefix := r.FormValue("prefix")
	opts := &gossip.WatchOptions{Prefix: true, Mark: r.FormValue("mark") == "true"}
	events, err := s.Node.Watch(r.Context(), prefix, opts)
	if err != nil {
		return nil, err
	}
	return filterMap(events, func(e gossip.Event) (api.Info, bool) {
		i := s.toInfo(e.Key, e.Info)
		i.Event, i.Time = e.Kind.String(), i.Written
		if e.Kind == gossip.Expired {
			i.Time = time.Now()
		}
		return i, visible(prefix, e.Key)
	}), nil
}

func (s *Server) explain(r *http.Request) (any, error) {
	e, err := s.Node.Explain(r.FormValue("key"))
	if err != nil {
		return nil, err
	}
	x := api.Explanation{Info: s.toInfo(e.Key, e.Info), Hops: e.Info.Hops, Taken: e.Taken}
	if e.Peer != (gossip.Peer{}) {
		x.Peer = e.Peer.String()
	}
	return x, nil
}

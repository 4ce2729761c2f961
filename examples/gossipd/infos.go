package main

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

	"github.com/grapevine-go/grapevine/gossip"
)

type info struct {
	Event     string    `json:"event,omitempty"` // of a watch: added, updated, deleted, expired or replayed
	Time      time.Time `json:"time,omitzero"`   // of that event
	Key       string    `json:"key"`
	Text      string    `json:"text,omitempty"`               // the value, if it is UTF-8
	RawBytes  []byte    `json:"raw_bytes"`                    // the value in base64
	NodeID    uint64    `json:"node_id"`                      // of the node that wrote it
	Node      string    `json:"node,omitempty"`               // its name
	NodeIDStr uint64    `json:"node_id_str,string,omitempty"` // jq and JavaScript round NodeID
	Written   time.Time `json:"written"`
	Expires   time.Time `json:"expires,omitzero"` // left out: never
}

func (a *api) info(key string, i gossip.Info) info {
	shown := info{
		Key: key, RawBytes: i.Value, Written: i.Stamp, Expires: i.Expires,
		NodeID: uint64(i.NodeID), NodeIDStr: uint64(i.NodeID), Node: a.g.NodeName(i.NodeID),
	}
	if utf8.Valid(i.Value) {
		shown.Text = string(i.Value)
	}
	return shown
}

// reserved reports whether a key, or all keys with a prefix, belong to the network itself.
func reserved(key string) bool {
	kind, _, _ := strings.Cut(key, ":")
	switch kind {
	case gossip.KeyNodeIDPrefix, gossip.KeySuspectPrefix, gossip.KeyBarredPrefix, "duplicate",
		gossip.KeyClusterID, gossip.KeySentinel, gossip.KeySystemConfig,
		"network-uptime": // released nodes still write it
		return true
	}
	return false
}

// shown reports whether a list or watch of prefix has key. Reserved keys have to be asked for.
func shown(prefix, key string) bool { return !reserved(key) || reserved(prefix) }

var errReserved = errors.New("the network itself uses this key: choose another one")

func (a *api) get(r *http.Request) (any, error) {
	e, err := a.g.Explain(r.FormValue("key"))
	if err != nil {
		return nil, err
	}
	return a.info(e.Key, e.Info), nil
}

// list serves a JSON array, one info after the other, since all may take more memory than there is.
func (a *api) list(w http.ResponseWriter, r *http.Request) {
	prefix := r.FormValue("prefix")
	w.Header().Set("Content-Type", "application/json")
	io.WriteString(w, "[")
	comma := ""
	for key, i := range a.g.Infos(prefix) {
		if !shown(prefix, key) {
			continue
		}
		text, err := json.Marshal(a.info(key, i))
		if err != nil {
			panic(http.ErrAbortHandler) // the client sees that the list is not complete
		}
		if _, err := fmt.Fprintf(w, "%s%s", comma, text); err != nil {
			return
		}
		comma = ","
	}
	io.WriteString(w, "]\n")
}

func (a *api) keys(r *http.Request) (any, error) {
	prefix := r.FormValue("prefix")
	keys := []string{}
	for key := range a.g.Infos(prefix) {
		if shown(prefix, key) {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

func (a *api) watch(r *http.Request) (iter.Seq[info], error) {
	prefix := r.FormValue("prefix")
	opts := &gossip.WatchOptions{Prefix: true, Mark: r.FormValue("mark") == "true"}
	events, err := a.g.Watch(r.Context(), prefix, opts)
	if err != nil {
		return nil, err
	}
	return each(events, func(e gossip.Event) (info, bool) {
		i := a.info(e.Key, e.Info)
		i.Event, i.Time = e.Kind.String(), i.Written
		if e.Kind == gossip.Expired {
			i.Time = time.Now()
		}
		return i, shown(prefix, e.Key)
	}), nil
}

type explanation struct {
	info
	Hops  int       `json:"hops"`           // links crossed; 0: written here
	Peer  string    `json:"peer,omitempty"` // that sent it
	Taken time.Time `json:"taken,omitzero"` // when it came
}

func (a *api) explain(r *http.Request) (any, error) {
	e, err := a.g.Explain(r.FormValue("key"))
	if err != nil {
		return nil, err
	}
	x := explanation{info: a.info(e.Key, e.Info), Hops: e.Info.Hops, Taken: e.Taken}
	if e.Peer != (gossip.Peer{}) {
		x.Peer = e.Peer.String()
	}
	return x, nil
}

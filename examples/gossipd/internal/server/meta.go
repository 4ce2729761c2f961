package server

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/storage"
)

// MaxMeta returns the size in bytes of the largest metadata of a node with the given --max-value, which is 0 for the
// default. The node's descriptor is itself a value, and needs room for its other fields.
func MaxMeta(maxValue int) int { return min(gossip.MaxMeta, cmp.Or(maxValue, api.DefaultMaxValue)/2) }

// MetaSizeError returns the error for metadata whose size exceeds limit, a result of [MaxMeta]. It wraps
// [gossip.ErrTooLarge].
func MetaSizeError(size any, limit int) error {
	advice := "put larger data into a key"
	if limit < gossip.MaxMeta {
		advice = "raise --max-value on all nodes, or " + advice
	}
	return fmt.Errorf("%w: the metadata has %v bytes, and the limit is %d: %s", gossip.ErrTooLarge, size, limit, advice)
}

const (
	metaKey     = "gossipd.meta" // key of the storedMeta in the node's store
	metaVersion = 1              // format of the storedMeta
)

// A storedMeta is metadata that a client has set. It applies only while the settings are those under which it was
// set. Otherwise, a change to the config file would have no effect on a node whose metadata was once set by hand.
type storedMeta struct {
	Version    int    `json:"version"`
	Configured []byte `json:"configured"` // Server.Meta at the time
	Current    []byte `json:"current"`
}

// initialMeta returns the metadata that the node starts with: what a client has last set, if that still applies, and
// otherwise s.Meta.
func (s *Server) initialMeta(ctx context.Context) ([]byte, error) {
	if s.Config.Store == nil {
		return s.Meta, nil
	}
	data, err := s.Config.Store.Get(ctx, metaKey)
	var stored storedMeta
	switch {
	case errors.Is(err, storage.ErrNotFound):
		return s.Meta, nil
	case err != nil && !errors.Is(err, storage.ErrDamaged):
		return nil, fmt.Errorf("load the metadata: %w: check the disk", err)
	case err != nil || json.Unmarshal(data, &stored) != nil || stored.Version != metaVersion:
		slog.Warn("ignored the stored metadata, which is damaged or has an unknown format; set it again with \"gossipd meta --set\"")
		return s.Meta, nil
	case bytes.Equal(stored.Configured, s.Meta) && len(stored.Current) <= MaxMeta(s.Config.Limits.Value):
		slog.Info("restored the metadata that was set with \"gossipd meta --set\"", "bytes", len(stored.Current))
		return stored.Current, nil
	}
	slog.Warn("discarded the metadata that was set with \"gossipd meta --set\", because --meta, --meta-file or --max-value has changed")
	// Without the deletion, the metadata would return if the settings were changed back.
	if err := s.Config.Store.Delete(ctx, metaKey); err != nil {
		return nil, fmt.Errorf("discard the stored metadata: %w: check the disk", err)
	}
	return s.Meta, nil
}

var errMetaNotStored = errors.New("the metadata was published but is not on disk, so a restart may undo the change: " +
	"check the disk, and set it again")

// setMeta replaces this node's metadata with the body of r, and persists it if the node has a store.
func (s *Server) setMeta(r *http.Request) (any, error) {
	limit := MaxMeta(s.Config.Limits.Value)
	meta, err := s.readBody(r, limit, func(size any) error { return MetaSizeError(size, limit) })
	if err != nil {
		return nil, err
	}
	// Take turns, so that concurrent requests publish and persist in the same order.
	select {
	case s.metaTurn <- struct{}{}:
		defer func() { <-s.metaTurn }()
	case <-r.Context().Done():
		return nil, fmt.Errorf("set the metadata: %w", gossip.ErrStopped) // or the client is gone, and reads nothing
	}
	if err := clientOf(r).checkAbandoned(); err != nil {
		return nil, err
	}
	if err := s.publishDescriptor(meta); err != nil {
		return nil, withAdvice(err)
	}
	ctx := context.WithoutCancel(r.Context()) // what has been published must be persisted, even if the client is gone
	if s.Config.Store != nil {
		data, _ := json.Marshal(storedMeta{Version: metaVersion, Configured: s.Meta, Current: meta}) // cannot fail for bytes
		if err := s.Config.Store.Put(ctx, metaKey, data); err != nil {
			return nil, fmt.Errorf("%w: %w", err, errMetaNotStored)
		}
	}
	slog.Info("changed this node's metadata", "bytes", len(meta))
	// Wait until the member list has the change, so that the client's next request sees it.
	return api.Written{Stored: s.Config.Store != nil}, s.Node.Sync(ctx)
}

// meta returns the metadata of the member that the node parameter names, or of this node if there is no such parameter.
func (s *Server) meta(r *http.Request) (any, error) {
	id := s.Node.GetNodeID()
	if query := r.URL.Query(); query.Has("node") {
		if query.Get("node") == "" {
			return nil, errNoNode
		}
		id = s.nodeID(query.Get("node"))
	}
	if m, ok := s.Members.Member(id); ok {
		return toMeta(m), nil
	}
	if id == s.Node.GetNodeID() {
		return nil, fmt.Errorf("%w: %s", errMissingKeys, cmp.Or(notReady(s.Node, true), reasonStarting))
	}
	return nil, cmp.Or(s.requireData(r.Context()), errNoMember)
}

func toMeta(m members.Member) api.Meta {
	raw := append([]byte{}, m.Meta()...) // never null in JSON
	return api.Meta{NodeID: uint64(m.NodeID), NodeIDStr: uint64(m.NodeID), Node: m.Name, Text: textOf(raw), RawBytes: raw}
}

// textOf returns value as a string if it is valid UTF-8, and "" otherwise.
func textOf(value []byte) string {
	if !utf8.Valid(value) {
		return ""
	}
	return string(value)
}

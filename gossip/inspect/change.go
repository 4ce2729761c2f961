package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// An Action is a custom button on the page.
type Action struct {
	Name string // the button's label, which must be unique among the Actions

	// If Each is true, the button appears in every member's row, and Do receives that member's ID. If it is false,
	// the page has a single button and Do receives 0.
	Each bool

	// Do is called once per click, on the request's goroutine, and may block. The context is canceled if the
	// browser abandons the request. If Do returns an error, the page displays it.
	Do func(ctx context.Context, node gossip.NodeID) error
}

// maxBody is the maximum size of a POST request body, in bytes.
const maxBody = 1 << 20

// writeTimeout limits the wait for the node to accept or refuse a write. A node that is not running yet does neither.
const writeTimeout = 10 * time.Second

var errWriteTimeout = fmt.Errorf("the node has not accepted the change within %v, but may still do so", writeTimeout)

// A statusError rejects a request with a specific HTTP status code.
type statusError struct {
	error
	status int
}

// post handles a submitted form. On success it redirects to a page that shows the result. On failure it renders the
// page with the error message.
func (h *handler) post(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	location, err := h.change(r)
	if err == nil {
		w.Header().Set("Location", location)
		w.WriteHeader(http.StatusSeeOther)
		return
	}
	status := http.StatusUnprocessableEntity
	if why, ok := errors.AsType[statusError](err); ok {
		status = why.status
		// Discard the form. Otherwise a cross-origin request could get the page to show it prefilled, ready for the
		// user to submit.
		r.Body = http.NoBody
	}
	h.respond(w, r, status, "text/html; charset=utf-8", h.forClient(r).page(r, err.Error()))
}

// change performs the write, delete or action that a POST request asks for. It returns the relative URL of the page
// that shows the result.
func (h *handler) change(r *http.Request) (location string, err error) {
	if h.guard.CheckOrigin(r) != nil {
		return "", statusError{crossOriginError(r), http.StatusForbidden}
	}
	if err := h.checkPrivate(r); err != nil {
		return "", statusError{err, http.StatusForbidden}
	}
	if !h.allow(r) {
		return "", statusError{errors.New("you are not allowed to make changes on this page"), http.StatusForbidden}
	}
	var large *http.MaxBytesError
	if err := r.ParseForm(); errors.As(err, &large) {
		return "", statusError{fmt.Errorf("the request is larger than %s bytes", count(maxBody)), http.StatusRequestEntityTooLarge}
	} else if err != nil {
		return "", statusError{err, http.StatusBadRequest}
	}
	// A form field cannot hold every key, because browsers remove or replace line breaks and NUL in it. The forms for the
	// selected entry therefore name no key, and mean the one in the URL.
	form, at := r.PostForm, r.URL.Query()
	ctx, cancel := context.WithTimeoutCause(r.Context(), writeTimeout, errWriteTimeout)
	defer cancel()
	switch {
	case form.Has("act"): // a node ID and an action name, as in "3 Stop"
		node, name, _ := strings.Cut(form.Get("act"), " ")
		id, _ := strconv.ParseUint(node, 10, 64)
		return "./?" + r.URL.RawQuery, h.act(r.Context(), name, gossip.NodeID(id))
	case form.Has("delete"):
		key, part := cmp.Or(form.Get("delete"), at.Get("key")), "#infos"
		if isSystemKey(key) { // the user clicked a member's Forget button
			part = "#network"
		}
		at.Del("key")
		return "./?" + at.Encode() + part, h.delete(ctx, key)
	case form.Has("value"):
		ttl, err := parseTTL(form.Get("ttl"))
		if err != nil {
			return "", err
		}
		key, value := at.Get("key"), strings.ReplaceAll(form.Get("value"), "\r\n", "\n") // browsers send line breaks as CRLF
		if form.Has("key") {
			key = form.Get("key")
		}
		if syskeys.IsOwn(key) {
			return "", fmt.Errorf("%w; choose another key", errReserved(key))
		}
		return "./?key=" + url.QueryEscape(key) + "#info", h.g.Put(ctx, key, []byte(value), &gossip.WriteOptions{TTL: ttl})
	}
	return "", errors.New("the form has no value, delete or act field")
}

// parseTTL parses the TTL of a form. It accepts the words with which the page describes an entry that has none.
func parseTTL(text string) (time.Duration, error) {
	compact := strings.Join(strings.Fields(text), "")
	if compact == "" || strings.EqualFold(compact, "none") || strings.EqualFold(compact, "never") {
		return 0, nil
	}
	ttl, err := time.ParseDuration(longUnits.ReplaceAllStringFunc(compact, inHours))
	if err != nil || ttl < 0 {
		return 0, fmt.Errorf("the TTL must be none, or a positive number with a unit, such as 90s, 24h or 7d, not %.40q", text)
	}
	return ttl, nil
}

// longUnits matches durations in days and weeks, which time.ParseDuration does not accept.
var longUnits = regexp.MustCompile(`[0-9.]+[dw]`)

// inHours converts a duration such as "7d" or "2w" to hours. It returns malformed input unchanged, for
// time.ParseDuration to reject.
func inHours(text string) string {
	n, err := strconv.ParseFloat(text[:len(text)-1], 64)
	if err != nil {
		return text
	}
	if text[len(text)-1] == 'w' {
		n *= 7
	}
	return strconv.FormatFloat(24*n, 'f', -1, 64) + "h"
}

// errReserved is the error of a change to one of the node's own keys. The error of package gossip advises Go calls, which
// the user of a browser cannot make.
func errReserved(key string) error {
	return fmt.Errorf("the key %q is reserved for the node's own use", key)
}

// forget removes a member that has failed or is banned. A member that has just been banned has not failed yet, so
// Gossip.Delete would refuse its descriptor. The members.View, if there is one, also removes a member whose descriptor has
// already expired.
func (h *handler) forget(ctx context.Context, id gossip.NodeID) error {
	_, err := h.g.GetInfo(syskeys.Ban(uint64(id)))
	isBanned := err == nil
	if view := h.view(); view != nil {
		if m, _ := view.Member(id); isBanned || m.State == members.StateFailed {
			if err := view.Forget(id); !errors.Is(err, gossip.ErrNotFound) {
				return err
			}
		}
	} else if isBanned {
		return hook.Of(h.g).Forget(uint64(id))
	}
	err = h.g.Delete(ctx, gossip.MakeNodeIDKey(id), nil)
	if errors.Is(err, gossip.ErrBadKey) {
		return fmt.Errorf("%s has not failed; only a member that has failed or is banned can be forgotten", label(id, h.g.NodeName(id)))
	}
	return err
}

// delete deletes the entry under key. If that is the descriptor of another node (the entry that makes the node a member), it
// forgets the member.
func (h *handler) delete(ctx context.Context, key string) error {
	if id, ok := syskeys.ParseNode(key, syskeys.DescriptorPrefix); ok && gossip.NodeID(id) != h.g.GetNodeID() {
		return h.forget(ctx, gossip.NodeID(id))
	}
	err := h.g.Delete(ctx, key, nil)
	if errors.Is(err, gossip.ErrBadKey) && syskeys.IsOwn(key) {
		return errReserved(key)
	}
	if err != nil {
		return err
	}
	if _, err := h.g.GetInfo(key); err == nil && syskeys.IsReserved(key) {
		return errReserved(key)
	}
	return nil
}

// crossOriginError explains why r failed the cross-origin check. If the cause could be a reverse proxy that
// rewrites the Host header, the error says how to configure the proxy's origin.
func crossOriginError(r *http.Request) error {
	origin := r.Header.Get("Origin")
	if origin == "" || origin == "null" || r.Header.Get("Sec-Fetch-Site") != "" {
		return errors.New("cross-origin request rejected")
	}
	return fmt.Errorf("cross-origin request rejected: origin %.200s does not match host %.200s. If a reverse proxy "+
		"serves this page at that origin, add it to the trusted origins: --trusted-origins for gossipd, "+
		"or inspect.Options.TrustedOrigins", origin, r.Host)
}

// act runs the Action with the given name. For an Action that is not per-member, node is 0.
func (h *handler) act(ctx context.Context, name string, node gossip.NodeID) error {
	for _, a := range h.opts.Actions {
		if a.Name == name && a.Each == (node != 0) {
			if err := a.Do(ctx, node); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		}
	}
	return fmt.Errorf("unknown action %q", name)
}

func (h *handler) allow(r *http.Request) bool { return h.opts.Allow != nil && h.opts.Allow(r) }

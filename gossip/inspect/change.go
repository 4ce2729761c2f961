package inspect

import (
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
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// Action is a button of the page.
type Action struct {
	Name string // text of the button, which no other Action may have

	// Each gives every member a button, and Do its ID. Otherwise, there is one button for the page,
	// and Do gets 0.
	Each bool

	// Do is called once for each click, on the goroutine of the request, and may block. ctx ends
	// when the browser gives up. The page shows the text of an error.
	Do func(ctx context.Context, node gossip.NodeID) error
}

// maxBody is how many bytes a request may have that changes something.
const maxBody = 1 << 20

type refused struct {
	error
	status int
}

// post changes something, and answers with the address of a page that shows it, or with the page
// and the error.
func (h *handler) post(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	location, err := h.change(r)
	if err == nil {
		w.Header().Set("Location", location)
		w.WriteHeader(http.StatusSeeOther)
		return
	}
	status := http.StatusUnprocessableEntity
	var why refused
	if errors.As(err, &why) {
		status = why.status
		r.Body = http.NoBody // the page must not offer what another site wants to write
	}
	h.answer(w, r, status, "text/html; charset=utf-8", h.page(r, err.Error()))
}

// change does what a POST request asks for, and returns the address of the page that shows the
// result, relative to that of the page.
func (h *handler) change(r *http.Request) (location string, err error) {
	if h.sites.Check(r) != nil {
		return "", refused{otherSite(r), http.StatusForbidden}
	}
	if !h.allow(r) {
		return "", refused{errors.New("you may not change anything here"), http.StatusForbidden}
	}
	var large *http.MaxBytesError
	if err := r.ParseForm(); errors.As(err, &large) {
		return "", refused{fmt.Errorf("more than %s bytes", count(maxBody)), http.StatusRequestEntityTooLarge}
	} else if err != nil {
		return "", refused{err, http.StatusBadRequest}
	}
	form := r.PostForm
	switch {
	case form.Has("act"): // "3 Stop": node 3 and the name of the Action
		node, name, _ := strings.Cut(form.Get("act"), " ")
		id, _ := strconv.ParseUint(node, 10, 64)
		return "./?" + r.URL.RawQuery, h.act(r.Context(), name, gossip.NodeID(id))
	case form.Has("delete"):
		key, at, part := form.Get("delete"), r.URL.Query(), "#infos"
		if isNetworkKey(key) { // a member was forgotten
			part = "#network"
		}
		at.Del("key")
		return "./?" + at.Encode() + part, h.delete(key)
	case form.Has("value"):
		var ttl time.Duration
		if text := strings.ReplaceAll(form.Get("ttl"), " ", ""); text != "" {
			if ttl, err = time.ParseDuration(longUnits.ReplaceAllStringFunc(text, inHours)); err != nil {
				return "", fmt.Errorf("a lifetime is a number with a unit, such as 90s, 24h or 7d, not %q", text)
			}
		}
		key, value := form.Get("key"), strings.ReplaceAll(form.Get("value"), "\r\n", "\n") // browsers send CRLF
		return "./?key=" + url.QueryEscape(key) + "#info", h.g.AddInfo(key, []byte(value), ttl)
	}
	return "", errors.New("the request does not say what to change")
}

// longUnits finds days and weeks, which time.ParseDuration does not know.
var longUnits = regexp.MustCompile(`[0-9.]+[dw]`)

// inHours converts days or weeks to hours. It returns a malformed number as it is, and time.ParseDuration
// refuses that.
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

// delete deletes an info. That of a failed member may have expired: the View then forgets the member.
func (h *handler) delete(key string) error {
	id, isDescriptor := syskeys.ParseNode(key, gossip.KeyNodeIDPrefix+":")
	if view := h.opts.History.members(); view != nil && isDescriptor && gossip.NodeID(id) != h.g.GetNodeID() {
		if err := view.Forget(gossip.NodeID(id)); !errors.Is(err, gossip.ErrNotFound) {
			return err
		}
	}
	return h.g.DeleteInfo(key)
}

// otherSite describes a request that comes from another site, or from this page through a proxy.
func otherSite(r *http.Request) error {
	origin := r.Header.Get("Origin")
	if origin == "" || origin == "null" || r.Header.Get("Sec-Fetch-Site") != "" {
		return errors.New("the request comes from another site")
	}
	return fmt.Errorf("the request comes from %.200s, which is another site than %.200s. If both are this page, "+
		"because a proxy is between them, add the first to the trusted origins of this program: --trusted-origins of "+
		"gossipd, or Options.TrustedOrigins of package inspect", origin, r.Host)
}

// act calls the Action with a name. node is 0 for one of the page.
func (h *handler) act(ctx context.Context, name string, node gossip.NodeID) error {
	for _, a := range h.opts.Actions {
		if a.Name == name && a.Each == (node != 0) {
			if err := a.Do(ctx, node); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		}
	}
	return fmt.Errorf("there is no button %q", name)
}

func (h *handler) allow(r *http.Request) bool { return h.opts.Allow != nil && h.opts.Allow(r) }

package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/conns"
)

// A write gets its timestamp when the node accepts it. Suppose that a daemon is paused, and its client gives up and writes a
// newer value through another daemon. When the first daemon resumes, the old request is still in its socket, and would win.
//
// net/http notices a closed connection only concurrently with the handler, so the code in this file asks the socket before
// each change. It does so only for a request with [api.HeaderDropIfClosed], because a script may send its request and
// close without waiting for the response.

var errAbandoned = errors.New("the request was dropped because its client has closed the connection: " +
	"keep it open until the response arrives, or omit the header " + api.HeaderDropIfClosed)

// dropAbandoned passes requests on to h, except for the changes that their clients have abandoned.
func dropAbandoned(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch value := r.Header.Get(api.HeaderDropIfClosed); {
		case value == "", strings.EqualFold(value, "false"), r.Method == http.MethodGet, r.Method == http.MethodHead:
		case !strings.EqualFold(value, "true"):
			w.Header().Add(api.HeaderWarning, fmt.Sprintf("invalid %s %+.40q: specify true or false", api.HeaderDropIfClosed, value))
		default:
			c := clientOf(r)
			c.mustBeOpen = socketOf(r)
			if err := c.checkAbandoned(); err != nil {
				respondError(w, r, err)
				return
			}
			r = r.WithContext(untilAbandoned(r.Context()))
		}
		h.ServeHTTP(w, r)
	})
}

// despiteClose gives a request without [api.HeaderDropIfClosed] minTimeout before it can be canceled. The write of a script that
// sends and closes would otherwise be lost whenever net/http notices the close first.
func despiteClose(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if clientOf(r).mustBeOpen != nil {
			h.ServeHTTP(w, r)
			return
		}
		ctx, cancel := context.WithCancelCause(context.WithoutCancel(r.Context()))
		defer cancel(nil)
		timer := time.AfterFunc(minTimeout, func() {
			context.AfterFunc(r.Context(), func() { cancel(context.Cause(r.Context())) })
		})
		defer timer.Stop()
		h.ServeHTTP(w, r.WithContext(ctx))
	})
}

// checkAbandoned cancels the request and returns errAbandoned if its client has abandoned it.
func (c *client) checkAbandoned() error {
	if c.mustBeOpen == nil || !conns.IsClosedByPeer(c.mustBeOpen) {
		return nil
	}
	c.cancel()
	return errAbandoned
}

// untilAbandoned returns a context whose Err method first calls checkAbandoned for the request that ctx derives from. The
// node calls Err before it accepts a write. A context that is derived from the result must be wrapped again.
func untilAbandoned(ctx context.Context) context.Context {
	if c, ok := ctx.Value(clientKey{}).(*client); ok && c.mustBeOpen != nil {
		return checkingContext{ctx, c}
	}
	return ctx
}

type checkingContext struct {
	context.Context
	client *client
}

func (ctx checkingContext) Err() error {
	if ctx.Context.Err() == nil {
		_ = ctx.client.checkAbandoned() // cancels the context
	}
	return ctx.Context.Err()
}

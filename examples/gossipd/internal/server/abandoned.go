package server

import (
	"context"
	"errors"
	"net/http"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/conns"
)

// A write gets its timestamp when the node accepts it. Suppose that a daemon is paused, and its client gives up and writes a
// newer value through another daemon. When the first daemon resumes, the old request is still in its socket, and would win.
//
// net/http notices a closed connection only concurrently with the handler, so the code in this file asks the socket before
// each change. A client that has closed only its sending direction counts as gone, because TCP does not tell the two apart.

var errAbandoned = errors.New("the request was dropped because its client has closed the connection: " +
	"keep both directions open until the response arrives")

// dropAbandoned passes requests on to h, except for the changes that their clients have abandoned.
func dropAbandoned(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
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

package server

import (
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"strings"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/limiters"
)

// maxWarnings is the number of warnings that a response lists. Clients and proxies limit the size of the headers.
const maxWarnings = 5

// warn adds a warning to the response to the request that ctx derives from. It does nothing if err is nil.
func warn(ctx context.Context, err error) {
	c, ok := ctx.Value(clientKey{}).(*client)
	if !ok || err == nil {
		return
	}
	switch n := len(c.Header().Values(api.HeaderWarning)); {
	case n < maxWarnings:
		var text strings.Builder
		io.WriteString(api.ASCIIWriter{W: &text}, err.Error())
		c.Header().Add(api.HeaderWarning, text.String())
	case n == maxWarnings:
		c.Header().Add(api.HeaderWarning, "further warnings were omitted")
	}
}

// checkLimit returns an error if the entry is a tenant's limit that is not a rate. If the entry only looks like a mistake, it
// adds a warning to the response.
func (s *Server) checkLimit(ctx context.Context, key string, value []byte) error {
	err := s.limiters.CheckLimit(key, value)
	if errors.Is(err, limiters.ErrMalformed) {
		return fmt.Errorf("nothing was written, because %w", err)
	}
	warn(ctx, err)
	return nil
}

// limitWarningSection returns a section of the status page if the page shows a limit that has no effect, as it does after
// the user has saved one.
func (s *Server) limitWarningSection(r *http.Request) []byte {
	if r.PostForm.Has("value") {
		warn(r.Context(), s.limiters.CheckLimit(r.PostForm.Get("key"), []byte(r.PostForm.Get("value"))))
	}
	key := r.URL.Query().Get("key")
	value, missing := s.Node.GetInfo(key)
	err := s.limiters.CheckLimit(key, value)
	if missing != nil || err == nil {
		return nil
	}
	return []byte(`<section aria-label="Warning"><p>Warning: <bdi>` + html.EscapeString(err.Error()) + "</bdi></p></section>\n\n")
}

package server

import (
	"bytes"
	"compress/gzip"
	"errors"
	"html"
	"io"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strconv"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/advice"
	"github.com/grapevine-go/grapevine/gossip"
)

var (
	// pageAdvice matches the parts of the status page that give advice. The page escapes the user's data, which
	// therefore cannot imitate these tags.
	pageAdvice = regexp.MustCompile(`(?s)<section id="(?:verdict|memory|refusals|counters)".*?</section>|<p id="trouble".*?</p>`)

	// pageText matches a tag and the text that follows it.
	pageText = regexp.MustCompile(`<[^>]*>[^<]+`)
)

// pageSections returns the sections that gossipd adds to the status page.
func (s *Server) pageSections(r *http.Request) []byte {
	return slices.Concat(s.limiters.Section(), s.rooms.Section(), s.limitWarningSection(r))
}

// guardJSON returns a handler that gives the JSON of the status page the checks of the control API. Like the page, it goes by
// the last element of the path, because a proxy may pass on its own prefix.
func (s *Server) guardJSON(page http.Handler) http.Handler {
	info := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := s.lookUp(r); err != nil && !errors.Is(err, gossip.ErrNotFound) {
			respondError(w, r, err)
			return
		}
		page.ServeHTTP(w, r)
	})
	guarded := map[string]http.Handler{
		"state.json": checkParams(page),
		"infos.json": checkParams(requiring(s.requireAllKeys, page), "q", "after"),
		"info.json":  checkParams(info, "key"),
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := page
		if _, name := path.Split(r.URL.Path); guarded[name] != nil && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
			h = guarded[name]
		}
		h.ServeHTTP(w, r)
	})
}

// translatePage returns a handler that serves the status page of h with its advice in the terms of gossipd. It adds
// the given sections before the entries.
func translatePage(h http.Handler, sections func(*http.Request) []byte) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" {
			h.ServeHTTP(w, r)
			return
		}
		page := &bufferedResponse{ResponseWriter: w, status: http.StatusOK}
		h.ServeHTTP(page, r)

		const entries = `<section id="infos"`
		added := []byte(entries)
		if page.status != http.StatusForbidden { // another origin must not see the names of rooms and tenants
			added = append(sections(r), entries...)
		}
		translate := func(page []byte) []byte { return bytes.Replace(translateHTML(page), []byte(entries), added, 1) }
		text := page.body.Bytes()
		if w.Header().Get("Content-Encoding") == "gzip" {
			text = translateCompressed(text, translate)
		} else {
			text = translate(text)
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(text)))
		w.WriteHeader(page.status)
		w.Write(text) // fails only if the client disconnected
	})
}

// translateHTML translates the advice in the status page, except for the user's data, which the page encloses in
// the element bdi.
func translateHTML(page []byte) []byte {
	return pageAdvice.ReplaceAllFunc(page, func(part []byte) []byte {
		return pageText.ReplaceAllFunc(part, func(element []byte) []byte {
			tag, escaped, _ := bytes.Cut(element, []byte(">"))
			text := html.UnescapeString(string(escaped))
			translated := advice.Translate(text)
			if translated == text || bytes.HasPrefix(tag, []byte("<bdi")) {
				return element
			}
			return []byte(string(tag) + ">" + html.EscapeString(translated))
		})
	})
}

// translateCompressed applies translate to a page that is compressed with gzip. It returns a page that it cannot
// read unchanged.
func translateCompressed(page []byte, translate func([]byte) []byte) []byte {
	r, err := gzip.NewReader(bytes.NewReader(page))
	if err != nil {
		return page
	}
	text, err := io.ReadAll(r)
	if err != nil {
		return page
	}

	// The level is valid, and writes to a buffer cannot fail.
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	w.Write(translate(text))
	w.Close()
	return out.Bytes()
}

// A bufferedResponse holds back the status and the body of a response.
type bufferedResponse struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

func (b *bufferedResponse) WriteHeader(status int) { b.status = status }

func (b *bufferedResponse) Write(text []byte) (int, error) { return b.body.Write(text) }

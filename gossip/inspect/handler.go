package inspect

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/platform/privatehttp"
)

// Options configures a [Handler]. A nil *Options is equivalent to the zero value.
type Options struct {
	// Private declares that only operators can reach the listener that serves the page, as with "127.0.0.1:9090", and that no
	// proxy forwards the requests of others to it. The page then shows keys, values and the text of errors to its clients. By
	// default it hides them from every client that Allow does not accept.
	//
	// A private page still hides them, and refuses changes regardless of Allow, if a request comes from a page of another
	// origin, or if its Host is not "localhost", a loopback address, the listener's IP address or a host of TrustedOrigins.
	Private bool

	// HideValues lists key prefixes, such as "secret:", whose values no client may see, not even an operator. The page and
	// the JSON still list the keys, but omit the values and their sizes. The empty prefix hides all values. The prefix "node:"
	// hides the members' metadata. With any prefix, the page also omits the text of the errors that call handlers and codecs
	// return, because it may quote a value.
	HideValues []string

	// Allow reports whether a request may write and delete entries, use Actions, and see the entries although the page is not
	// Private. If Allow is nil, the page is read-only. To let a client read but not write, accept only its GET requests.
	//
	// Unless the page is Private, Allow must check the client's credentials. A loopback address proves nothing, because a proxy on
	// the same machine connects from there on behalf of anyone.
	//
	// Allow is called for each request, possibly concurrently. A cross-origin POST, or one with a body over 1 MiB, is rejected
	// regardless of Allow.
	Allow func(*http.Request) bool

	// TrustedOrigins lists additional origins, such as "http://ops.example", at which browsers reach the page. An
	// origin is a scheme, a host and, unless it is the default, a port; any path is ignored.
	//
	// Set TrustedOrigins if the page is served over plain HTTP behind a reverse proxy that rewrites the Host
	// header. In that setup the page's own forms look like cross-origin requests, and would be rejected. Also set it to
	// reach a Private page by a host name.
	TrustedOrigins []string

	// Actions adds custom buttons to the page, for example to stop nodes in a demo. Only clients that Allow accepts
	// can see and use them.
	Actions []Action

	// Nodes returns all nodes of the cluster that run in this process, including stopped nodes, so that the diagram
	// can show all of their links, and a node that is no longer a member keeps the buttons of Actions. If Nodes is nil, the
	// diagram shows only the links known to the handler's node.
	// Nodes is called for each request, possibly concurrently. The handler does not modify the returned slice.
	Nodes func() []*gossip.Gossip

	// History supplies the events of the last hour. If it is nil, the page shows no events.
	History *History

	// PageOf returns the URL of another member's page, or "" if browsers cannot reach that page. If PageOf is nil,
	// the page does not link to other members' pages. It is called for each member shown, possibly concurrently,
	// and must not block.
	PageOf func(gossip.NodeID) string

	// TLS is the TLS configuration of the node's Transport. If it is set, the page reports any certificate problem
	// that [transport.CheckTLS] finds, such as an approaching expiry.
	TLS *tls.Config
}

// Handler returns an HTTP handler that serves the status page for g, which must not be nil. It works before, during
// and after g.Run. Mount the handler at a path that ends in a slash. The handler is safe for concurrent use.
func Handler(g *gossip.Gossip, opts *Options) http.Handler {
	h := &handler{g: g, program: program(), turn: make(chan struct{}, 1), guard: new(privatehttp.Guard)}
	if opts != nil {
		h.opts = *opts
		h.opts.HideValues = slices.Clone(opts.HideValues)
		h.opts.Actions = slices.Clone(opts.Actions)
		for _, origin := range opts.TrustedOrigins {
			h.guard.Trust(origin)
		}
	}
	return h
}

// program returns the name and version of the running executable, or "" if the build did not record them.
func program() string {
	build, ok := debug.ReadBuildInfo()
	if !ok || build.Path == "" || build.Main.Version == "" || build.Main.Version == "(devel)" {
		return ""
	}
	return path.Base(build.Path) + " " + build.Main.Version
}

type handler struct {
	g       *gossip.Gossip
	opts    Options
	program string
	turn    chan struct{} // semaphore that lets one request at a time read the node's entries

	guard *privatehttp.Guard // recognizes the requests of other sites

	// These fields are set only in the copy that forClient makes for one request.
	isAllowed   bool   // the client may make changes
	restriction string // why the client may see neither keys nor values, and what to do; "" if it may see them
}

// forClient returns a copy of h that shows only what the client of r may see.
func (h *handler) forClient(r *http.Request) *handler {
	c := *h
	const hidden = "Keys, values and the text of errors are hidden"
	foreign := h.checkPrivate(r)
	if foreign == nil && r.Method == http.MethodPost { // the response to a rejected form is a page too
		foreign = h.guard.CheckOrigin(r)
	}
	c.isAllowed = foreign == nil && h.allow(r)
	switch {
	case foreign != nil:
		c.restriction = fmt.Sprintf("%s, because %v.", hidden, foreign)
	case !h.opts.Private && !c.isAllowed:
		c.restriction = hidden + ". To see them, serve inspect.Handler(node.Gossip, &inspect.Options{Private: true}) " +
			"on a listener that only operators can reach, such as 127.0.0.1:9090."
	}
	if c.restriction != "" {
		c.opts.HideValues = []string{""}
	}
	return &c
}

// checkPrivate returns an error if the page is private, and a browser may have sent r on behalf of another site.
func (h *handler) checkPrivate(r *http.Request) error {
	if !h.opts.Private {
		return nil
	}
	if err := h.guard.Check(r); err != nil {
		return fmt.Errorf("%w: open the page at localhost or at its IP address, or add the origin to inspect.Options.TrustedOrigins", err)
	}
	return nil
}

// private returns text, which may contain a key or a value, or a placeholder if the client may see neither. Keys are as
// secret as values, because they often contain a session token or the name of a user.
func (h *handler) private(text string) string {
	if h.restriction != "" && text != "" {
		return "(hidden)"
	}
	return text
}

//go:embed page.html page.css page.js icon.svg
var assets embed.FS

// contentTypes maps the name of each static asset to its content type.
var contentTypes = map[string]string{
	"page.css": "text/css; charset=utf-8",
	"page.js":  "text/javascript; charset=utf-8",
	"icon.svg": "image/svg+xml",
}

// policy is a Content-Security-Policy that lets the page load only its own assets.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
	"connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// ServeHTTP routes on the last element of the path only, so the handler works under any prefix.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", policy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "same-origin") // with no-referrer, browsers post forms with "Origin: null"
	header.Set("Cache-Control", "no-store")
	_, name := path.Split(r.URL.Path)
	if r.Method == http.MethodPost && h.opts.Allow != nil && name == "" && r.URL.Path != "" {
		h.post(w, r)
		return
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		header.Set("Allow", "GET, HEAD")
		http.Error(w, "This page is read-only.", http.StatusMethodNotAllowed)
		return
	}
	if kind := contentTypes[name]; kind != "" {
		text, err := assets.ReadFile(name)
		send(w, r, http.StatusOK, kind, text, err)
		return
	}
	h = h.forClient(r)
	if h.restriction != "" && (name == "infos.json" || name == "info.json") {
		http.Error(w, h.restriction, http.StatusForbidden)
		return
	}
	var body func(r *http.Request) (text []byte, err error)
	kind := "application/json"
	switch name {
	case "":
		if r.URL.Path == "" { // http.StripPrefix removed the whole path, so redirect to the URL with a trailing slash
			header.Set("Location", path.Base(requestPath(r))+"/")
			w.WriteHeader(http.StatusTemporaryRedirect)
			return
		}
		kind = "text/html; charset=utf-8"
		body = h.page(r, "")
	case "state.json":
		nodes := h.nodes()
		body = func(*http.Request) ([]byte, error) { return encode(h.state(nodes)) }
	case "infos.json":
		body = func(r *http.Request) ([]byte, error) {
			return encode(h.search(r.FormValue("q"), r.FormValue("after"), isAnyKey, ""))
		}
	case "info.json":
		body = func(r *http.Request) ([]byte, error) {
			e, err := h.explain(r.FormValue("key"))
			if err != nil {
				return nil, err
			}
			return encode(e)
		}
	default:
		http.Error(w, "Page not found. The URL of the status page ends in a slash.",
			http.StatusNotFound)
		return
	}
	h.respond(w, r, http.StatusOK, kind, body)
}

// respond calls the function body to compute the response, and sends the result. Only one request at a time
// computes its response, which bounds the load that the page can put on the node.
func (h *handler) respond(w http.ResponseWriter, r *http.Request, status int, kind string,
	body func(*http.Request) ([]byte, error)) {
	select {
	case h.turn <- struct{}{}:
	case <-r.Context().Done(): // the client disconnected
		return
	}
	text, err := func() ([]byte, error) {
		defer func() { <-h.turn }()
		return body(r)
	}()
	send(w, r, status, kind, text, err)
}

// requestPath returns the path that the client sent, before any http.StripPrefix.
func requestPath(r *http.Request) string {
	p, _, _ := strings.Cut(r.RequestURI, "?")
	return p
}

// encode returns v as indented JSON, for a terminal. It therefore also escapes the control characters that package json does
// not, such as U+009B, which can begin an escape sequence.
func encode(v any) ([]byte, error) {
	text, err := json.MarshalIndent(v, "", "  ")
	text = controls.ReplaceAllFunc(text, func(c []byte) []byte { return fmt.Appendf(nil, `\u%04x`, bytes.Runes(c)[0]) })
	return append(text, '\n'), err
}

var controls = regexp.MustCompile(`[\x7f-\x9f\x{202a}-\x{202e}\x{2066}-\x{2069}]`)

// send writes text as the response, or reports err if it is not nil. It compresses large responses if the client
// accepts gzip.
func send(w http.ResponseWriter, r *http.Request, status int, kind string, text []byte, err error) {
	switch {
	case errors.Is(err, gossip.ErrNotFound):
		http.Error(w, "Entry not found.", http.StatusNotFound)
		return
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	header := w.Header()
	header.Set("Content-Type", kind)
	header.Set("Vary", "Accept-Encoding")
	if len(text) > 1400 && acceptsGzip(r.Header.Values("Accept-Encoding")) {
		var b bytes.Buffer
		z, err := gzip.NewWriterLevel(&b, gzip.BestSpeed)
		if err == nil {
			z.Write(text) // writing to a bytes.Buffer cannot fail
			z.Close()
			text = b.Bytes()
			header.Set("Content-Encoding", "gzip")
		}
	}
	header.Set("Content-Length", strconv.Itoa(len(text)))
	w.WriteHeader(status)
	w.Write(text) // an error only means that the client disconnected
}

// acceptsGzip reports whether the given Accept-Encoding header values list gzip with a nonzero weight.
func acceptsGzip(accepted []string) bool {
	for coding := range strings.SplitSeq(strings.Join(accepted, ","), ",") {
		name, weight, _ := strings.Cut(coding, ";")
		if strings.EqualFold(strings.TrimSpace(name), "gzip") {
			_, q, _ := strings.Cut(weight, "=")
			n, err := strconv.ParseFloat(strings.TrimSpace(q), 64)
			return err != nil || n > 0
		}
	}
	return false
}

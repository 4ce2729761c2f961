package server

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// wantHeader sends a request, and fails the test unless the response has the given status, and text in the named header. An
// empty text requires the header to be absent.
func (d *daemon) wantHeader(request, body string, status int, name, text string) {
	d.t.Helper()
	resp, err := d.send(d.t.Context(), request, body)
	if err != nil {
		d.t.Fatal(err)
	}
	resp.Body.Close()
	got := strings.Join(resp.Header.Values(name), "\n")
	if resp.StatusCode != status || !strings.Contains(got, text) || text == "" && got != "" {
		d.t.Errorf("%s: status %d, %s: %q, want %d and %q", request, resp.StatusCode, name, got, status, text)
	}
}

func TestWritersAreWarned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startWithLimiter(t)
		for _, route := range []string{"info", "default", "repair", "hold"} {
			request := "PUT /v1/" + route + "?key=limit:api:" + route
			d.want(request, "0/1h", 400, "nothing was written")
			d.want(strings.Replace(request, "PUT /v1/"+route, "GET /v1/info", 1), "", 404, "")
			d.wantHeader(request+"%c3%a4*", "1/h", 200, api.HeaderWarning, `\u00e4*" has no effect`)
			d.wantHeader(request, "1/h", 200, api.HeaderWarning, "")
		}
		const line = `{"key":"limit:api:ann","text":"many"}` + "\n"
		d.wantHeader("PUT /v1/backup", line+`{"infos":1}`, 200, api.HeaderWarning, "limit:api:ann")
		d.wantHeader("PUT /v1/backup", strings.Repeat(line, 20)+`{"infos":20}`, 200, api.HeaderWarning, "omitted")
		d.wantHeader("POST /", "key=limit:api:bob&value=<b>", 303, api.HeaderWarning, "no effect")
		settle()
		d.want("GET /?key=limit:api:bob", "", 200, "has no effect: invalid rate &#34;&lt;b&gt;")

		c := d.startSession("{}")
		for value, want := range map[string]string{`x\ud83d`: "Unicode", "caf\xe9": "Unicode", `\uFFFD\ud83d\ude00` + "\ufffd": ""} {
			d.wantHeader(c.request, `{"enter": {"r": {"ann": "`+value+`"}}}`, 200, api.HeaderWarning, want)
		}
	})
}

func TestStandardHeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", withLimiter)
		d.wantHeader("POST /v1/info", "", 405, "Allow", "GET, HEAD, PUT, DELETE")
		d.wantHeader("GET /v1/allow", "", 404, "Allow", "POST")
		d.wantHeader(allowAPI+"shop.example&cost=10", "", 200, "Cache-Control", "no-store")
		d.wantHeader(allowAPI+"shop.example", "", 429, "Cache-Control", "no-store")

		for host, status := range map[string]int{"blog.example": 200, "Shop.example.:80": 429, "": 400} {
			now := time.Now().UTC().Format(http.TimeFormat)
			resp := d.askAsProxy("GET /v1/allow/api/Host HTTP/1.1\r\nHost: " + host + "\r\n\r\n")[0]
			if resp.StatusCode != status || resp.Header.Get("Cache-Control") != "no-store" || resp.Header.Get("Date") != now {
				t.Errorf("host %q: status %d, %v, want %d, no-store and the date", host, resp.StatusCode, resp.Header, status)
			}
		}
	})
}

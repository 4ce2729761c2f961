package main

import (
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// TestJoin joins two daemons without seeds. With -released, the other daemon runs that release.
func TestJoin(t *testing.T) {
	t.Parallel()
	addrs := freeAddrs(t)
	_, port, _ := net.SplitHostPort(addrs[1])
	dns := dnsServer(t, map[string][]string{"all.test": hosts[:2]})
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+addrs[0], "--dns-server="+dns)
	b := newProcess(t, "b", "--cluster=test", "--name=b", "--listen="+addrs[1])
	other := newProcess(t, "other", "--cluster=other", "--name=other", "--listen="+addrs[2])
	b.binary, other.binary = *releasedBinary, *releasedBinary
	for _, p := range []*process{a, other} {
		p.start()
		p.want("ready", "check", "--wait=30s")
	}
	for _, tt := range []struct {
		address string
		status  int
		reason  string
	}{
		{"", http.StatusBadRequest, ""},
		{hosts[1], http.StatusBadRequest, ""},
		{"file=" + write(t, t.TempDir(), "seeds", addrs[0]), http.StatusBadRequest, ""},
		{"http-lb=" + addrs[1], http.StatusBadRequest, ""},
		{"missing.test:" + port, http.StatusServiceUnavailable, "unreachable"},
		{addrs[1], http.StatusServiceUnavailable, "unreachable"},
		{addrs[0], http.StatusConflict, "self"},
		{addrs[2], http.StatusConflict, "other_cluster"},
	} {
		resp, text := a.fetch("POST /v1/join?address="+url.QueryEscape(tt.address), "")
		var f api.Failure
		if err := json.Unmarshal([]byte(text), &f); err != nil || resp.StatusCode != tt.status || f.Reason != tt.reason {
			t.Errorf("join %q: status %d, %s, want %d and the reason %q", tt.address, resp.StatusCode, text, tt.status, tt.reason)
		}
	}
	if out, code := a.run("join", addrs[2]); code != 1 || !strings.Contains(out, "check --cluster") {
		t.Errorf("join of another cluster: exit status %d, %q", code, out)
	}

	b.start()
	b.want("ready", "check", "--wait=30s")
	b.want("", "put", "color", "red")
	a.want("joined b at "+addrs[1], "join", "all.test:"+port)
	a.want(addrs[1], "members")
	a.want(`"name":"b"`, "join", addrs[1], "--json")
	a.want(`"reason":"other_cluster"}`+"\n"+`{"node_id"`, "join", addrs[2], addrs[1], "--json")
	a.follow("watch", "color")("added color = ")
	b.follow("members", "--watch")("joined a")
}

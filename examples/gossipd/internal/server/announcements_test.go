package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// announce announces a key on the daemon's node, as a program in the same cluster would on its own node.
func (d *daemon) announce(key string) (withdraw func()) {
	d.t.Helper()
	withdraw, err := d.Node.Announce(d.t.Context(), key, []byte("here"))
	if err != nil {
		d.t.Fatal(err)
	}
	return withdraw
}

func (d *daemon) readStatus() api.Status {
	d.t.Helper()
	shown, err := d.status(httptest.NewRequest(http.MethodGet, "/v1/status", nil))
	if err != nil {
		d.t.Fatal(err)
	}
	return shown.(api.Status)
}

func TestAnnouncedKeysAreMarkedAndNotExported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a, b := startDaemon(t, network, "a", nil), startDaemon(t, network, "b", nil)
		b.announce("online:ann")
		a.want("PUT /v1/info?key=color&ttl=1h", "red", http.StatusOK, "")
		settle()
		for _, request := range []string{"GET /v1/info?key=online:ann", "GET /v1/explain?key=online:ann", "GET /v1/infos"} {
			a.want(request, "", http.StatusOK, `"announced":true`)
		}
		a.want("GET /v1/backup", "", http.StatusOK, `{"key":"color"`)
		a.want("GET /v1/backup", "", http.StatusOK, `{"infos":1}`)
		b.want("GET /v1/backup?prefix=online:", "", http.StatusOK, `{"infos":0}`)
	})
}

func TestStatusHasHiddenKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a, b := startDaemon(t, network, "a", nil), startDaemon(t, network, "b", nil)
		b.announce("online:ann")
		b.announce("online:bob")
		check := func(want int) {
			t.Helper()
			time.Sleep(time.Minute)
			u, ofB := a.readStatus().Usage, 0
			for _, w := range u.Writers {
				if w.Name == "b" {
					ofB = w.HiddenKeys
				}
			}
			if u.HiddenKeys != want || ofB != want || (u.HiddenBytes > 0) != (want > 0) {
				t.Errorf("usage = %+v, want %d hidden keys, all of b", u, want)
			}
		}
		check(0)
		network.Silence(b.Config.Transport.Addr())
		check(2)
		a.want("POST /v1/forget?node=b", "", http.StatusOK, "")
		check(0)
	})
}

func TestWithdrawalRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) { s.Config.Limits.Tombstones = 100 })
		if got := d.readStatus().WithdrawalRetentionSeconds; got != nil {
			t.Errorf("before any eviction, the retention is %v s, want none", *got)
		}
		for i := range 1000 {
			d.announce(fmt.Sprint("online:", i))()
		}
		time.Sleep(time.Minute)
		d.want("GET /v1/status", "", http.StatusOK, `"withdrawal_retention_seconds":60`)
	})
}

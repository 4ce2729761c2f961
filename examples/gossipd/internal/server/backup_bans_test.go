package server

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
)

// exportText returns a backup of all keys.
func exportText(d *daemon) string {
	w := httptest.NewRecorder()
	d.handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost/v1/backup", nil))
	return w.Body.String()
}

// backupWithBan returns the backup of a cluster that has one key, and has banned the node "stolen".
func backupWithBan(t *testing.T) string {
	a := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", nil)
	a.want("PUT /v1/info?key=flag:pay", "on", http.StatusOK, "")
	a.want("PUT /v1/bar?node=stolen", "it was stolen", http.StatusOK, "")
	return exportText(a)
}

func TestBackupKeepsBans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backup, network := backupWithBan(t), gossiptest.NewNetwork(nil, nil)
		restored := startDaemon(t, network, "a", nil)
		restored.want("PUT /v1/backup?prefix=flag:", backup, http.StatusOK, `"written":1`)
		restored.want("PUT /v1/backup", backup, http.StatusOK, `"written":2`)

		stolen, err := gossip.New(gossip.Config{ClusterID: "demo", Name: "stolen", Transport: network.Listen("stolen"), Seed: 2,
			Resolvers: []resolver.Resolver{network.Resolver()}, Logger: restored.Config.Logger})
		if err != nil {
			t.Fatal(err)
		}
		stop := stolen.Start(t.Context())
		time.Sleep(time.Minute)
		if value, err := stolen.GetInfo("flag:pay"); err == nil {
			t.Errorf("the banned node reads %q, want a refusal; it stops with %v", value, stop())
		}
		_ = stop() // the ban is the expected error
	})
}

// An import must not stop a member whose ban has been lifted, nor the node that performs it.
func TestImportStopsNoMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backup, network := backupWithBan(t), gossiptest.NewNetwork(nil, nil)
		a := startDaemon(t, network, "a", nil)
		a.want("PUT /v1/backup", backup, http.StatusOK, `"written":2`)
		a.want("DELETE /v1/bar?node=stolen", "", http.StatusOK, "")
		returned := startDaemon(t, network, "stolen", nil)
		for _, query := range []string{"", "?undelete=true", "?overwrite=true"} {
			a.want("PUT /v1/backup"+query, backup, http.StatusOK, `"written":1,"newer":1,"deleted":0`)
		}

		alone := startDaemon(t, gossiptest.NewNetwork(nil, nil), "stolen", nil)
		alone.want("PUT /v1/backup", backup, http.StatusOK, `"written":1`)
		alone.want("PUT /v1/backup", `{"key":"barred:7","text":"no time"}`+"\n"+`{"infos":1}`, http.StatusBadRequest, "reserved")
		settle()
		for _, d := range []*daemon{returned, alone} {
			d.want("GET /v1/info?key=flag:pay", "", http.StatusOK, "on")
			if err := d.Node.CheckReady(); err != nil {
				t.Errorf("CheckReady = %v, want nil", err)
			}
		}
	})
}

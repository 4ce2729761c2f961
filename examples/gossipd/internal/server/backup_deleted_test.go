package server

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
)

func TestPlainImportRestoresNoDeletedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) { s.Config.Timers.TombstoneTTL = time.Minute })
		a.want("PUT /v1/info?key=apikey:ann", "valid", http.StatusOK, "")
		backup := exportText(a)
		a.want("DELETE /v1/info?key=apikey:ann", "", http.StatusOK, "")
		time.Sleep(10 * time.Minute)

		a.want("PUT /v1/backup", backup, http.StatusOK, `"deleted":1`)
		a.want("GET /v1/info?key=apikey:ann", "", http.StatusNotFound, "")
		a.want("PUT /v1/backup?undelete=true", backup, http.StatusOK, `"written":1`)
		a.want("GET /v1/info?key=apikey:ann", "", http.StatusOK, "valid")
	})
}

// A backup can hold a timestamp that the node would refuse to write. The value is restored, but replaces nothing.
func TestImportOfTimestampFarAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", nil)
		a.want("PUT /v1/info?key=flag:0", "kept", http.StatusOK, "")
		a.want("DELETE /v1/info?key=flag:1", "", http.StatusNotFound, "")
		a.want("PUT /v1/default?key=flag:2", "default", http.StatusOK, "")
		written := time.Now().AddDate(50, 0, 0)
		lease := fmt.Sprintf(`{"key":"lease","text":"on","written":%q,"expires":%q}`+"\n"+`{"infos":1}`,
			written.Format(time.RFC3339), written.Add(time.Minute).Format(time.RFC3339))
		a.want("PUT /v1/backup", oldLines(4, "restored", written)+"\n"+lease, http.StatusOK,
			`{"written":3,"newer":1,"deleted":1,"expired":0,"future":5}`)
		a.want("GET /v1/info?key=flag:0", "", http.StatusOK, "kept")
		a.want("GET /v1/info?key=flag:2", "", http.StatusOK, "restored")
		a.want("GET /v1/info?key=flag:3", "", http.StatusOK, "restored")

		time.Sleep(59 * time.Second)
		a.want("GET /v1/info?key=lease", "", http.StatusOK, "on")
		time.Sleep(2 * time.Second)
		a.want("GET /v1/info?key=lease", "", http.StatusNotFound, "")
		a.want("PUT /v1/backup", oldLines(4, "correct", time.Now()), http.StatusOK, `"written":4`)
	})
}

// A default loses to every write, so a timestamp in the future is no reason to fail.
func TestDefaultBesideTimestampInTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a, _ := startDaemon(t, network, "a", nil), startDaemon(t, network, "b", nil)
		a.want("PUT /v1/backup", oldLines(1, "early", time.Now().Add(time.Hour)), http.StatusOK, `"future":1`)
		a.want("PUT /v1/default?key=flag:0&replicas=1", "default", http.StatusOK, "")
		a.want("DELETE /v1/info?key=flag:0", "", http.StatusOK, "")
		a.want("PUT /v1/default?key=flag:0", "default", http.StatusConflict, "has been deleted")
	})
}

// The key was deleted more than --tombstone-ttl ago. The node that imports it has no tombstone, and node c, which is cut off, has.
// The import cannot know of the deletion, but must not override it.
func TestImportWithoutTombstone(t *testing.T) {
	for _, how := range []string{"new nodes", "evicted"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := gossiptest.NewNetwork(nil, nil)
				configure := func(s *Server) { s.Config.Timers.TombstoneTTL, s.Config.Limits.Tombstones = 10*time.Minute, 50 }
				a, b := startDaemon(t, network, "a", configure), startDaemon(t, network, "b", configure)
				c := startDaemon(t, network, "c", func(s *Server) { configure(s); s.Config.Limits.Tombstones = 0 }) // evicts nothing
				time.Sleep(time.Minute)
				written := time.Now().Truncate(time.Second)
				cycle := func(key string) {
					time.Sleep(time.Second)
					if err := errors.Join(a.Node.Put(t.Context(), key, []byte("on"), nil), a.Node.Delete(t.Context(), key, nil)); err != nil {
						t.Fatal(err)
					}
				}
				cycle("flag:0")
				time.Sleep(time.Minute)
				network.Partition([]transport.Addr{c.Config.Transport.Addr()})
				if how == "evicted" {
					for i := range 200 {
						cycle(fmt.Sprint("flag:", i+1))
					}
				} else {
					a.stop()
					b.isCutOff = true
					b.stop()
					a = startDaemon(t, network, "a2", func(s *Server) { configure(s); s.Config.Resolvers = nil })
					b = startDaemon(t, network, "b2", configure)
				}
				time.Sleep(11 * time.Minute)
				backup := fmt.Sprintf(`{"key":"flag:0","text":"on","written":%q}`+"\n"+`{"infos":1}`, written.Format(time.RFC3339))
				w := httptest.NewRecorder()
				a.handler().ServeHTTP(w, httptest.NewRequest(http.MethodPut, "http://localhost/v1/backup", strings.NewReader(backup)))
				time.Sleep(time.Minute)
				if _, err := b.Node.GetInfo("flag:0"); err != nil {
					t.Fatal("the import has not restored the key")
				}
				network.Heal()
				time.Sleep(5 * time.Minute)
				for _, d := range []*daemon{a, b, c} {
					if _, err := d.Node.GetInfo("flag:0"); err == nil {
						t.Errorf("%s still has the deleted key", d.Config.Name)
					}
				}
			})
		})
	}
}

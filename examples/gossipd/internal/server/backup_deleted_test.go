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

// The key was deleted more than --tombstone-ttl ago. The node that imports it has no tombstone, and node c, which is cut off, has.
func TestImportWithoutTombstone(t *testing.T) {
	for _, how := range []string{"new nodes", "evicted"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := gossiptest.NewNetwork(nil, nil)
				configure := func(s *Server) { s.Config.Timers.TombstoneTTL, s.Config.Limits.Tombstones = 10*time.Minute, 50 }
				a, b, c := startDaemon(t, network, "a", configure), startDaemon(t, network, "b", configure), startDaemon(t, network, "c", configure)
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
				a.stop() // the key must not depend on the node that has imported it
				network.Heal()
				time.Sleep(5 * time.Minute)
				for _, d := range []*daemon{b, c} {
					if _, err := d.Node.GetInfo("flag:0"); err != nil {
						t.Errorf("%s has lost the imported key", d.Config.Name)
					}
				}
			})
		})
	}
}

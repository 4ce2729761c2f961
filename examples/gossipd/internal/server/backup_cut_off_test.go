package server

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/transport"
)

// importText imports a backup, and returns the status and the body of the response.
func importText(d *daemon, text string) string {
	d.t.Helper()
	resp, err := d.send(d.t.Context(), "PUT /v1/backup", text)
	if err != nil {
		d.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		d.t.Fatal(err)
	}
	return fmt.Sprint(resp.StatusCode, " ", string(body))
}

func oldLines(n int, text string, at time.Time) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `{"key":"flag:%d","text":%q,"written":%q}`+"\n", i, text, at.Format(time.RFC3339))
	}
	fmt.Fprintf(&b, `{"infos":%d}`, n)
	return b.String()
}

// startCutOff starts a daemon that cannot reach its seeds.
func startCutOff(t *testing.T, network *gossiptest.Network) *daemon {
	d := launchDaemon(t, network, "n", func(s *Server) { network.Partition([]transport.Addr{s.Config.Transport.Addr()}) })
	d.isCutOff = true
	time.Sleep(time.Minute)
	return d
}

func TestImportWhileSeedsAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		startDaemon(t, network, "a", nil)
		s := startCutOff(t, network)
		began := time.Now()
		out := importText(s, oldLines(1024, "on", began.Add(-48*time.Hour)))
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the import has waited for %v: %s", took, out)
		}
	})
}

func TestImportKeepsNewerValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a := startDaemon(t, network, "a", nil)
		if err := a.Node.Put(t.Context(), "flag:0", []byte("new"), &gossip.WriteOptions{Version: time.Now().Add(2 * time.Hour)}); err != nil {
			t.Fatal(err)
		}
		s := startCutOff(t, network)
		time.AfterFunc(time.Second, network.Heal)
		out := importText(s, oldLines(1, "old", time.Now().Add(-48*time.Hour)))
		time.Sleep(time.Minute)
		if v, err := a.Node.GetInfo("flag:0"); string(v) != "new" {
			t.Errorf("a has %q, %v, want new: %s", v, err, out)
		}
	})
}

// The daemon has just started, and has yet to receive the tombstone. All nodes are running and reachable.
func TestImportJustAfterStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, &memnet.Options{Latency: 20 * time.Millisecond})
		configure := func(s *Server) { s.Config.Timers.TombstoneTTL = 10 * time.Minute }
		a := startDaemon(t, network, "a", configure)
		written := time.Now()
		time.Sleep(time.Second)
		if err := errors.Join(a.Node.Put(t.Context(), "flag:0", []byte("on"), nil), a.Node.Delete(t.Context(), "flag:0", nil)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(11 * time.Minute)

		s := launchDaemon(t, network, "n", configure)
		time.Sleep(10 * time.Millisecond)

		out := importText(s, oldLines(1, "on", written))
		if !strings.Contains(out, `"deleted":1`) {
			t.Errorf("the import responds with %s, want one deleted key", out)
		}
		time.Sleep(time.Minute)
		for _, node := range []*gossip.Gossip{a.Node, s.Node} {
			if _, err := node.GetInfo("flag:0"); err == nil {
				t.Errorf("the deleted key is back: %s", out)
			}
		}
	})
}

// A backup from a node that is cut off lacks the newest writes, and must not replace one that has them.
func TestExportOfCutOffNodeFails(t *testing.T) {
	for name, configure := range map[string]func(*Server){"with seeds": nil, "without seeds": withoutSeeds} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := gossiptest.NewNetwork(nil, nil)
				a, b := startDaemon(t, network, "a", configure), startDaemon(t, network, "b", nil)
				b.want("PUT /v1/info?key=old&replicas=1", "1", http.StatusOK, "")
				network.Partition([]transport.Addr{a.Config.Transport.Addr()})
				b.want("PUT /v1/info?key=new", "2", http.StatusOK, "")
				for _, d := range []time.Duration{20 * time.Second, 10 * time.Minute} {
					time.Sleep(d)
					a.want("GET /v1/backup", "", http.StatusServiceUnavailable, "--allow-partitioned")
					a.want("GET /v1/backup?allow_partitioned=true", "", http.StatusOK, `{"infos":1}`)
				}

				network.Heal()
				time.Sleep(2 * time.Minute)
				a.want("GET /v1/backup", "", http.StatusOK, `{"infos":2}`)
			})
		})
	}
}

// Members that have failed, left or been banned do not cut a node off, provided that it has a link or expects none.
func TestExportBesideAbsentMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a := startDaemon(t, network, "a", withoutSeeds)
		b, c := startDaemon(t, network, "b", nil), startDaemon(t, network, "c", nil)
		a.want("PUT /v1/info?key=k", "v", http.StatusOK, "")
		a.isCutOff, c.isCutOff = true, true // each stops without a peer
		network.Partition([]transport.Addr{c.Config.Transport.Addr()})
		time.Sleep(time.Minute)
		a.want("GET /v1/backup", "", http.StatusOK, `{"infos":1}`)

		a.want("PUT /v1/bar?node=c", "stolen", http.StatusOK, "")
		b.stop()
		time.Sleep(time.Minute)
		a.want("GET /v1/backup", "", http.StatusOK, `{"infos":2}`)
	})
}

package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestLag checks that a stalled node reports its lag and stays ready, but makes no backup.
func TestLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := gossiptest.NewNetwork(nil, nil)
		tr := net.Listen("node")
		g, err := gossip.New(gossip.Config{ClusterID: "demo", NodeID: 1, Transport: tr, Seed: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer g.Start(t.Context())()

		// Node 2 keeps advertising 12 writes that it never sends.
		peer := net.Listen("peer")
		defer peer.Close()
		link, err := peer.Dial(t.Context(), tr.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer link.Close()
		hello := &gossippb.Hello{MinVersion: 1, MaxVersion: 1, Incarnation: 1, Instance: 7, Reason: gossippb.Reason_JOIN}
		request := &gossippb.Request{NodeId: 2, Hello: hello}
		for range 11 {
			frame, err := request.MarshalVT()
			if err != nil {
				t.Fatal(err)
			}
			if err := link.Send(frame); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			request = &gossippb.Request{Adverts: []uint64{2, 12, 1, 1}} // node, sequence number, flags, incarnation
		}
		synctest.Wait()
		s := &Server{Node: g}
		s.setUp()
		shown, err := s.status(httptest.NewRequest(http.MethodGet, "/v1/status", nil))
		if err != nil {
			t.Fatal(err)
		}
		got, want := shown.(api.Status), api.Lag{Seconds: 10, Writes: 12, Peer: "2", Stalled: true}
		if got.Lag != want || !got.Ready || notReady(g, true) != "" {
			t.Errorf("Lag = %#v, Ready = %v, notReady = %q, want %#v and a ready node", got.Lag, got.Ready, notReady(g, true), want)
		}
		w := httptest.NewRecorder()
		s.handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost/v1/backup", nil))
		if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "behind its peers") {
			t.Errorf("GET /v1/backup: status %d, %s, want 503 and the lag", w.Code, w.Body)
		}
	})
}

package server

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// revision sends a write, and returns the revision from its response, which must have the given status.
func (d *daemon) revision(request, body string, status int) string {
	d.t.Helper()
	resp, err := d.send(d.t.Context(), request, body)
	if err != nil {
		d.t.Fatalf("%s: %v", request, err)
	}
	defer resp.Body.Close()
	var change api.Change
	if err := json.NewDecoder(resp.Body).Decode(&change); err != nil || resp.StatusCode != status || change.Revision == "" {
		d.t.Fatalf("%s: status %d, %+v, %v, want %d and a revision", request, resp.StatusCode, change, err, status)
	}
	return change.Revision
}

func TestReadWithRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, &gossiptest.NetworkOptions{Latency: 20 * time.Millisecond})
		a, b := startDaemon(t, network, "a", nil), startDaemon(t, network, "b", nil)
		for _, c := range []struct {
			method, path, key, more, value string
			written, read                  int // the status codes
		}{
			{"PUT", "/v1/info", "k", "", "new", http.StatusOK, http.StatusOK},
			{"PUT", "/v1/info", "k", "&replicas=5", "unconfirmed", http.StatusServiceUnavailable, http.StatusOK},
			{"PUT", "/v1/repair", "k", "", "repaired", http.StatusOK, http.StatusOK},
			{"DELETE", "/v1/info", "k", "", "", http.StatusOK, http.StatusNotFound},
			{"DELETE", "/v1/info", "missing", "", "", http.StatusNotFound, http.StatusNotFound},
			{"PUT", "/v1/default", "d", "", "default", http.StatusOK, http.StatusOK},
		} {
			revision := a.revision(c.method+" "+c.path+"?key="+c.key+c.more, c.value, c.written)
			read := "GET /v1/info?key=" + c.key + "&revision=" + revision
			b.want(read, "", c.read, c.value)
			b.want(read, "", c.read, `"revision":"`+revision+`"`)
			settle() // a repair takes its timestamp from the clock, which must have advanced
		}
	})
}

// TestNoRevisionForWriteInDoubt checks that a write that times out before the node has accepted it does not return the
// revision of the previous value.
func TestNoRevisionForWriteInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) { s.Config.Limits.WriteRate = 1 })
		d.want("PUT /v1/info?key=k", "old", http.StatusOK, "")
		resp, err := d.send(t.Context(), "PUT /v1/info?key=k&replicas=1&timeout=100ms", "new")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()

		var f api.Failure
		err = json.NewDecoder(resp.Body).Decode(&f)
		if err != nil || resp.StatusCode != http.StatusServiceUnavailable || f.Revision != "" {
			t.Errorf("status %d, %+v, %v, want 503 and no revision", resp.StatusCode, f, err)
		}
		d.want("GET /v1/info?key=k", "", http.StatusOK, `"text":"old"`)
	})
}

// TestWriteInterruptedByStop checks that a client is told to try again, and not that its request was invalid.
func TestWriteInterruptedByStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) { s.Config.Limits.WriteRate = 1 })
		d.want("PUT /v1/info?key=k", "1", http.StatusOK, "")
		var writing sync.WaitGroup
		writing.Go(func() { d.want("PUT /v1/info?key=k", "2", http.StatusServiceUnavailable, "") })
		synctest.Wait()
		d.stop()
		writing.Wait()
	})
}

func TestInvalidRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", nil)
		revision := d.revision("PUT /v1/info?key=k", "v", http.StatusOK)
		for query, want := range map[string]string{
			"key=k&revision=":                              "invalid revision",
			"key=k&revision=null":                          "invalid revision",
			"key=other&revision=" + revision:               "invalid revision",
			"key=k&revision=" + revision + "&timeout=61s":  "up to 1m",
			"key=k&revision=" + revision + "&timeout=-1s":  "invalid timeout",
			"key=k&revision=" + revision + "&timeout=soon": "invalid duration",
		} {
			d.want("GET /v1/info?"+query, "", http.StatusBadRequest, want)
		}
		d.want("GET /v1/info?key=k&timeout=soon", "", http.StatusOK, `"text":"v"`) // without a revision, the timeout is ignored
	})
}

func TestWaitingReadsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) { s.Limits.WaitingReads = 2 })
		written := d.revision("PUT /v1/info?key=k", "v", http.StatusOK)
		deleted := d.revision("DELETE /v1/info?key=gone", "", http.StatusNotFound)
		elsewhere := startDaemon(t, gossiptest.NewNetwork(nil, nil), "b", nil)
		lost := "GET /v1/info?key=k&revision=" + elsewhere.revision("PUT /v1/info?key=k", "lost", http.StatusOK)
		failsAfter := func(want time.Duration, request, text string) {
			begin := time.Now()
			d.want(request, "", http.StatusServiceUnavailable, text)
			if got := time.Since(begin); got != want {
				t.Errorf("%s fails after %v of virtual time, want %v", request, got, want)
			}
		}

		var waiting sync.WaitGroup
		ctx, disconnect := context.WithCancel(t.Context())
		waiting.Go(func() { failsAfter(api.DefaultTimeout, lost, "has not reached this node") })
		waiting.Go(func() { d.send(ctx, lost, "") })
		synctest.Wait()
		failsAfter(minTimeout, lost, "--max-waiting-reads")
		for range 2 {
			waiting.Go(func() { failsAfter(minTimeout, lost, "--max-waiting-reads") })
		}
		synctest.Wait()
		failsAfter(floodTimeout, lost, "--max-waiting-reads")
		d.want("GET /v1/info?key=k&revision="+written, "", http.StatusOK, `"text":"v"`)
		d.want("GET /v1/info?key=gone&revision="+deleted, "", http.StatusNotFound, deleted)

		disconnect()
		synctest.Wait()
		failsAfter(time.Second, lost+"&timeout=1s", "has not reached this node")
		waiting.Wait()

		waiting.Go(func() { failsAfter(0, lost, "has not reached this node") })
		synctest.Wait()
		d.stop()
		waiting.Wait()
	})
}

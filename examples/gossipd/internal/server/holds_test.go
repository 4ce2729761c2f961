package server

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
)

// absent is the value that wantValue expects of a key that does not exist.
const absent = "(absent)"

// wantValue fails the test unless key has the given value on each of the daemons.
func wantValue(t *testing.T, when, key, want string, daemons ...*daemon) {
	t.Helper()
	for _, d := range daemons {
		got, err := d.Node.GetInfo(key)
		if err != nil {
			got = []byte(absent)
		}
		if string(got) != want {
			t.Errorf("%s, %s on %s is %s, want %s", when, key, d.Config.Name, got, want)
		}
	}
}

// A holdClient is a client that holds a key. It reads the response only when the test asks for the next event.
type holdClient struct {
	lines      *json.Decoder
	disconnect context.CancelFunc
}

// startHold sends a request to hold a key, and waits for the confirmation.
func (d *daemon) startHold(query, value string) *holdClient {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Hour)
	d.t.Cleanup(cancel)
	resp, err := d.send(ctx, "PUT /v1/hold?"+query, value)
	if err != nil || resp.StatusCode != http.StatusOK {
		d.t.Fatalf("hold %s: %v, %v, want status 200", query, resp, err)
	}
	c := &holdClient{json.NewDecoder(resp.Body), cancel}
	c.wantEvents(d.t, "held "+d.Config.Name)
	return c
}

// wantEvents reads the next events, each of which is given as its kind and its node, or as "EOF".
func (c *holdClient) wantEvents(t *testing.T, events ...string) {
	t.Helper()
	for _, want := range events {
		var h api.Hold
		err := c.lines.Decode(&h)
		got := h.Event + " " + h.Node
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Fatalf("the next event of the hold is %q, want %q", got, want)
		}
	}
}

// withPair runs a test in virtual time with two daemons, a and b. The function configure applies to a, and may be nil.
func withPair(t *testing.T, configure func(*Server), test func(t *testing.T, network *gossiptest.Network, a, b *daemon)) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a := startDaemon(t, network, "a", configure)
		test(t, network, a, startDaemon(t, network, "b", nil))
	})
}

// TestHold also checks that a client keeps its key although it does not read the response.
func TestHold(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		c := a.startHold("key=k&ttl=3s", "key=other&ttl=1")
		time.Sleep(2 * DefaultStallTimeout)
		wantValue(t, "after 20 TTLs", "k", "key=other&ttl=1", a, b)
		a.want("GET /v1/status", "", http.StatusOK, `"holds":1`)
		a.want("GET /metrics", "", http.StatusOK, "\ngossipd_holds 1\n")
		a.want("DELETE /v1/info?key=k", "", http.StatusOK, "")
		time.Sleep(time.Second)
		settle()
		wantValue(t, "a second after its deletion", "k", "key=other&ttl=1", a, b)
		c.disconnect()
		settle()
		wantValue(t, "after the client has disconnected", "k", absent, a, b)
		time.Sleep(5 * time.Second)
		wantValue(t, "later", "k", absent, a, b)
		if n := len(a.holds.keys); n != 0 {
			t.Errorf("the daemon remembers %d keys, want 0", n)
		}
	})
}

func TestHeldKeyIsRestored(t *testing.T) {
	for _, tt := range []struct {
		name     string
		requests []string // "NODE METHOD PATH BODY"
		events   []string
		within   time.Duration
	}{
		{"local deletion", []string{"a DELETE /v1/info?key=k -"}, []string{"deleted a", "held a"}, time.Second},
		{"local deletion of all", []string{"a DELETE /v1/infos?all=true -"}, []string{"deleted a", "held a"}, time.Second},
		{"local write", []string{"a PUT /v1/info?key=k other"}, []string{"overwritten a", "held a"}, time.Second},
		{"local write of the same entry", []string{"a PUT /v1/info?key=k&ttl=9s v"}, nil, 0},
		{"status page", []string{"a POST / key=k&value=other"}, []string{"overwritten a", "held a"}, time.Second},
		{"remote deletion", []string{"b DELETE /v1/info?key=k -"}, []string{"deleted b", "held a"}, time.Second},
		{"remote write", []string{"b PUT /v1/info?key=k other"}, []string{"overwritten b", "held a"}, 3 * time.Second},
		{"local and remote write", []string{"a PUT /v1/info?key=k x", "b PUT /v1/info?key=k y"},
			[]string{"overwritten a", "held a"}, 4 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
				c := a.startHold("key=k&ttl=9s", "v")
				for _, request := range tt.requests {
					settle()
					f := strings.Fields(request)
					status := map[bool]int{false: http.StatusOK, true: http.StatusSeeOther}[f[2] == "/"]
					map[string]*daemon{"a": a, "b": b}[f[0]].want(f[1]+" "+f[2], f[3], status, "")
				}
				start := time.Now()
				c.wantEvents(t, tt.events...)
				if got := time.Since(start); got > tt.within {
					t.Errorf("the key is restored after %v, want at most %v", got, tt.within)
				}
				changes, err := b.Node.Watch(t.Context(), "^k$", &gossip.WatchOptions{Every: true})
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(12 * time.Second)
				end := time.Now()
				c.disconnect()
				for e := range changes {
					if e.Kind == gossip.Expired || e.Kind == gossip.Deleted && !e.Info.Stamp.Before(end) {
						if e.Kind == gossip.Expired {
							t.Error("the restored key has expired, want it to last until its client disconnects")
						}
						break
					}
				}
			})
		})
	}
}

// TestSeveralHolders lets clients of one daemon come and go at random, partly at the same instant. The key must have
// the value of the newest client.
func TestSeveralHolders(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		random := rand.New(rand.NewPCG(1, 2))
		var clients []*holdClient
		var values []string
		for i := range 100 {
			if len(clients) > 0 && random.IntN(3) > 0 {
				n := random.IntN(len(clients))
				clients[n].disconnect()
				clients, values = slices.Delete(clients, n, n+1), slices.Delete(values, n, n+1)
			}
			if random.IntN(5) < 3 {
				value := fmt.Sprint(i % 3)
				clients, values = append(clients, a.startHold("key=k", value)), append(values, value)
			}
			settle()
			wantValue(t, fmt.Sprint("with the holders ", values), "k", slices.Concat([]string{absent}, values)[len(values)], a, b)
		}
	})
}

// TestHolderMovesToAnotherDaemon keeps the old connection open for a while, as a load balancer might.
func TestHolderMovesToAnotherDaemon(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		old := a.startHold("key=k", "old")
		time.Sleep(5500 * time.Millisecond) // so that the two daemons never act at the same instant
		b.startHold("key=k", "new")
		changes, err := b.Node.Watch(t.Context(), "^k$", &gossip.WatchOptions{Every: true, Redundant: true})
		if err != nil {
			t.Fatal(err)
		}
		start, writes := time.Now(), 0
		for e := range changes {
			writes++
			if time.Since(start) >= time.Minute && e.Info.Own {
				break
			}
		}
		if writes > 14 {
			t.Errorf("two holders cause %d writes in a minute, want one each per 10 s", writes)
		}
		settle()
		old.disconnect()
		settle()
		wantValue(t, "after the old connection has closed", "k", "new", a, b)
		if e, _ := b.Node.Explain("k"); e.Info.Age < 400*time.Millisecond {
			t.Error("the new daemon had to restore the key")
		}
		time.Sleep(6 * time.Second)
		wantValue(t, "after the old daemon's next refresh was due", "k", "new", a, b)
	})
}

func TestEndOfHoldKeepsOtherValue(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		for key, writer := range map[string]*daemon{"local": a, "remote": b} {
			c := a.startHold("key="+key, "v")
			settle()
			writer.want("PUT /v1/info?key="+key, "v", http.StatusOK, "")
			settle()
			c.disconnect()
			time.Sleep(api.DefaultHoldTTL + time.Second)
			wantValue(t, "after the hold has ended", key, "v", a, b)
		}
	})
}

func TestHoldEndsWithDaemon(t *testing.T) {
	for name, stop := range map[string]func(*daemon){
		"signal": func(d *daemon) { d.stop() },
		"leave":  func(d *daemon) { d.want("POST /v1/leave", "", http.StatusOK, "") },
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
				c := a.startHold("key=k", "v")
				settle()
				stop(a)
				settle()
				wantValue(t, "after the daemon has stopped", "k", absent, b)
				if err := c.lines.Decode(new(api.Hold)); err == nil {
					c.wantEvents(t, "EOF") // the deletion may be reported first
				}
			})
		})
	}
}

func TestHeldKeyInPartition(t *testing.T) {
	withPair(t, nil, func(t *testing.T, network *gossiptest.Network, a, b *daemon) {
		a.startHold("key=k&ttl=3s", "v")
		settle()
		network.OneWay(a.Config.Transport.Addr(), b.Config.Transport.Addr())
		time.Sleep(3 * time.Second)
		wantValue(t, "one TTL after a was cut off", "k", absent, b)
		network.Heal()
		time.Sleep(10 * time.Second)
		wantValue(t, "after the partition", "k", "v", a, b)
	})
}

func TestHeldKeyIsNotRestoredFromStore(t *testing.T) {
	store := new(storage.Memory)
	keep := func(s *Server) { s.Config.Store, s.Config.KeepInfos = store, []string{""} }
	synctest.Test(t, func(t *testing.T) {
		a := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", keep)
		a.want("PUT /v1/info?key=plain", "v", http.StatusOK, "")
		a.startHold("key=k", "v")
		time.Sleep(5 * time.Second)
		a.want("GET /v1/backup?prefix=k", "", http.StatusOK, `"expires"`)
		a.stop()
		a = startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", keep)
		wantValue(t, "after a restart", "plain", "v", a)
		wantValue(t, "after a restart", "k", absent, a)
	})
}

func TestHoldRefusals(t *testing.T) {
	limit := func(s *Server) { s.Limits, s.Config.Limits.WriterBytes = ClientLimits{Holds: 2, Watches: 1}, 16<<10 }
	withPair(t, limit, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		a.startHold("key=k", "v")
		for _, tt := range []struct {
			query, value string
			status       int
			text         string
		}{
			{"", "v", http.StatusBadRequest, "empty"},
			{"key=%ff", "v", http.StatusBadRequest, "UTF-8"},
			{"key=" + strings.Repeat("k", 10<<10), "v", http.StatusBadRequest, "exceed"},
			{"key=node:1", "v", http.StatusBadRequest, "reserved"},
			{"key=~event:t:1:2", "v", http.StatusBadRequest, "reserved"},
			{"key=k&ttl=soon", "x", http.StatusBadRequest, "invalid duration"},
			{"key=k&ttl=-1s", "x", http.StatusBadRequest, "between 100ms and 365d"},
			{"key=k&ttl=99ms", "x", http.StatusBadRequest, "between 100ms and 365d"},
			{"key=k&ttl=366d", "x", http.StatusBadRequest, "between 100ms and 365d"},
			{"key=k", strings.Repeat("x", 64<<10+1), http.StatusRequestEntityTooLarge, "65536"},
			{"key=k", strings.Repeat("x", 64<<10), http.StatusServiceUnavailable, "--max-writer-bytes"},
		} {
			a.want("PUT /v1/hold?"+tt.query, tt.value, tt.status, tt.text)
			settle()
		}
		wantValue(t, "after the refusals", "k", "v", a, b)

		second := a.startHold("key=a.*(", "")
		a.want("PUT /v1/hold?key=third", "v", http.StatusServiceUnavailable, "--max-holds")
		wantValue(t, "at the limit", "third", absent, a)
		second.disconnect()
		settle()
		a.startHold("key=third", "v")
	})
}

// TestHolderGivesUpWhileWaiting disconnects clients whose writes are waiting for --max-write-rate.
func TestHolderGivesUpWhileWaiting(t *testing.T) {
	slow := func(s *Server) { s.Config.Limits.WriteRate = 1 }
	withPair(t, slow, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		a.startHold("key=k0", "first")
		ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()
		var clients sync.WaitGroup
		for i := range 6 {
			clients.Go(func() { a.send(ctx, fmt.Sprint("PUT /v1/hold?key=k", i%3), "late") })
		}
		clients.Wait()
		time.Sleep(5 * time.Second)
		for key, want := range map[string]string{"k0": "first", "k1": absent, "k2": absent} {
			wantValue(t, "after the clients have given up", key, want, a, b)
		}
		a.want("GET /v1/status", "", http.StatusOK, `"holds":1`)
	})
}

// TestHolderGivesUpWithQueuedWrite cancels a write that the node has queued, and still applies when it starts.
func TestHolderGivesUpWithQueuedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, err := gossip.New(gossip.Config{ClusterID: "demo", Name: "a", Transport: gossiptest.NewNetwork(nil, nil).Listen("a"), Seed: 1})
		if err != nil {
			t.Fatal(err)
		}
		k, err := new(holds).enter(g, "k", 1)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		added := make(chan error, 1)
		go func() { added <- k.add(ctx, &holder{value: []byte("v"), ttl: time.Minute}) }()
		time.Sleep(2 * time.Second)
		defer g.Start(t.Context())()
		if err := <-added; err == nil {
			t.Error("add = nil, want an error")
		}
		settle()
		if value, err := g.GetInfo("k"); err == nil {
			t.Errorf("the key has the value %q, want it to be absent", value)
		}
	})
}

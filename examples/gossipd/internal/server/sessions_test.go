package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/rooms"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// openStream sends a request, and returns the body of its response and the function that disconnects.
func (d *daemon) openStream(request, body string) (io.Reader, context.CancelFunc) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Hour)
	d.t.Cleanup(cancel)
	resp, err := d.send(ctx, request, body)
	if err != nil || resp.StatusCode != http.StatusOK {
		d.t.Fatalf("%s: %v, %v, want status 200", request, resp, err)
	}
	return resp.Body, cancel
}

// A sessionClient has opened a session, and does not read its heartbeats.
type sessionClient struct {
	*daemon
	request    string // for a batch
	disconnect context.CancelFunc
}

// startSession opens a session, and applies a batch that must succeed.
func (d *daemon) startSession(batch string) *sessionClient {
	d.t.Helper()
	stream, cancel := d.openStream("POST /v1/session", "a body must not hide a disconnection")
	var s api.Session
	if err := json.NewDecoder(stream).Decode(&s); err != nil {
		d.t.Fatal(err)
	}
	c := &sessionClient{d, "PUT /v1/presence?session=" + s.Session, cancel}
	c.apply(batch, `{"users":`)
	return c
}

func (c *sessionClient) apply(batch, want string) {
	c.t.Helper()
	c.want(c.request, batch, http.StatusOK, want)
}

// A roomWatch records a watch of rooms.
type roomWatch struct {
	t     *testing.T
	mu    sync.Mutex
	lines []string
}

func (d *daemon) startRoomWatch(room string) *roomWatch {
	d.t.Helper()
	stream, _ := d.openStream("GET /v1/watch-rooms?room="+room, "")
	w := &roomWatch{t: d.t}
	go func() {
		lines := json.NewDecoder(stream)
		for err := error(nil); err == nil; {
			var p api.Presence
			err = lines.Decode(&p)
			if err != nil {
				p.Event = "end"
			}
			w.mu.Lock()
			w.lines = append(w.lines, strings.TrimSpace(strings.Join([]string{p.Event, p.Room, p.User, p.Text}, " ")))
			w.mu.Unlock()
		}
	}()
	return w
}

// after waits for d, and then checks the lines since the previous call.
func (w *roomWatch) after(d time.Duration, want ...string) {
	w.t.Helper()
	time.Sleep(d)
	settle()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Equal(w.lines, want) {
		w.t.Errorf("after %v, the watch has reported %q, want %q", d, w.lines, want)
	}
	w.lines = nil
}

const (
	pastLeave   = 4 * time.Second                           // exceeds the delay of an ordinary leave
	pastRestart = rooms.DefaultRestartDelay + 5*time.Second // exceeds the time that a roster takes to settle
)

func TestSession(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		w := b.startRoomWatch("")
		c := a.startSession(`{"enter": {"lobby": {"ann": "here"}}}`)
		w.after(0, "joined lobby ann here")
		b.want("GET /v1/room?room=lobby", "", http.StatusOK,
			`{"settled":false,"users":[{"room":"lobby","user":"ann","text":"here","raw_bytes":"aGVyZQ=="}]}`)
		w.after(pastRestart, "replayed")

		for range 2 {
			c.apply(`{"enter": {"lobby": {"ann": "away"}}, "leave": {"lobby": ["ann2"]}}`, `{"users":1}`)
		}
		w.after(0, "updated lobby ann away")
		c.apply(`{"enter": {"a:<b>\n": {"x:y": null}}}`, `{"users":2}`)
		w.after(0, "joined a:<b>\n x:y")
		b.want("GET /v1/rooms", "", http.StatusOK,
			`{"settled":true,"rooms":[{"room":"a:\u003cb\u003e\n","users":1},{"room":"lobby","users":1}]}`)
		b.startRoomWatch("lobby").after(0, "joined lobby ann away", "replayed")
		a.want("GET /v1/status", "", http.StatusOK, `"sessions":1,"session_users":2`)
		a.want("GET /metrics", "", http.StatusOK, "\ngossipd_sessions 1\n")
		a.want("GET /metrics", "", http.StatusOK, "\ngossipd_session_users 2\n")
		a.want("GET /", "", http.StatusOK, "Sessions: 1 of 1024 (--max-sessions). Users, weighted by size: 2 of 100000")

		c.apply(`{"leave": {"a:<b>\n": ["x:y", "x:y"]}}`, `{"users":1}`)
		w.after(pastLeave, "left a:<b>\n x:y")
		c.disconnect()
		w.after(pastLeave, "left lobby ann away")
		a.want(c.request, "{}", http.StatusGone, "open a new one")
	})
}

func TestGoProgramSharesTheRooms(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		type profile struct{ Status string }
		roster, err := presence.New(b.Node, "room", gossip.JSON[profile](), nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := roster.Enter(t.Context(), "a b:c", "bob", profile{"busy"}); err != nil {
			t.Fatal(err)
		}
		a.startSession(`{"enter": {"a b:c": {"änn:1": "{\"Status\": \"away\"}"}}}`)
		settle()

		if got := roster.List("a b:c"); len(got) != 2 || got["änn:1"].Status != "away" {
			t.Errorf("List = %v, want bob, and änn:1 with the status away", got)
		}
		a.want("GET /v1/room?room=a+b:c", "", http.StatusOK, `"user":"bob","text":"{\"Status\":\"busy\"}`)
	})
}

func TestBadUsersDoNotBlockABatch(t *testing.T) {
	withPair(t, func(s *Server) { s.Config.Limits.Value = 1000 }, func(t *testing.T, _ *gossiptest.Network, a, _ *daemon) {
		c := a.startSession("{}")
		for user, want := range map[string]string{
			`"": ""`: "is empty", `"\ud800": ""`: "not valid Unicode", "\"\xff\": \"\"": "not valid Unicode", `"u": 1`: "not a JSON string",
			`"` + strings.Repeat(":", 330) + `": ""`:   "shorten them",
			`"u": "` + strings.Repeat("v", 1001) + `"`: "--max-value",
		} {
			stream, _ := a.openStream(c.request, `{"enter": {"r": {`+user+`, "ann": ""}}}`)
			var result api.BatchResult
			if err := json.NewDecoder(stream).Decode(&result); err != nil || result.Users != 1 || len(result.Refused["r"]) != 1 {
				t.Errorf("with %.40s, the result is %+v, %v, want one user and one refusal", user, result, err)
			}
			for _, r := range result.Refused["r"] {
				if r.Retry || !strings.Contains(r.Error, want) {
					t.Errorf("with %.40s, the refusal is %+v, want a final one with %q", user, r, want)
				}
			}
			c.apply(`{"leave": {"r": ["ann"]}}`, `{"users":0}`)
		}

		c.apply(`{"enter": {"r": {"`+strings.Repeat("u", rooms.MaxNames-1)+`": ""}}}`, `{"users":1}`)
		for _, body := range []string{"", "[]", `{"entre": {}}`, `{"enter": {"r": ["ann"]}}`, "{}{}"} {
			a.want(c.request, body, http.StatusBadRequest, "invalid batch")
		}
		a.want("PUT /v1/presence", "{}", http.StatusBadRequest, "missing parameter session")
		a.want("GET /v1/room", "", http.StatusBadRequest, "missing parameter room")
	})
}

func TestPresenceLimits(t *testing.T) {
	configure := func(s *Server) {
		s.Presence = rooms.Options{Sessions: 1, Users: 2, Batch: 1000}
		s.Limits.Watches = 1
	}
	withPair(t, configure, func(t *testing.T, _ *gossiptest.Network, a, _ *daemon) {
		const full = `larger --max-users","retry":true}`
		large := strings.Repeat("v", rooms.UserUnit)
		c := a.startSession(`{"enter": {"r": {"ann": "1", "bob": "1"}}}`)
		a.want("POST /v1/session", "", http.StatusServiceUnavailable, "--max-sessions")
		a.want(c.request, strings.Repeat(" ", 999)+"{}", http.StatusRequestEntityTooLarge, "--max-batch")
		c.apply(`{"enter": {"r": {"cy": ""}}}`, full)
		c.apply(`{"enter": {"r": {"ann": "`+large+`"}}}`, full)
		a.want("GET /v1/room?room=r", "", http.StatusOK, `"user":"ann","text":"1"`)
		a.want("GET /metrics", "", http.StatusOK, "\ngossipd_session_refusals_total 4\n")

		c.apply(`{"enter": {"r": {"ann": "`+large+`"}}, "leave": {"r": ["bob"]}}`, `{"users":1}`)
		c.apply(`{"enter": {"r": {"cy": ""}}}`, full)
		c.apply(`{"enter": {"r": {"ann": ""}}}`, `{"users":1}`)
		c.apply(`{"enter": {"r": {"cy": ""}}}`, `{"users":2}`)

		a.startRoomWatch("r")
		a.want("GET /v1/watch-rooms", "", http.StatusServiceUnavailable, "--max-watches")
		c.disconnect()
		settle()
		a.startSession("{}").apply(`{"enter": {"r": {"dee": "", "eve": ""}}}`, `{"users":2}`)
	})
}

func TestFullNodeRefusesUsersForNow(t *testing.T) {
	withPair(t, func(s *Server) { s.Config.Limits.WriterBytes = 10_000 }, func(t *testing.T, _ *gossiptest.Network, a, _ *daemon) {
		c := a.startSession("{}")
		c.apply(`{"enter": {"r": {"ann": "`+strings.Repeat("v", 20_000)+`"}}}`, `--max-writer-bytes","retry":true}`)
		a.want("GET /", "", http.StatusOK, "by size: 0 of")
	})
}

// TestKeysOfUsersAreRestored changes the key of a user who has two sessions in every way that the API offers.
func TestKeysOfUsersAreRestored(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		const batch = `{"enter": {"r": {"ann": "v"}}}`
		first, second := a.startSession(batch), a.startSession(batch)
		w := b.startRoomWatch("r")
		w.after(pastRestart, "joined r ann v", "replayed")
		a.want("GET /v1/backup", "", http.StatusOK, `{"infos":0}`)

		key := fmt.Sprintf("room:r:ann:%d", uint64(a.Node.GetNodeID()))
		for _, d := range []*daemon{b, a} {
			for _, request := range []string{"DELETE /v1/info?key=" + key, "PUT /v1/info?key=" + key, "DELETE /v1/infos?all=true"} {
				d.want(request, "v", http.StatusOK, "")
				w.after(pastLeave)
				b.want("GET /v1/info?key="+key, "", http.StatusOK, `"announced":true`)
			}
		}

		first.disconnect()
		w.after(pastLeave)
		second.disconnect()
		w.after(pastLeave, "left r ann v")
	})
}

// TestRestartCausesNoFalseLeave restarts a daemon whose gateway enters only ann again, and not immediately.
func TestRestartCausesNoFalseLeave(t *testing.T) {
	for _, how := range []string{"signal", "leave"} {
		t.Run(how, func(t *testing.T) {
			withPair(t, nil, func(t *testing.T, network *gossiptest.Network, a, b *daemon) {
				a.startSession(`{"enter": {"r": {"ann": "", "bob": ""}}}`)
				settle()
				near, far := a.startRoomWatch("r"), b.startRoomWatch("r")
				near.after(pastRestart, "joined r ann", "joined r bob", "replayed")
				far.after(0, "joined r ann", "joined r bob", "replayed")

				if how == "leave" {
					a.want("POST /v1/leave", "", http.StatusOK, "")
				}
				a.stop()
				near.after(5*time.Second, "end")
				a = startDaemon(t, network, "a", func(s *Server) { s.Config.Seed = 2 })
				near = a.startRoomWatch("r")
				near.after(5 * time.Second)
				a.startSession(`{"enter": {"r": {"ann": ""}}}`)
				near.after(pastRestart, "joined r ann", "replayed")
				far.after(0, "left r bob")
			})
		})
	}
}

func TestDrainingDaemonEndsItsSessions(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		c := a.startSession(`{"enter": {"r": {"ann": ""}}}`)
		near, far := a.startRoomWatch("r"), b.startRoomWatch("r")
		a.rooms.Stop() // the first step of a shutdown, whose other steps may be slow
		near.after(0, "joined r ann", "end")
		far.after(pastLeave, "joined r ann")
		a.want(c.request, "{}", http.StatusGone, "")
		a.want("POST /v1/session", "", http.StatusServiceUnavailable, "leaving")
	})
}

// TestUnreadyDaemonDoesNotSettle has a daemon that cannot hold the value of one user.
func TestUnreadyDaemonDoesNotSettle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a := startDaemon(t, network, "a", withoutSeeds)
		a.startSession(`{"enter": {"r": {"ann": "` + strings.Repeat("v", 2048) + `"}}}`)
		b := startDaemon(t, network, "b", func(s *Server) { s.Config.Limits.Value = 1024 })
		b.startSession(`{"enter": {"r": {"bob": ""}}}`)
		b.startRoomWatch("r").after(2*pastRestart, "joined r bob")
		b.want("GET /v1/rooms", "", http.StatusServiceUnavailable, "--max-value")
	})
}

// TestLargeValuesCountUntilTheirUsersHaveLeft replaces one user with another, faster than the roster forgets their values.
func TestLargeValuesCountUntilTheirUsersHaveLeft(t *testing.T) {
	withPair(t, func(s *Server) { s.Presence.Users = 10 }, func(t *testing.T, _ *gossiptest.Network, a, _ *daemon) {
		c := a.startSession("{}")
		replace := func(i int) string {
			return fmt.Sprintf(`{"enter": {"r": {"%d": %q}}, "leave": {"r": ["%d"]}}`, i, strings.Repeat("v", 8*rooms.UserUnit), i-1)
		}
		c.apply(replace(0), `{"users":1}`)
		c.apply(replace(1), `{"users":1}`)
		c.apply(replace(2), `larger --max-users","retry":true}`)
		c.apply(`{"enter": {"r": {"ann": "small"}}}`, `{"users":1}`)

		time.Sleep(pastLeave)
		settle()
		c.apply(replace(2), `{"users":2}`)
	})
}

func TestSessionSetsItsValueAgain(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		for room, other := range map[string]*daemon{"same": a, "other": b} {
			set := func(value string) string { return fmt.Sprintf(`{"enter": {%q: {"ann": %q}}}`, room, value) }
			laptop := a.startSession(set("online"))
			settle()
			other.startSession(set("away"))
			time.Sleep(time.Microsecond)
			laptop.apply(set("online"), `{"users":1}`)
			settle()
			a.want("GET /v1/room?room="+room, "", http.StatusOK, `"text":"online"`)
			b.want("GET /v1/room?room="+room, "", http.StatusOK, `"text":"online"`)
		}
	})
}

// TestWaitingBatchesBlockNothingElse has batches that wait for the rate, for their budget, and for the rest of their bodies.
func TestWaitingBatchesBlockNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) {
			s.Limits.Buffers = 256 << 10
			s.Config.Limits.WriteRate = 20
		})
		var users strings.Builder
		for i := range 1000 {
			fmt.Fprintf(&users, `"%d":"",`, i)
		}
		for range 2 {
			request := d.startSession("{}").request
			go d.send(t.Context(), request, `{"enter": {"r": {`+users.String()+`"ann":""}}}`)
			io.WriteString(d.connect(), request+" HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n{\r\n")
			settle()
		}

		start := time.Now()
		d.want("PUT /v1/info?key=k", strings.Repeat("v", 100<<10), http.StatusOK, "")
		d.want("GET /v1/info?key=k", "", http.StatusOK, "")
		// The batches take 100 s. Every 50 ms, the write competes with one of their users for the rate.
		if took := time.Since(start); took > 5*time.Second {
			t.Errorf("a write and a read take %v of simulated time, want no wait for a batch", took)
		}
	})
}

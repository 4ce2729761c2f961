package main

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// enter opens a session that lasts until the daemon stops, and applies a batch to it.
func (p *process) enter(batch string) {
	p.t.Helper()
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", strings.TrimPrefix(p.api, "--api=unix:"))
	}
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: dial}}
	resp, err := client.Post("http://localhost/v1/session", "", nil)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { resp.Body.Close() })

	var s api.Session
	if err := json.NewDecoder(resp.Body).Decode(&s); err != nil {
		p.t.Fatal(err)
	}
	if _, text := p.fetch("PUT /v1/presence?session="+s.Session, batch); !strings.HasPrefix(text, `{"users":`) {
		p.t.Fatalf("the response to the batch is %s, want its result", text)
	}
}

func TestRoomCommand(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := newProcess(t, "a", "--cluster=rooms", "--listen=127.0.0.1:0", "--restart-delay=3s")
	p.start()
	p.enter(`{"enter": {"lobby": {"ann": "1", "bob": "1", "cy": "1"}, "a b:\n": {"<b>\u001b": "x\ny"}}}`)
	p.want("\n\"a b:\\n\"   1\nlobby      3\n", "room")
	p.want(`"<b>\x1b"   "x\ny"`, "room", "a b:\n")
	p.want("session users", "status")

	next := p.follow("room", "lobby", "--watch", "--reconnect")
	next("joined lobby cy = 1")
	p.stop(syscall.SIGTERM)
	next("gossipd: the watch was interrupted")
	p.start()
	p.enter(`{"enter": {"lobby": {"ann": "1", "bob": "2"}}}`)
	for _, want := range []string{"updated lobby bob = 2", "left lobby cy"} {
		if got := next(""); got != want {
			t.Errorf("after the restart, the watch prints %q, want %q", got, want)
		}
	}
}

func TestInvalidPresenceSettings(t *testing.T) {
	socket := "unix:" + filepath.Join(testenv.SocketDir(t), "api")
	for _, arg := range []string{
		"--restart-delay=2s", "--restart-delay=2h", "--max-sessions=-1", "--max-users=-1", "--max-batch=5000", "--max-batch=1GiB",
	} {
		flag, _, _ := strings.Cut(arg, "=")
		_, err := gossipd(t, socket, "", "run", "--check", "--cluster=test", "--listen="+hosts[0]+":0", arg)
		if !strings.Contains(errorText(err), flag+" must") {
			t.Errorf("gossipd run %s: error %q, want the rule for %s", arg, errorText(err), flag)
		}
	}
}

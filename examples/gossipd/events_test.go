package main

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
	"github.com/grapevine-go/grapevine/gossip/events"
)

func TestEventRoutes(t *testing.T) {
	t.Parallel()
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	a.start()
	a.want("ready", "check", "--wait=30s")
	largest := strings.Repeat("\x01", 64<<10)
	payloads := []string{"a=b&topic=other", "", "\xff\n", largest}
	for _, payload := range payloads {
		if resp, text := a.fetch("POST /v1/event?topic=t", payload); resp.StatusCode != http.StatusOK {
			t.Fatalf("publish %.20q: status %d, %s", payload, resp.StatusCode, text)
		}
	}
	// Each request reads one event, and the next one resumes from its position.
	position := ""
	for i, payload := range payloads {
		_, line := a.fetch("GET /v1/watch-events?topic=t&replay=true&positions=true&from="+position, "")
		var e api.Event
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatalf("%.200s: %v", line, err)
		}
		text := map[bool]string{true: payload}[i != 2]
		if e.Event != "published" || e.Node != "a" || e.Seq != uint64(i+1) || string(e.RawBytes) != payload ||
			e.RawBytes == nil || e.Text != text {
			t.Errorf("event %d is %.200s, want the payload %.20q", i+1, line, payload)
		}
		position = e.Position
	}
	if _, line := a.fetch("GET /v1/watch-events?topic=t&replay=true", ""); strings.Contains(line, "position") {
		t.Errorf("got a position without asking for it: %s", line)
	}

	for _, tt := range []struct {
		request, body string
		status        int
	}{
		{"POST /v1/event", "", http.StatusBadRequest},
		{"POST /v1/event?topic=a:b", "", http.StatusBadRequest},
		{"POST /v1/event?topic=t&replicas=-1", "", http.StatusBadRequest},
		{"POST /v1/event?topic=t", largest + "x", http.StatusRequestEntityTooLarge},
		{"POST /v1/event?topic=t", strings.Repeat(largest, 64), http.StatusRequestEntityTooLarge},
		{"POST /v1/event?topic=t&replicas=1", "", http.StatusServiceUnavailable},
		{"GET /v1/watch-events", "", http.StatusBadRequest},
		{"GET /v1/watch-events?topic=t&from=" + position[1:], "", http.StatusBadRequest},
		{"GET /v1/watch-events?topic=other&from=" + position, "", http.StatusBadRequest},
		{"POST /v1/watch-events?topic=t", position[1:], http.StatusBadRequest},
		{"POST /v1/watch-events?topic=t&from=" + position, position, http.StatusBadRequest},
		{"POST /v1/watch-events?topic=t", strings.Repeat(largest, 17), http.StatusRequestEntityTooLarge},
		{"PUT /v1/info?key=~event:t:1:2", "", http.StatusBadRequest},
	} {
		if resp, text := a.fetch(tt.request, tt.body); resp.StatusCode != tt.status || !strings.HasPrefix(text, `{"error":`) {
			t.Errorf("%s: status %d, %s, want %d", tt.request, resp.StatusCode, text, tt.status)
		}
	}
	for _, args := range []string{"list --keys-only", "export"} {
		if out, _ := a.run(strings.Fields(args)...); strings.Contains(out, "~event") {
			t.Errorf("gossipd %s shows the keys of events: %.200s", args, out)
		}
	}
	a.want("", "put", "~event:mine", "x") // only the exact forms are reserved
	a.want("1\n", "delete", "--all")
	if _, text := a.fetch("GET /metrics", ""); !strings.Contains(text, "\ngrapevine_events_published_total 5\n") {
		t.Error("the metrics do not count 5 published events")
	}
}

func TestEventGap(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	a.start()
	a.want("ready", "check", "--wait=30s")
	for i := range 1024 + 3 {
		a.fetch("POST /v1/event?topic=t", fmt.Sprint(i))
	}
	until := a.follow("watch", "--topic=t", "--replay")
	for _, want := range []string{"gap t from a: missed 3", "published t from a = 3"} {
		if got := until(""); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestWatchTopic restarts the daemon under two watches, of which one has not had an event yet.
func TestWatchTopic(t *testing.T) {
	skipIfShort(t)
	testenv.NeedShell(t)
	t.Parallel()
	addrs := freeAddrs(t)
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+addrs[0])
	b := newProcess(t, "b", "--cluster=test", "--name=b", "--listen="+addrs[1], "--seeds="+addrs[0])
	a.start()
	b.start()
	b.want("ready", "check", "--wait=30s")
	next := func(until func(string) string, prefix, want string) {
		t.Helper()
		if got := until(prefix); got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}

	file := filepath.Join(t.TempDir(), "position")
	a.want("", "event", "deploy", "v1", "--replicas=1")
	script := b.follow("watch", "--topic=deploy", "--replay", "--position-file="+file,
		`--exec=echo "run $GOSSIPD_EVENT $GOSSIPD_TOPIC $GOSSIPD_NODE $(cat)"`)
	next(script, "run", "run published deploy a v1")
	quietFile := filepath.Join(t.TempDir(), "position")
	quiet := b.follow("watch", "--topic=quiet", "--reconnect", "--position-file="+quietFile)
	for saved, end := []byte(nil), time.Now().Add(time.Minute); len(saved) <= len("\n"); time.Sleep(10 * time.Millisecond) {
		saved, _ = os.ReadFile(quietFile)
		if time.Now().After(end) { // the watch prints nothing when it starts
			t.Fatal("the watch saved no position before its first event")
		}
	}

	b.stop(syscall.SIGTERM)
	script("gossipd: the daemon has stopped")
	saved, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	a.want("", "event", "deploy", "v2")
	a.want("", "event", "quiet")
	quiet("gossipd: the daemon has stopped")
	b.start()
	next(script, "run", "run published deploy a v2")
	next(quiet, "", `published quiet from a = ""`)

	// A position is valid on every node.
	copied := write(t, t.TempDir(), "position", string(saved))
	next(a.follow("watch", "--topic=deploy", "--position-file="+copied), "", "published deploy from a = v2")
	junk := write(t, t.TempDir(), "position", "junk")
	if out, code := a.run("watch", "--topic=t", "--position-file="+junk); code != 1 || !strings.Contains(out, junk) {
		t.Errorf("watch from a damaged position: exit status %d, %q, want 1 and the name of the file", code, out)
	}
	for _, args := range []string{"watch --topic=t prefix", "watch --replay", "watch --topic=quiet --position-file=" + file} {
		if out, code := a.run(strings.Fields(args)...); code != 1 {
			t.Errorf("gossipd %s: exit status %d, %q, want 1", args, code, out)
		}
	}
}

// paddedPosition returns position with further senders, which do not exist, up to the given total. It relies on the
// stored format of a position, in which senders are sorted by ID, and gives each the largest size.
func paddedPosition(t *testing.T, position string, senders int) string {
	t.Helper()
	b, err := base64.RawURLEncoding.DecodeString(position)
	if err != nil {
		t.Fatal(err)
	}
	b = b[:len(b)-crc32.Size]
	for i := range uint64(senders - 1) {
		for _, n := range []uint64{1<<60 + i, 1, 1} { // ID, run and incarnation
			b = binary.BigEndian.AppendUint64(b, n)
		}
		for _, n := range []uint64{1 << 56, uint64(time.Now().Unix()), 7} { // next event, time of the last one, and flags
			b = binary.AppendUvarint(b, n)
		}
	}
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// resumeFromLongPosition publishes two events through p, and watches through via from a position after the first one
// that has the given number of senders.
func resumeFromLongPosition(t *testing.T, p, via *process, senders int) {
	t.Helper()
	topic := fmt.Sprint("t", senders)
	p.want("", "event", topic, "first")
	p.want("", "event", topic, "second")
	var first api.Event
	line := p.follow("watch", "--topic="+topic, "--replay", "--reconnect", "--json")("")
	if err := json.Unmarshal([]byte(line), &first); err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	file := write(t, t.TempDir(), "position", paddedPosition(t, first.Position, senders))
	if got, want := via.follow("watch", "--topic="+topic, "--position-file="+file)(""), "published "+topic+" from a = second"; got != want {
		t.Errorf("from a position with %d senders, watch prints %q, want %q", senders, got, want)
	}
}

func TestLongestPosition(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0", "--strict")
	a.start()
	a.want("ready", "check", "--wait=30s")
	resumeFromLongPosition(t, a, a, events.MaxSenders)
}

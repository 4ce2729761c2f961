package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// oneEvent returns the address of a daemon whose watches have one event, which has the position "next". It refuses a
// watch that resumes from there.
func oneEvent(t *testing.T) string {
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/v1/status":
			io.WriteString(w, `{"ready":true}`)
		case r.FormValue("from") == "next":
			respond(400, "application/json", `{"error":"resumed"}`)(w, r)
		default:
			io.WriteString(w, `{"event":"published","topic":"t","position":"next"}`)
		}
	})
}

func TestExecWithoutShell(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	file := filepath.Join(t.TempDir(), "position")
	for _, args := range []string{"watch --exec=true --topic=t --position-file=" + file, "watch --exec=true"} {
		if _, err := gossipd(t, oneEvent(t), "", strings.Fields(args)...); !errors.Is(err, errNotHandled) {
			t.Fatalf("gossipd %s = %v, want errNotHandled", args, err)
		}
	}
	if saved, err := os.ReadFile(file); string(saved) != "\n" {
		t.Errorf("the position is %q, %v, want none", saved, err)
	}
}

// A callWriter calls its function for each write.
type callWriter func(text string)

func (f callWriter) Write(p []byte) (int, error) { f(string(p)); return len(p), nil }

// TestExecKilledWithWatch stops a watch and its command together, as systemd does.
func TestExecKilledWithWatch(t *testing.T) {
	testenv.NeedUnix(t, "SIGTERM")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	file := filepath.Join(t.TempDir(), "position")
	root := NewCommand("test")
	root.SetArgs([]string{"watch", "--api=" + oneEvent(t), "--topic=t", "--position-file=" + file, "--exec=echo $$; exec sleep 60"})
	root.SetOut(callWriter(func(text string) {
		cancel()
		var pid int
		if _, err := fmt.Sscan(text, &pid); err == nil {
			p, _ := os.FindProcess(pid)
			p.Signal(syscall.SIGTERM)
		}
	}))
	err := root.ExecuteContext(ctx)
	if saved, _ := os.ReadFile(file); err != nil || string(saved) != "\n" {
		t.Errorf("the watch returns %v and saves %q, want nil and no position", err, saved)
	}
}

func TestEmptyPositionFile(t *testing.T) {
	testenv.NeedShell(t)
	for saved, want := range map[string]string{"": "gap t from any node: may have missed events (untracked)\n", "\n": ""} {
		file := filepath.Join(t.TempDir(), "position")
		if err := os.WriteFile(file, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		args := []string{"watch", "--topic=t", "--position-file=" + file, "--exec=echo $GOSSIPD_EVENT"}
		// A watch that finds no daemon must leave the gap to the next one.
		if _, err := gossipd(t, "unix:"+file+".none", "", args...); !errors.Is(err, errNoResponse) {
			t.Fatal(err)
		}
		var out, log strings.Builder
		root := NewCommand("test")
		root.SetArgs(append(args, "--api="+oneEvent(t)))
		root.SetOut(&out)
		root.SetErr(&log)
		err := root.ExecuteContext(t.Context())
		if out.String() != "published\n" || errorText(err) != "resumed" {
			t.Errorf("from the file %q, the command gets %q and the watch returns %v, want only the event", saved, &out, err)
		}
		if got := log.String(); !strings.Contains(got, want) || strings.Contains(got, "gap") != (want != "") {
			t.Errorf("from the file %q, the watch prints %q, want the gap %q", saved, got, want)
		}
	}
}

func TestSaveLater(t *testing.T) {
	path := filepath.Join(t.TempDir(), "position")
	f, err := openPositionFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		err = errors.Join(err, f.saveLater(fmt.Sprint(i)))
	}
	err = errors.Join(err, f.close())
	if saved, _ := os.ReadFile(path); err != nil || string(saved) != "99\n" {
		t.Errorf("saved %q, %v, want the last position", saved, err)
	}

	path = filepath.Join(t.TempDir(), "position")
	if f, err = openPositionFile(path); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Mkdir(path+".tmp", 0o700), f.saveLater("1")); err != nil {
		t.Fatal(err)
	}
	<-f.ended
	if f.saveLater("2") == nil || f.close() == nil {
		t.Error("a failed write is not reported")
	}
}

// TestLongPosition checks how a position that exceeds a proxy's limit on URLs reaches the daemon.
func TestLongPosition(t *testing.T) {
	position := strings.Repeat("p", 10_000)
	echo := func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, `{"position":"%s%s"}`, body, r.FormValue("from"))
	}
	tooLong := respond(414, "text/html", "<html></html>")
	for _, c := range []struct {
		name      string
		post, get http.HandlerFunc
		err       string
	}{
		{"behind a proxy", echo, tooLong, ""},
		{"proxy that does not know POST", respond(405, "text/html", ""), echo, ""},
		{"proxy that allows only GET", respond(403, "text/html", ""), echo, ""},
		{"proxy that allows only short GET requests", respond(403, "text/html", ""), tooLong, "large_client_header_buffers"},
		{"stopped daemon behind a proxy", outages["HTML"], tooLong, errNoResponse.Error()},
	} {
		address := serve(t, func(w http.ResponseWriter, r *http.Request) {
			map[string]http.HandlerFunc{"POST": c.post, "GET": c.get}[r.Method](w, r)
		})
		got := ""
		resp, err := (&client{address: &address}).subscribe(t.Context(), map[string][]string{"topic": {"t"}}, position)
		if err == nil {
			err = decodeAll(resp, func(e api.Event) error { got = e.Position; return nil })
		}
		if !strings.Contains(errorText(err), c.err) || (got == position) != (c.err == "") {
			t.Errorf("%s: the daemon gets %d bytes, error %v, want %q", c.name, len(got), err, c.err)
		}
	}
}

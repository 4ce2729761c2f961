package cli

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
	"github.com/grapevine-go/grapevine/transport"
)

// gossipd runs a gossipd command in this process and returns its standard output.
func gossipd(t *testing.T, api, in string, args ...string) (string, error) {
	t.Helper()
	var out strings.Builder
	root := NewCommand("test")
	root.SetArgs(append([]string{"--api", api}, args...))
	root.SetIn(strings.NewReader(in))
	root.SetOut(&out)
	root.SetErr(io.Discard)
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestNoDaemon(t *testing.T) {
	for _, args := range []string{"get color", "put color red", "check", "watch"} {
		_, err := gossipd(t, "unix:"+filepath.Join(testenv.SocketDir(t), "api"), "", strings.Fields(args)...)
		if !errors.Is(err, errNoResponse) {
			t.Errorf("gossipd %s = %v, want errNoResponse", args, err)
		}
	}
}

// TestHungDaemon calls a daemon that accepts connections but never responds, like one suspended by SIGSTOP.
func TestHungDaemon(t *testing.T) {
	api := "unix:" + filepath.Join(testenv.SocketDir(t), "api")
	l, err := transport.Listen(api)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c := &client{address: &api, timeout: time.Millisecond}
	for method, path := range map[string]string{http.MethodGet: "/v1/infos", http.MethodPut: "/v1/info"} {
		_, err := c.call(t.Context(), method, path, nil, nil)
		if !errors.Is(err, errNoResponse) || !strings.Contains(err.Error(), "appears to be hung: check its log") {
			t.Errorf("%s %s = %v, want errNoResponse, and that gossipd hangs", method, path, err)
		}
	}
}

// TestTruncatedResponse checks that commands fail if the connection breaks in the middle of a response.
func TestTruncatedResponse(t *testing.T) {
	api := "unix:" + filepath.Join(testenv.SocketDir(t), "api")
	l, err := transport.Listen(api)
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `[{"key":"a","text":"1"}`)
		http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	})}}
	server.Start()
	defer server.Close()
	for _, args := range []string{"export", "list", "list --json"} {
		if _, err := gossipd(t, api, "", strings.Fields(args)...); !strings.Contains(errorText(err), "unexpected EOF") {
			t.Errorf("gossipd %s = %v, want an error", args, err)
		}
	}
}

// TestWatchSavesProgress watches a quiet topic.
func TestWatchSavesProgress(t *testing.T) {
	address := serve(t, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, `{"event":"started","position":"first"}`)
		if r.FormValue("progress") == "true" {
			io.WriteString(w, `{"event":"progress","position":"fresh"}`)
		}
	})
	file := filepath.Join(t.TempDir(), "position")
	out, err := gossipd(t, address, "", "watch", "--topic=t", "--json", "--position-file="+file)
	if saved, _ := os.ReadFile(file); out != "" || !errors.Is(err, errStopped) || string(saved) != "fresh\n" {
		t.Errorf("the watch prints %q, returns %v and saves %q, want nothing, errStopped and the fresh position", out, err, saved)
	}
}

// TestUnknownRoute checks the error for a daemon that lacks a route, as when the binary is upgraded but the daemon has
// not been restarted.
func TestUnknownRoute(t *testing.T) {
	address := serve(t, func(w http.ResponseWriter, r *http.Request) {
		status := http.StatusMethodNotAllowed
		if r.Method == http.MethodGet {
			status = http.StatusNotFound
		}
		respond(status, "application/json", `{"error":"no route"}`)(w, r)
	})
	for _, args := range []string{"put --repair color red", "hold --reconnect color red", "meta", "meta --set=red"} {
		if _, err := gossipd(t, address, "", strings.Fields(args)...); !errors.Is(err, errNoRoute) {
			t.Errorf("gossipd %s = %v, want errNoRoute", args, err)
		}
	}
}

// TestPrintKey checks that keys are quoted if they would span several lines or could be mistaken for a quoted key.
func TestPrintKey(t *testing.T) {
	for key, want := range map[string]string{
		"größe 1":  "größe 1\n",
		"a\nb":     `"a\nb"` + "\n",
		"a\u0085b": `"a\u0085b"` + "\n",
		"a\u2028b": `"a\u2028b"` + "\n",
		`"a"`:      `"\"a\""` + "\n",
	} {
		var out strings.Builder
		printKey(&out, key)
		if out.String() != want {
			t.Errorf("printKey(%q) prints %q, want %q", key, &out, want)
		}
	}
}

func TestSuggestions(t *testing.T) {
	for args, want := range map[string]string{
		"run --clutser=demo":  "--clutser: did you mean --cluster? Otherwise, see",
		"run -cluster demo":   "did you mean --cluster? Otherwise, see",
		"run --tls-c=a":       "did you mean --tls-ca or --tls-cert? Otherwise, see",
		"put --tll=1d a b":    `did you mean --ttl? Otherwise, see "gossipd put --help"`,
		"run --frobnicate":    `--frobnicate: see "gossipd run --help"`,
		"membres":             `"membres": did you mean members? Otherwise, see "gossipd --help"`,
		"frobnicate":          `"frobnicate": see "gossipd --help"`,
		"run --max-value=big": "use a value such as 512KiB or 4MiB",
	} {
		if _, err := gossipd(t, "unix:none", "", strings.Fields(args)...); !strings.Contains(errorText(err), want) {
			t.Errorf("gossipd %s: error %q, want %q in it", args, errorText(err), want)
		}
	}
}

func TestForTerminal(t *testing.T) {
	for meta, want := range map[string]string{
		"":             "",
		"größe=1":      "größe=1\n",
		"{\n\t1\n}\n":  "{\n\t1\n}\n",
		"\x1b]0;x\a":   `"\x1b]0;x\a"` + "\n",
		"a\rb\u009b2J": `"a\rb\u009b2J"` + "\n",
		"\x9b2J":       `"\x9b2J"` + "\n",
	} {
		if got := forTerminal([]byte(meta)); got != want {
			t.Errorf("forTerminal(%q) = %q, want %q", meta, got, want)
		}
	}
}

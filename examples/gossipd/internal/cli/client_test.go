package cli

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// stderrOf runs a command that must succeed, and returns its standard error.
func stderrOf(t *testing.T, address, args string) string {
	t.Helper()
	var stderr strings.Builder
	root := NewCommand("test")
	root.SetArgs(append(strings.Fields(args), "--api", address))
	root.SetIn(strings.NewReader(`{"infos":0}`))
	root.SetOut(io.Discard)
	root.SetErr(&stderr)
	if err := root.ExecuteContext(t.Context()); err != nil {
		t.Errorf("gossipd %s: %v", args, err)
	}
	return stderr.String()
}

func TestWarningsOfWrites(t *testing.T) {
	address := serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header()[api.HeaderWarning] = []string{"first", "second"}
		io.WriteString(w, `{"ready":true,"safe":true}`)
	})
	for _, args := range []string{
		"put k v", "put --default k v", "put --repair k v", "delete k", "delete --all", "import", "event t v",
		"meta --set v", "bar n why", "unbar n",
	} {
		if got, want := stderrOf(t, address, args), "gossipd: warning: first\ngossipd: warning: second\n"; strings.Count(got, want) != 1 {
			t.Errorf("gossipd %s prints %q, want %q once", args, got, want)
		}
	}
}

func TestUnsettledRooms(t *testing.T) {
	for _, isSettled := range []bool{false, true} {
		address := serve(t, respond(http.StatusOK, "application/json", fmt.Sprintf(`{"ready":true,"settled":%t}`, isSettled)))
		for _, args := range []string{"room", "room lobby", "room lobby --json"} {
			if got := stderrOf(t, address, args); strings.Contains(got, "not settled") == isSettled {
				t.Errorf("with settled = %t, gossipd %s prints %q", isSettled, args, got)
			}
		}
	}
}

package gossip_test

import (
	"errors"
	"math"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/race"
)

// TestDefaultBytesFollowsTheSystem runs itself in a child process that has 256 MiB and no GOMEMLIMIT. It uses a resource
// limit, because creating a cgroup needs privileges.
func TestDefaultBytesFollowsTheSystem(t *testing.T) {
	if race.Enabled {
		t.Skip("the race detector maps more memory than the limit allows")
	}
	const child = "GRAPEVINE_TEST_LIMITED"
	if os.Getenv(child) == "" {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", `ulimit -d 262144 && exec "$@"`, "sh", os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"=1", "GOMEMLIMIT=", "GOMAXPROCS=2") // the stacks of threads count toward the limit
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
			t.Errorf("%v\n%.2000s", err, out)
		}
		return
	}

	alone := func(net *gossiptest.Network) gossip.Config {
		cfg := config(net, 1)
		cfg.Transport, cfg.Resolvers = outsideKit{cfg.Transport}, nil
		return cfg
	}
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		if got, want := start(t, alone(net)).Status().BytesLimit, int64(min(4<<30, math.MaxInt/2+1)); got != want {
			t.Errorf("in a bubble, the limit is %d, want %d as on every machine", got, want)
		}
	})
	g, err := gossip.New(alone(gossiptest.NewNetwork(nil, nil)))
	nodetest.Must(t, err)
	defer g.Start(t.Context())()
	if err := writeReports(t, g, 600); !errors.Is(err, gossip.ErrLimit) || !strings.Contains(err.Error(), "ulimit -d") {
		t.Errorf("writing 300 MiB = %v, want an ErrLimit that names ulimit -d", err)
	}
}

package callport

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A quietHost has only the methods that reporting a problem needs.
type quietHost struct{ hook.Host }

func (quietHost) Now() (mono, wall time.Duration) { return time.Second, time.Second }
func (quietHost) LogProblem(hook.CurrentProblem)  {}

func TestTooManyCallersAreReported(t *testing.T) {
	node := &hook.Node{Host: quietHost{}}
	hook.Attach(node, func(c *hook.Callbacks) *int {
		c.Serve = func(*hook.Conn) {}
		return new(int)
	})
	p := &Port{cfg: Config{Extensions: node}}
	var refused uint64
	for range 10 * hook.MaxConns {
		if p.admit() == wire.Busy {
			refused++
		}
	}
	got := node.Problems()
	if refused != 9*hook.MaxConns || len(got) != 1 || got[0].Count != refused || !strings.Contains(got[0].Cause.Error(), "1024") {
		t.Errorf("after %d refusals, Problems() = %+v, want one that counts them and names the limit", refused, got)
	}
}

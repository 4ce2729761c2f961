package memberlist

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/transport"
)

// An idleStream is a stream that can only be closed.
type idleStream struct{ stream }

func (idleStream) Peer() transport.Peer { return transport.Peer{} }
func (idleStream) Close() error         { return nil }

// A member that has just joined can be unknown for a moment, so only a second refusal for that reason is worth a warning.
func TestRefusalWarnings(t *testing.T) {
	first, restarted := run{id: 1, incarnation: 1}, run{id: 1, incarnation: 2}
	for _, tt := range []struct {
		name  string
		why   error
		peers []run
		want  int
	}{
		{"unknown once", errUnknownPeer, []run{first}, 0},
		{"unknown twice", errUnknownPeer, []run{first, first}, 1},
		{"unknown once in each run", errUnknownPeer, []run{first, restarted}, 0},
		{"vetoed", errors.New("vetoed"), []run{first}, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var out strings.Builder
			g := newGate(nil, &bridge{log: newLogger(&Config{LogOutput: &out})}, nil)
			for _, r := range tt.peers {
				l := &link{stream: idleStream{}, gate: g}
				l.ctx, l.cancel = context.WithCancel(t.Context())
				if err := l.refuse(greeting{run: r}, tt.why); !errors.Is(err, tt.why) {
					t.Errorf("refuse returned %v, want %v", err, tt.why)
				}
			}
			if got := strings.Count(out.String(), "refusing a link"); got != tt.want {
				t.Errorf("the log has %d warnings, want %d:\n%s", got, tt.want, &out)
			}
		})
	}
}

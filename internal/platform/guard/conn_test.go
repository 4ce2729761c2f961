package guard_test

import (
	"net"
	"testing"

	"github.com/grapevine-go/grapevine/internal/platform/guard"
)

// An endless is a connection that is always ready.
type endless struct{ net.Conn }

func (endless) Read(b []byte) (int, error)  { return len(b), nil }
func (endless) Write(b []byte) (int, error) { return len(b), nil }

func TestFramesDoNotAllocate(t *testing.T) {
	conn, frame := guard.NewConn(endless{}), make([]byte, 10)
	if err := guard.EndHandshake(conn); err != nil {
		t.Fatal(err)
	}
	got := testing.AllocsPerRun(100, func() {
		conn.Write(frame)
		conn.Read(frame)
	})
	if got != 0 {
		t.Errorf("Write and Read allocate %v times, want 0", got)
	}
}

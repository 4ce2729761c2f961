package gossip

import (
	"runtime/debug"
	"testing"

	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/transport"
)

// nullLink is a link that discards all frames.
type nullLink struct{ transport.Link }

func (nullLink) Send([]byte) error { return nil }
func (nullLink) Close() error      { return nil }

// nullCopier is a nullLink that declares that it does not retain sent frames.
type nullCopier struct{ nullLink }

func (nullCopier) CopiesFrames() {}

// TestSentFrameBuffersAreReused checks that the buffer of a sent frame is reused only if the link declares that it
// copies frames.
func TestSentFrameBuffersAreReused(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a garbage collection would empty the pool
	for _, tt := range []struct {
		name string
		conn transport.Link
		want bool
	}{
		{"copies", nullCopier{}, true},
		{"may keep", nullLink{}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for frameMemory(12345) != nil { // drain the buffers left by other tests
			}
			k := &link{conn: remote.NewLink(tt.conn, nil), out: sendQueue{hasWriter: true}}
			for range 100 { // with -race, a sync.Pool drops some items at random
				k.out.put(make([]byte, 12345))
			}
			k.out.close()
			(&Gossip{inbox: newInbox()}).write(k)
			if got := len(frameMemory(12345)) == 12345; got != tt.want {
				t.Errorf("buffer of a sent frame reused: %v, want %v", got, tt.want)
			}
		})
	}
}

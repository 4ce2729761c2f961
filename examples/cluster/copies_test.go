package main

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/transport"
)

// oneFrame is a link on which every Recv returns the same frame.
type oneFrame struct {
	transport.Link
	frame []byte
}

func (l oneFrame) Recv() ([]byte, error) { return l.frame, nil }

// TestCopies checks that only frames containing the key are counted.
func TestCopies(t *testing.T) {
	frame, err := proto.Marshal(&gossippb.Response{Delta: map[string]*gossippb.Info{"greeting": {}}})
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]int64{"greeting": 1, "other": 0} {
		var c copies
		c.key.Store(&key)
		l := countedLink{oneFrame{frame: frame}, &c, func() delta { return new(gossippb.Response) }}
		if _, err := l.Recv(); err != nil {
			t.Fatal(err)
		}
		if got := c.n.Load(); got != want {
			t.Errorf("%d copies of %q, want %d", got, key, want)
		}
	}
}

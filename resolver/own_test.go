package resolver_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

func TestParseOwnNetwork(t *testing.T) {
	ws, mem := transport.MakeAddr("ws", "10.0.0.9:80"), transport.MakeAddr("mem", "9")
	for _, tt := range []struct {
		own  transport.Addr
		spec string
		want transport.Addr // zero if spec is invalid
	}{
		{ws, "ws:10.0.0.1:7946", transport.MakeAddr("ws", "10.0.0.1:7946")},
		{ws, "ws://db.example/gossip?zone=a", transport.MakeAddr("ws", "//db.example/gossip?zone=a")},
		{ws, "10.0.0.1:7946", transport.MakeAddr("tcp", "10.0.0.1:7946")},
		{ws, "quic:10.0.0.1:7946", transport.Addr{}},
		{ws, "ws:", transport.Addr{}},
		{mem, "mem:1", transport.MakeAddr("mem", "1")},
		{transport.Addr{}, "ws:10.0.0.1:7946", transport.Addr{}},
	} {
		var got []transport.Addr
		r, err := resolver.ParseWith(tt.spec, &resolver.Options{Own: tt.own})
		if err == nil {
			got, err = r.Resolve(t.Context())
		}
		if (err != nil) != tt.want.IsZero() || err == nil && !slices.Equal(got, []transport.Addr{tt.want}) {
			t.Errorf("with Own %v, %q resolves to %v, %v, want %v", tt.own, tt.spec, got, err, tt.want)
		}
	}
}

func TestFileInOwnNetwork(t *testing.T) {
	own := transport.MakeAddr("broker", "self")
	path := filepath.Join(t.TempDir(), "seeds")
	for _, text := range []string{"broker:node-1\nbroker:3\n", `["broker:node-1", "broker:3"]`} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := resolver.File(path, &resolver.Options{Own: own}).Resolve(t.Context())
		if want := []transport.Addr{transport.MakeAddr("broker", "node-1"), transport.MakeAddr("broker", "3")}; !slices.Equal(got, want) {
			t.Errorf("%q resolves to %v, %v, want %v", text, got, err, want)
		}
	}
}

func TestFileOfTCPNodeIsStillChecked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seeds")
	if err := os.WriteFile(path, []byte("tcp://10.0.0.1:7946\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := resolver.File(path, &resolver.Options{Own: transport.MakeAddr("tcp", ":7946")}).Resolve(t.Context()); err == nil {
		t.Errorf("a URL resolves to %v, want an error", got)
	}
}

package gossip

import (
	"testing"

	"github.com/grapevine-go/grapevine/transport"
)

// TestIsOtherHost checks when the remote address of a link counts as evidence against the advertised address.
func TestIsOtherHost(t *testing.T) {
	for _, tt := range []struct {
		network, remote, advertised string
		want                        bool
	}{
		{"tcp", "10.114.0.2:50000", "10.19.0.2:7946", true},
		{"tcp", "10.114.0.2:50000", "127.0.0.1:7946", true},
		{"tcp", "10.114.0.2:50000", "10.114.0.2:7946", false},
		{"tcp", "[::ffff:10.114.0.2]:50000", "10.114.0.2:7946", false},
		{"tcp", "127.0.0.1:50000", "127.0.0.2:7946", false},
		{"tcp", "10.114.0.2:50000", "web-2:7946", false},
		{"unix", "@", "/run/node.sock", false},
		{"mem", "n2", "void", true},
	} {
		if got := isOtherHost(transport.MakeAddr(tt.network, tt.remote), transport.MakeAddr(tt.network, tt.advertised)); got != tt.want {
			t.Errorf("isOtherHost(%s, %s) = %t, want %t", tt.remote, tt.advertised, got, tt.want)
		}
	}
}

package grpctransport_test

import (
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestListenOnAllInterfaces listens on a wildcard address, and checks that the advertised address can be dialed or
// that Listen reports an ambiguous choice.
func TestListenOnAllInterfaces(t *testing.T) {
	for _, address := range []string{":0", "0.0.0.0:0", "[::]:0"} {
		n, err := grpctransport.Listen(address, &grpctransport.Options{AllowPlaintext: true})
		if err != nil {
			checkError(t, err, "Advertise is needed")
			continue
		}
		defer n.Close()
		host, port, err := net.SplitHostPort(n.Addr().String())
		if ip := net.ParseIP(host); err != nil || ip == nil || ip.IsUnspecified() || port == "0" {
			t.Errorf("listening on %s, Addr = %s", address, n.Addr())
		}
		dialed, accepted := connect(t, n, n)
		echo(t, accepted)
		exchange(t, dialed)
	}
}

// TestAdvertisedWildcard checks that advertising an address that peers cannot dial is an error.
func TestAdvertisedWildcard(t *testing.T) {
	for address, want := range map[string]string{
		"0.0.0.0:7946":        "peers cannot dial 0.0.0.0:7946, the wildcard address",
		"[::]:7946":           "peers cannot dial [::]:7946, the wildcard address",
		"[::ffff:0.0.0.0]:79": "the wildcard address",
		":7946":               "the wildcard address",
		"10.0.0.5:0":          "peers cannot dial 10.0.0.5:0: advertise the port",
		"node-1:":             "advertise the port",
		"node-1:7946":         "",
		"node-1:gossip":       "",
		"node-1":              "",
	} {
		a := transport.MakeAddr("tcp", address)
		for name, make := range map[string]func() (*grpctransport.Transport, error){
			"Listen": func() (*grpctransport.Transport, error) {
				return grpctransport.Listen("127.0.0.1:0", &grpctransport.Options{Advertise: a})
			},
			"Register": func() (*grpctransport.Transport, error) {
				return grpctransport.Register(grpc.NewServer(), a, plaintext)
			},
		} {
			n, err := make()
			if err == nil {
				n.Close()
			}
			checkError(t, err, want)
			if err != nil && !strings.Contains(err.Error(), "gossip") {
				t.Errorf("%s: error %q does not say what failed", name, err)
			}
		}
	}
}

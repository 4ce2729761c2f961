package streamtransport_test

import (
	"context"
	"net"
	"testing"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

func TestAdvertiseThatNobodyCanDial(t *testing.T) {
	for _, address := range []string{
		"127.0.0.1:99999", "127.0.0.1:-1", "127.0.0.1:0", "127.0.0.1:1.5", "0.0.0.0", "::", "[::]", "", "7946",
		"256.0.0.1", "http://web-1", "http://web-1:80", "web 1", "web-1,web-2", " web-1:80", "127.0.0.1/8", "[::1",
		"::1", "127.0.0.2", // the listener is bound to another loopback address
	} {
		tr, err := streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{Advertise: transport.MakeAddr("tcp", address)})
		if err == nil {
			t.Errorf("Listen accepts Advertise %q as %s", address, tr.Addr())
			tr.Close()
		}
	}
}

func TestAdvertiseHostWithoutPort(t *testing.T) {
	for host, want := range map[string]string{"127.0.0.1": "127.0.0.1:", "fd00::1": "[fd00::1]:", "[fd00::1]": "[fd00::1]:", "web-1": "web-1:"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		_, port, _ := net.SplitHostPort(l.Addr().String())
		tr, err := streamtransport.Listen("", &streamtransport.Options{Listener: l, Advertise: transport.MakeAddr("tcp", host)})
		if err != nil {
			t.Fatal(err)
		}
		if got := tr.Addr().String(); got != want+port {
			t.Errorf("Advertise %q: Addr = %s, want %s", host, got, want+port)
		}
		tr.Close()
	}
}

func TestAdvertiseIsLeftToCustomDialer(t *testing.T) {
	want := transport.MakeAddr("tcp", "web-1")
	tr, err := streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{Advertise: want,
		Dialer: func(context.Context, transport.Addr) (net.Conn, error) { return nil, net.ErrClosed }})
	if err != nil {
		t.Fatal(err)
	}
	defer tr.Close()
	if tr.Addr() != want {
		t.Errorf("Addr = %s, want %s", tr.Addr(), want)
	}
}

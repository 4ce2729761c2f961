package streamtransport_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"testing"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

func TestIsFirstByte(t *testing.T) {
	keys, err := transport.NewKeyring([]byte("0123456789abcdef"))
	if err != nil {
		t.Fatal(err)
	}
	check := func(what string, c net.Conn) {
		defer c.Close()
		var first [1]byte
		if _, err := io.ReadFull(c, first[:]); err != nil || !streamtransport.IsFirstByte(first[0]) {
			t.Errorf("%s begins with %q, which is not recognized: %v", what, first, err)
		}
	}
	for _, secure := range []*tls.Config{nil, keys.TLS()} {
		near, far := net.Pipe()
		tr, err := streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{
			TLS: secure, Dialer: func(context.Context, transport.Addr) (net.Conn, error) { return near, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer tr.Close()
		go tr.Dial(t.Context(), tr.Addr())
		check("a dial", far)

		stranger, err := net.Dial("tcp", tr.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(stranger, "other protoc"); err != nil { // as long as the greeting, so none stays unread
			t.Fatal(err)
		}
		check("the response to another protocol", stranger)
	}
	for _, b := range []byte("GPH\x00\x06\x0a\xf4") { // HTTP and memberlist
		if streamtransport.IsFirstByte(b) {
			t.Errorf("IsFirstByte(%q) = true, want false", b)
		}
	}
}

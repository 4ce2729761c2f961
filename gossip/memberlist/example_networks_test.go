package memberlist_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/netip"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

type onlyFrom struct {
	net.Listener
	network netip.Prefix
}

func (l onlyFrom) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.network.Contains(c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()) {
			return c, err
		}
		log.Printf("refusing a connection from %v", c.RemoteAddr())
		c.Close()
	}
}

// listenOnly returns a transport that uses the shared key, and accepts connections only from the given network.
func listenOnly(address, network string, secretKey []byte) (transport.Transport, error) {
	keys, err := transport.NewKeyring(secretKey)
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	return streamtransport.Listen("", &streamtransport.Options{Listener: onlyFrom{l, netip.MustParsePrefix(network)}, TLS: keys.TLS()})
}

// A native member has no CIDRsAllowed. It can filter the connections that it accepts instead.
func Example_allowedNetwork() {
	ctx := context.Background()
	start := func(name, network string) *grapevine.Node {
		t, err := listenOnly("127.0.0.1:0", network, []byte("0123456789abcdef"))
		if err != nil {
			log.Fatal(err)
		}
		node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "memberlist", Name: name, Transport: t, Logger: quiet})
		if err != nil {
			log.Fatal(err)
		}
		return node
	}
	joiner := start("joiner", "127.0.0.0/8")
	defer joiner.Close()
	for _, network := range []string{"10.0.0.0/8", "127.0.0.0/8"} {
		seed := start("seed for "+network, network)
		defer seed.Close()
		_, err := joiner.Join(ctx, seed.Addr())
		fmt.Println(network, "admits a loopback address:", err == nil)
	}
	// Output:
	// 10.0.0.0/8 admits a loopback address: false
	// 127.0.0.0/8 admits a loopback address: true
}

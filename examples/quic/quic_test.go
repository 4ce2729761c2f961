package quic_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/examples/meter"
	"github.com/grapevine-go/grapevine/examples/quic"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

func listen(t *testing.T, config *tls.Config) *quic.Transport {
	t.Helper()
	tr, err := quic.Listen("127.0.0.1:0", config, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tr.Close() })
	return tr
}

func TestContract(t *testing.T) {
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	ca := newAuthority(t)
	conformance.TestTransport(t, conformance.TransportHarness{
		New: func(t *testing.T, n int) (ts []transport.Transport) {
			for i := range n {
				ts = append(ts, listen(t, ca.load(t, fmt.Sprint("node-", i))))
			}
			return ts
		},
		Names:    func(i int) []string { return []string{fmt.Sprint("node-", i)} },
		MaxFrame: streamtransport.DefaultMaxFrame,
		Silent:   transport.MakeAddr("udp", silent.LocalAddr().String()),
		Links:    100, // each link costs a TLS handshake
	})
}

func TestAdmission(t *testing.T) {
	ca := newAuthority(t)
	for _, tt := range []struct {
		certificate string // the name in the certificate of the node that joins as web-2
		want        error
	}{{"web-2", nil}, {"web-3", gossip.ErrWrongNodeID}, {"printer", gossip.ErrNotMember}} {
		t.Run(tt.certificate, func(t *testing.T) {
			result := make(chan error, 1)
			report := func(err error) {
				select {
				case result <- err:
				default:
				}
			}
			start := func(name, certificate string, o *gossip.Observer, seeds ...transport.Addr) transport.Addr {
				tr := listen(t, ca.load(t, certificate))
				g, err := gossip.New(gossip.Config{ClusterID: "test", Name: name, Transport: tr, Observer: o,
					Resolvers: []resolver.Resolver{resolver.Static(seeds...)},
					Admission: gossip.Admission{Names: []string{"web-*"}, NodeID: gossip.MakeNodeID}})
				if err != nil {
					t.Fatal(err)
				}
				stop := g.Start(t.Context())
				t.Cleanup(func() { stop() })
				return tr.Addr()
			}
			seed := start("web-1", "web-1", &gossip.Observer{
				LinkUp:  func(gossip.Peer) { report(nil) },
				Refused: func(err *gossip.RefusedError) { report(err) },
			})
			start("web-2", tt.certificate, nil, seed)
			if err := <-result; !errors.Is(err, tt.want) {
				t.Errorf("the seed reports %v, want %v", err, tt.want)
			}
		})
	}
}

func TestUntrustedCertificate(t *testing.T) {
	ca, other := newAuthority(t), newAuthority(t)
	peer := listen(t, ca.load(t, "peer"))
	untrusted := other.load(t, "stranger")
	untrusted.RootCAs = ca.load(t, "node").RootCAs
	refused := make(chan transport.Addr, 2)
	peer.OnRefused(func(from transport.Addr, _ error) { refused <- from })
	for side, config := range map[string]*tls.Config{"dialing": other.load(t, "stranger"), "accepting": untrusted} {
		stranger := listen(t, config)
		if _, err := stranger.Dial(t.Context(), peer.Addr()); !errors.Is(err, transport.ErrUnauthorized) {
			t.Errorf("if the %s side rejects the certificate, Dial = %v, want ErrUnauthorized", side, err)
		}
		select {
		case from := <-refused:
			if from != stranger.Addr() {
				t.Errorf("the accepting side reports a refusal of %v, want %v", from, stranger.Addr())
			}
		case <-time.After(20 * time.Second):
			t.Errorf("if the %s side rejects the certificate, the accepting side reports nothing", side)
		}
	}
}

func TestListenErrors(t *testing.T) {
	config := newAuthority(t).load(t, "node")
	for _, tt := range []struct {
		address, advertise string
		config             *tls.Config
	}{{"127.0.0.1:0", "", nil}, {":0", "", config}, {"127.0.0.1", "", config}, {"127.0.0.1:0", "no-port", config}} {
		if tr, err := quic.Listen(tt.address, tt.config, &quic.Options{Advertise: tt.advertise}); err == nil {
			tr.Close()
			t.Errorf("Listen(%q) with Advertise %q and TLS %t succeeds", tt.address, tt.advertise, tt.config != nil)
		}
	}
}

// A meter must hide neither the limit nor the names that Admission needs, and must count what the node counts.
func TestMeter(t *testing.T) {
	ca := newAuthority(t)
	var sent, received atomic.Int64
	var ts []transport.Transport
	for i := range 2 {
		tr := listen(t, ca.load(t, fmt.Sprint("node-", i)))
		ts = append(ts, meter.Wrap(tr, func(_ transport.Member, out, in int) { sent.Add(int64(out)); received.Add(int64(in)) }))
		if got, want := transport.MaxFrame(ts[i]), tr.MaxFrame(); got != want {
			t.Errorf("MaxFrame is %d with the meter, and %d without", got, want)
		}
	}
	var nodes []*grapevine.Node
	for i, tr := range ts {
		n, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Name: fmt.Sprint("node-", i), Transport: tr,
			Resolvers: []resolver.Resolver{resolver.Static(ts[0].Addr())},
			Configure: func(c *gossip.Config) { c.Admission.NodeID = gossip.MakeNodeID }})
		if err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		n.Close()
		sent.Add(-int64(n.Stats().BytesSent))
		received.Add(-int64(n.Stats().BytesReceived))
	}
	if nodes[1].Stats().BytesReceived == 0 || sent.Load() != 0 || received.Load() != 0 {
		t.Errorf("the meters differ from Stats by %d bytes sent and %d received", sent.Load(), received.Load())
	}
}

func TestChosenConfigMustVerifyClients(t *testing.T) {
	ca := newAuthority(t)
	for auth, isAdmitted := range map[tls.ClientAuthType]bool{
		tls.NoClientCert: false, tls.RequireAnyClientCert: false, tls.RequireAndVerifyClientCert: true,
	} {
		config, chosen := ca.load(t, "node"), ca.load(t, "node")
		chosen.ClientAuth = auth
		config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return chosen, nil }
		server, err := quic.Listen(":0", config, &quic.Options{Advertise: "127.0.0.1:1"})
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		near := &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: server.Port()}
		if _, err := listen(t, ca.load(t, "peer")).Dial(t.Context(), transport.MakeAddr("udp", near.String())); (err == nil) != isAdmitted {
			t.Errorf("with %v, Dial = %v, want a link: %t", auth, err, isAdmitted)
		}
	}
}

func TestListenNeedsClientCertificates(t *testing.T) {
	for name, weaken := range map[string]func(*tls.Config){
		"no certificates":  func(c *tls.Config) { c.ClientAuth = tls.NoClientCert },
		"the system's CAs": func(c *tls.Config) { c.ClientCAs = nil },
	} {
		config := newAuthority(t).load(t, "node")
		config.GetConfigForClient = nil
		weaken(config)
		if _, err := quic.Listen(":0", config, &quic.Options{Advertise: "127.0.0.1:1"}); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("%s: Listen on all interfaces = %v, want ErrConfig", name, err)
		}
	}
}

package grpctest_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"log/slog"
	"net"
	"net/url"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// TestNamesInCertificates checks admission with the kinds of certificates that CAs commonly issue. Each joining
// node is named web-2.gossip.example, and must be admitted or refused according to the names in its certificate.
func TestNamesInCertificates(t *testing.T) {
	shortrun.Skip(t, "uses real sockets and real time")
	const name = "web-2.gossip.example"
	ca := testca.New(t)
	here := []net.IP{net.IPv4(127, 0, 0, 1)}
	uri := func(text string) *url.URL {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		return u
	}
	for _, tt := range []struct {
		about string
		cert  x509.Certificate
		want  error // nil if the node must be admitted
	}{
		{about: "a common name", cert: x509.Certificate{Subject: pkix.Name{CommonName: name}}},
		{about: "no subject", cert: x509.Certificate{DNSNames: []string{"gossip.example", "all.gossip.example", name}}},
		{about: "no subject, another node", cert: x509.Certificate{DNSNames: []string{"web-3.gossip.example"}},
			want: gossip.ErrWrongNodeID},
		{about: "the node's name fits no pattern", cert: x509.Certificate{DNSNames: []string{"gossip.example"}},
			want: gossip.ErrNotMember},
		{about: "only the second URI fits", cert: x509.Certificate{URIs: []*url.URL{uri("spiffe://x/web"), uri(name)}}},
		{about: "a common name that does not fit", want: gossip.ErrNotMember,
			cert: x509.Certificate{Subject: pkix.Name{CommonName: "printer"}, DNSNames: []string{name}}},
		{about: "a URI that does not fit", want: gossip.ErrNotMember, cert: x509.Certificate{
			URIs: []*url.URL{uri("spiffe://x/printer")}, Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}}},
		{about: "an IP address only", want: gossip.ErrNotMember},
	} {
		for _, kind := range []string{"streams", "gRPC"} {
			t.Run(tt.about+"/"+kind, func(t *testing.T) {
				node := func(name string, cert x509.Certificate, seeds ...resolver.Resolver) (*gossip.Gossip, *refusals, transport.Addr) {
					cert.IPAddresses = here
					config := ca.Mutual(t, &cert)
					var tr transport.Transport
					var err error
					if kind == "gRPC" {
						tr, err = grpctransport.Listen("127.0.0.1:0", &grpctransport.Options{TLS: config})
					} else {
						tr, err = streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{TLS: config})
					}
					if err != nil {
						t.Fatal(err)
					}
					seen := newRefusals()
					g := nodetest.New(t, gossip.Config{ClusterID: "c", Name: name, Transport: tr, Resolvers: seeds, Logger: slog.New(seen),
						Admission: gossip.Admission{Names: []string{"*.gossip.example"}, NodeID: gossip.MakeNodeID}})
					stop := g.Start(t.Context())
					t.Cleanup(func() { _ = stop() })
					return g, seen, tr.Addr()
				}
				_, atMember, addr := node("web-1.gossip.example", x509.Certificate{Subject: pkix.Name{CommonName: "web-1.gossip.example"}})
				joining, _, _ := node(name, tt.cert, resolver.Static(addr))
				joined := make(chan error, 1)
				if tt.want == nil {
					go func() { joined <- hook.Of(joining).WaitCaughtUp(t.Context()) }()
				}
				var err error
				select {
				case err = <-joined:
				case err = <-atMember.errs:
				case <-time.After(time.Minute):
					t.Fatal("the member logs nothing")
				}
				if !errors.Is(err, tt.want) {
					t.Errorf("the node gets the error %v, want %v", err, tt.want)
				}
			})
		}
	}
}

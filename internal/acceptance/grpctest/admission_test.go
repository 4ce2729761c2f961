package grpctest_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// members is the admission policy of these tests. It admits the names "node-*" and maps "node-7" to ID 7.
var members = gossip.Admission{Names: []string{"node-*"}, NodeID: func(name string) gossip.NodeID {
	id, _ := strconv.ParseUint(strings.TrimPrefix(name, "node-"), 10, 64) // 0 if the name has no number
	return gossip.NodeID(id)
}}

// refusals is a slog.Handler that collects the errors a node logs for refused links and failed dials.
type refusals struct {
	errs chan error
	slog.Handler
}

func newRefusals() *refusals {
	return &refusals{errs: make(chan error, 100), Handler: slog.DiscardHandler}
}

func (r *refusals) Enabled(context.Context, slog.Level) bool { return true }

// Handle records the error of each "link refused" or "dial failed" warning.
func (r *refusals) Handle(_ context.Context, rec slog.Record) error {
	if rec.Level < slog.LevelWarn || rec.Message != "link refused" && rec.Message != "dial failed" {
		return nil
	}
	rec.Attrs(func(a slog.Attr) bool {
		if err, ok := a.Value.Any().(error); ok {
			select {
			case r.errs <- err:
			default:
			}
		}
		return true
	})
	return nil
}

// WithAttrs and WithGroup return r, so that derived loggers also report to r.
func (r *refusals) WithAttrs([]slog.Attr) slog.Handler { return r }
func (r *refusals) WithGroup(string) slog.Handler      { return r }

// TestOnlyMembersAreAdmitted dials a member with several kinds of invalid credentials. Both ends must log why the
// link was refused.
func TestOnlyMembersAreAdmitted(t *testing.T) {
	shortrun.Skip(t, "uses real sockets and real time")
	authority, other := testca.New(t), testca.New(t)
	named := func(name string) *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: name}}
	}
	expired, early := named("node-2"), named("node-2")
	expired.NotBefore, expired.NotAfter = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)
	early.NotBefore, early.NotAfter = time.Now().Add(time.Hour), time.Now().Add(2*time.Hour)
	listeners := map[string]func(*tls.Config) (transport.Transport, error){
		"streams": func(c *tls.Config) (transport.Transport, error) {
			return streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{TLS: c})
		},
		"gRPC": func(c *tls.Config) (transport.Transport, error) {
			return grpctransport.Listen("127.0.0.1:0", &grpctransport.Options{
				DialCredentials: credentials.NewTLS(c), ServerCredentials: credentials.NewTLS(c)})
		},
	}
	for kind, listen := range listeners {
		t.Run(kind, func(t *testing.T) {
			// node starts a node with a certificate, or without one.
			node := func(id gossip.NodeID, cluster string, certs []tls.Certificate, seeds ...resolver.Resolver) (
				*gossip.Gossip, *refusals, transport.Addr,
			) {
				config := &tls.Config{Certificates: certs, RootCAs: authority.Pool, ClientCAs: authority.Pool,
					ClientAuth: tls.RequireAndVerifyClientCert}
				config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
					return &certs[0], nil // even if the server does not trust its CA
				}
				tr, err := listen(config)
				if err != nil {
					t.Fatal(err)
				}
				seen := newRefusals()
				g := nodetest.New(t, gossip.Config{ClusterID: cluster, NodeID: id, Transport: tr, Resolvers: seeds,
					Admission: members, Logger: slog.New(seen)})
				stop := g.Start(t.Context())
				t.Cleanup(func() { _ = stop() }) // a banned node returns an error
				return g, seen, tr.Addr()
			}
			for _, tt := range []struct {
				name    string
				id      gossip.NodeID
				cluster string
				certs   []tls.Certificate
				want    error
				text    string
			}{
				{name: "no certificate", certs: []tls.Certificate{{}}, want: gossip.ErrUnauthorized, text: "certificate"},
				{name: "another CA", certs: []tls.Certificate{other.Issue(t, named("node-2"))},
					want: gossip.ErrUnauthorized, text: "unknown"},
				{name: "expired", certs: []tls.Certificate{authority.Issue(t, expired)},
					want: gossip.ErrUnauthorized, text: "expired"},
				{name: "not yet valid", certs: []tls.Certificate{authority.Issue(t, early)},
					want: gossip.ErrUnauthorized, text: "expired"},
				{name: "another name", certs: []tls.Certificate{authority.Issue(t, named("printer"))},
					want: gossip.ErrNotMember, text: "not a member"},
				{name: "the ID of another node", certs: []tls.Certificate{authority.Issue(t, named("node-3"))},
					want: gossip.ErrWrongNodeID, text: "node ID does not match"},
				{name: "another cluster", cluster: "staging", certs: []tls.Certificate{authority.Issue(t, named("node-2"))},
					want: gossip.ErrOtherCluster, text: "cluster ID mismatch"},
				{name: "barred", id: 9, certs: []tls.Certificate{authority.Issue(t, named("node-9"))},
					want: gossip.ErrBarred, text: "node is banned"},
			} {
				t.Run(tt.name, func(t *testing.T) {
					member, atMember, addr := node(1, "prod", []tls.Certificate{authority.Issue(t, named("node-1"))})
					if err := member.Bar(9, "lost"); err != nil {
						t.Fatal(err)
					}
					if err := member.Sync(t.Context()); err != nil {
						t.Fatal(err)
					}
					if tt.id == 0 {
						tt.id = 2
					}
					if tt.cluster == "" {
						tt.cluster = "prod"
					}
					_, atStranger, _ := node(tt.id, tt.cluster, tt.certs, resolver.Static(addr))
					for end, seen := range map[string]*refusals{"member": atMember, "stranger": atStranger} {
						select {
						case err := <-seen.errs:
							is := errors.Is(err, tt.want) || tt.want == gossip.ErrUnauthorized && errors.Is(err, transport.ErrUnauthorized)
							if !is || !strings.Contains(err.Error(), tt.text) {
								t.Errorf("the %s logs %v, want %v with %q", end, err, tt.want, tt.text)
							}
						case <-time.After(time.Minute):
							t.Errorf("the %s logs nothing", end)
						}
					}
				})
			}
			t.Run("a member", func(t *testing.T) {
				_, _, addr := node(1, "prod", []tls.Certificate{authority.Issue(t, named("node-1"))})
				second, _, _ := node(2, "prod", []tls.Certificate{authority.Issue(t, named("node-2"))}, resolver.Static(addr))
				if err := second.WaitReady(t.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

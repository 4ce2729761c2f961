package grpctransport_test

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// A badListener calls the function "mistake" in place of one method.
type badListener struct {
	*memory
	method  string
	mistake func() error
}

func (l badListener) Accept() (net.Conn, error) {
	if l.method == "Accept" {
		return nil, l.mistake()
	}
	return l.memory.Accept()
}

func (l badListener) Addr() net.Addr {
	if l.method == "Addr" {
		l.mistake()
	}
	return l.memory.Addr()
}

func (l badListener) Close() error {
	if l.method == "Close" {
		return l.mistake()
	}
	return l.memory.Close()
}

func TestListenerMistakes(t *testing.T) {
	all := nodetest.Mistakes()
	for method, mistakes := range map[string][]nodetest.Mistake{"Accept": append(all, nodetest.NoConn()), "Addr": all[:2], "Close": all} {
		for _, m := range mistakes {
			t.Run(method+"/"+m.Name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l := badListener{newMemory(), method, m.Make}
					// With these options, Listen needs Addr only to judge who can connect.
					tr := listen(t, &grpctransport.Options{Listener: l, Dialer: l.dial, Advertise: l.memory.Addr().(transport.Addr)})
					synctest.Wait()
					if method == "Close" {
						defer l.memory.Close()
					} else {
						_, err := tr.Accept()
						m.Want(t, "Options.Listener."+method, err)
					}
					m.Want(t, "Options.Listener."+method, tr.Close())
				})
			})
		}
	}
}

func TestDialerMistakes(t *testing.T) {
	for _, m := range append(nodetest.Mistakes(), nodetest.NoConn()) {
		t.Run(m.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dial := func(context.Context, transport.Addr) (net.Conn, error) { return (*net.TCPConn)(nil), m.Make() }
				tr := listen(t, &grpctransport.Options{Listener: newMemory(), Dialer: dial})
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, err := tr.Dial(ctx, tr.Addr())
				m.Want(t, "Options.Dialer", err)
			})
		})
	}
}

func TestTLSCallbackMistakes(t *testing.T) {
	valid := testca.New(t).Mutual(t, testca.Named("localhost"))
	dial := func(t *testing.T, tr *grpctransport.Transport) error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := tr.Dial(ctx, tr.Addr().WithServerName("localhost"))
		return err
	}
	for _, m := range nodetest.Mistakes() {
		t.Run("accepted/"+m.Name, func(t *testing.T) {
			config, refusals := valid.Clone(), make(chan error, 1)
			config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, m.Make() }
			tr := listen(t, &grpctransport.Options{TLS: config})
			tr.OnRefused(func(_ transport.Addr, err error) {
				select {
				case refusals <- err:
				default: // gRPC has dialed again
				}
			})
			dial(t, tr)
			select {
			case err := <-refusals:
				m.Want(t, "tls.Config.GetConfigForClient", err)
			case <-time.After(time.Minute):
				t.Error("no connection was refused")
			}
		})
	}
	none := nodetest.Mistake{Name: "no certificate", Make: func() error { return nil }, Rule: "returned neither a certificate nor an error"}
	for _, m := range append(nodetest.Mistakes(), none) {
		t.Run("dialed/"+m.Name, func(t *testing.T) {
			config := valid.Clone()
			config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return nil, m.Make() }
			m.Want(t, "tls.Config.GetClientCertificate", dial(t, listen(t, &grpctransport.Options{TLS: config})))
		})
	}
}

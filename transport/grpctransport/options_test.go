package grpctransport_test

import (
	"crypto/tls"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestOptions checks which options Listen rejects.
func TestOptions(t *testing.T) {
	config := testca.New(t).Mutual(t, nil)
	creds := credentials.NewTLS(config)
	for _, tt := range []struct {
		name    string
		address string
		opts    *grpctransport.Options
		want    string // the expected error, or "" if the options are valid
	}{
		{"nothing", "127.0.0.1:0", nil, ""},
		{"all for listening", "", &grpctransport.Options{
			Advertise: transport.MakeAddr("tcp", "node-1:7946"), Listener: newMemory(), MaxFrame: 65536,
			ServerCredentials: creds, DialCredentials: creds,
		}, ""},
		{"plaintext one way, and meant", "127.0.0.1:0", &grpctransport.Options{
			ServerCredentials: insecure.NewCredentials(), DialCredentials: creds,
		}, ""},
		{"TLS", "127.0.0.1:0", &grpctransport.Options{TLS: config}, ""},
		{"TLS twice", "127.0.0.1:0", &grpctransport.Options{TLS: config, DialCredentials: creds, ServerCredentials: creds}, "TLS cannot be combined with DialCredentials or ServerCredentials"},
		{"no certificate", "127.0.0.1:0", &grpctransport.Options{TLS: &tls.Config{}}, "TLS has no certificate"},
		{"any interface, advertised", ":0", &grpctransport.Options{AllowPlaintext: true, Advertise: transport.MakeAddr("tcp", "node-1:7946")}, ""},
		{"no address", "", nil, "an address or a Listener is required"},
		{"no port", "127.0.0.1", nil, "missing port"},
		{"address and listener", "127.0.0.1:0", &grpctransport.Options{Listener: newMemory()}, "an address and a Listener are mutually exclusive"},
		{"plaintext one way", "127.0.0.1:0", &grpctransport.Options{ServerCredentials: creds}, "DialCredentials and ServerCredentials must be set together"},
		{"small frames", "127.0.0.1:0", &grpctransport.Options{MaxFrame: 65535}, "MaxFrame 65535 is less than 65536"},
		{"all problems", "127.0.0.1:0", &grpctransport.Options{MaxFrame: -1, Listener: newMemory()}, "MaxFrame -1 is less than 65536\nan address and a Listener"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n, err := grpctransport.Listen(tt.address, tt.opts)
			if err == nil {
				n.Close()
			}
			checkError(t, err, tt.want)
		})
	}
}

// TestRegisterOptions checks which arguments Register rejects.
func TestRegisterOptions(t *testing.T) {
	here := transport.MakeAddr("tcp", "node-1:7946")
	config := testca.New(t).Mutual(t, nil)
	creds := credentials.NewTLS(config)
	for _, tt := range []struct {
		name      string
		server    grpc.ServiceRegistrar
		advertise transport.Addr
		opts      *grpctransport.Options
		want      string
	}{
		{"nothing", grpc.NewServer(), here, nil, "or set Options.AllowPlaintext"},
		{"plaintext", grpc.NewServer(), here, plaintext, ""},
		{"all for registering", grpc.NewServer(), here, &grpctransport.Options{MaxFrame: 65536, DialCredentials: creds}, ""},
		{"TLS", grpc.NewServer(), here, &grpctransport.Options{TLS: config}, ""},
		{"TLS twice", grpc.NewServer(), here, &grpctransport.Options{TLS: config, DialCredentials: creds}, "TLS cannot be combined with DialCredentials"},
		{"only DialTLS", grpc.NewServer(), here, &grpctransport.Options{DialTLS: &tls.Config{}}, ""},
		{"DialTLS twice", grpc.NewServer(), here, &grpctransport.Options{DialTLS: config, DialCredentials: creds}, "DialTLS cannot be combined with DialCredentials"},
		{"no certificate", grpc.NewServer(), here, &grpctransport.Options{TLS: &tls.Config{}}, "TLS has no certificate"},
		{"no server, no address", nil, transport.Addr{}, nil, "nil server\nno address to advertise"},
		{"small frames", grpc.NewServer(), here, &grpctransport.Options{MaxFrame: 1}, "MaxFrame 1 is less than 65536"},
		{"all for listening", grpc.NewServer(), here, &grpctransport.Options{
			Advertise: here, Listener: newMemory(), ServerCredentials: creds,
			ServerOptions: []grpc.ServerOption{grpc.MaxRecvMsgSize(1)},
		}, "Advertise is only valid with Listen\nServerCredentials is only valid with Listen\nServerOptions is only valid with Listen\nListener is only valid with Listen"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n, err := grpctransport.Register(tt.server, tt.advertise, tt.opts)
			if err == nil {
				n.Close()
			}
			checkError(t, err, tt.want)
		})
	}
}

func checkError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil && want != "" || err != nil && (want == "" || !strings.Contains(err.Error(), want)) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

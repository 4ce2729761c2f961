package tlstest_test

import (
	"crypto/ecdh"
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
)

// TestLoadTLSFiles loads PEM files with the variations and mistakes that users and tools produce.
func TestLoadTLSFiles(t *testing.T) {
	dir := t.TempDir()
	ca, cert, key := testca.New(t).Save(t, dir, nil)
	texts := make(map[string]string)
	for _, path := range []string{ca, cert, key} {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		texts[filepath.Base(path)] = string(data)
	}
	block := func(kind string, headers map[string]string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Headers: headers, Bytes: der}))
	}
	ecdhKey, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	noSigner, err := x509.MarshalPKCS8PrivateKey(ecdhKey)
	if err != nil {
		t.Fatal(err)
	}
	der, _ := pem.Decode([]byte(texts["node.pem"]))

	for _, tt := range []struct {
		name                    string
		all                     func(string) string // transforms the contents of every file
		caPEM, nodePEM, nodeKey string              // replacement contents for individual files
		want                    string              // a substring of the expected error, or "" for success
	}{
		{name: "plain"},
		{name: "byte-order mark", all: func(s string) string { return "\ufeff" + s }},
		{name: "Windows", all: func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }},
		{name: "UTF-16", all: func(s string) string { return utf16Text(binary.LittleEndian, s) }},
		{name: "UTF-16, big-endian", all: func(s string) string { return utf16Text(binary.BigEndian, s) }},
		{name: "indented", all: func(s string) string { return "  " + strings.ReplaceAll(s, "\n", " \n  ") }},
		{name: "text around", all: func(s string) string { return "Bag Attributes\n    localKeyID: 97 45\n" + s + "the end" }},
		{name: "certificate and key in one file", nodePEM: texts["node.key"] + texts["node.pem"], nodeKey: texts["node.pem"] + texts["node.key"]},
		{name: "authority first", nodePEM: texts["ca.pem"] + texts["node.pem"]},

		{name: "empty", all: func(string) string { return " " }, want: "ca.pem has no certificate in PEM\n"},
		{name: "binary", nodePEM: string(der.Bytes), want: "node.pem is a binary file: convert it from DER or PKCS #12 to PEM"},
		{name: "half a file", nodePEM: texts["node.pem"][:300], want: "node.pem: PEM block 1 is malformed or incomplete"},
		{name: "truncated CA certificate", caPEM: texts["ca.pem"] + texts["ca.pem"][:300], want: "ca.pem: PEM block 2 is malformed or incomplete"},
		{name: "malformed certificate", caPEM: block("CERTIFICATE", nil, []byte("x")), want: "ca.pem: PEM block 1: x509: "},
		{name: "key in place of the certificate", nodePEM: texts["node.key"], want: "node.pem has no certificate: its first PEM block is a PRIVATE KEY"},
		{name: "certificate in place of the key", nodeKey: texts["node.pem"], want: "node.key has no private key: its first PEM block is a CERTIFICATE"},
		{name: "another certificate", nodePEM: texts["ca.pem"], want: "node.pem has no certificate for the private key in "},
		{name: "key with a passphrase", nodeKey: block("ENCRYPTED PRIVATE KEY", nil, []byte("x")), want: "node.key has a passphrase: save it without one"},
		{name: "old key with a passphrase", nodeKey: block("EC PRIVATE KEY", map[string]string{"Proc-Type": "4,ENCRYPTED"}, []byte("x")), want: "node.key has a passphrase"},
		{name: "key of SSH", nodeKey: block("OPENSSH PRIVATE KEY", nil, []byte("x")), want: "cannot use the OPENSSH PRIVATE KEY in "},
		{name: "key that cannot sign", nodeKey: block("PRIVATE KEY", nil, noSigner), want: "node.key: it cannot sign: TLS needs an ECDSA, "},
		{name: "malformed key", nodeKey: block("RSA PRIVATE KEY", nil, []byte("x")), want: "node.key: asn1: "},
		{name: "large", caPEM: strings.Repeat("#", 1<<20+1), want: "ca.pem exceeds the limit of 1048576 bytes"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			save := func(name, text string) string {
				if text == "" {
					text = texts[name]
				}
				if tt.all != nil {
					text = tt.all(text)
				}
				path := filepath.Join(t.TempDir(), name)
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
				return path
			}
			config, err := transport.LoadTLS(save("ca.pem", tt.caPEM), save("node.pem", tt.nodePEM), save("node.key", tt.nodeKey))
			if tt.want != "" {
				if err == nil || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("LoadTLS = %v, want an error with %q", err, tt.want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if _, err := dialWith(serve(t, config), config); err != nil {
				t.Errorf("a node connects to itself: %v", err)
			}
		})
	}
	if _, err := transport.LoadTLS(ca, "", key); err == nil || !strings.Contains(err.Error(), `cert ""`) {
		t.Errorf("without a certificate, LoadTLS = %v, want an error that names it", err)
	}
}

// utf16Text encodes text as UTF-16, as Windows editors may do.
func utf16Text(order binary.AppendByteOrder, text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

package transport

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// LoadTLS returns a mutual TLS configuration for both dialing and accepting links. Its arguments are the paths of
// PEM files:
//
//   - ca contains one or more CA certificates.
//   - cert contains this node's certificate, and any intermediate certificates that it needs.
//   - key contains this node's private key, without a passphrase. It may be the same file as cert.
//
// Both sides of a link need a certificate issued by a CA in ca. The accepting side's certificate must also be valid
// for the host name or IP address that was dialed. To have all nodes expect one fixed name instead, set ServerName
// in the configuration. Do not modify the configuration after its first use.
//
// Every node acts as both a TLS server and a TLS client, so its certificate must list both the serverAuth and
// clientAuth extended key usages, or no usages at all. A node with a server-only certificate cannot dial its peers,
// which [CheckTLS] reports.
//
// An error from LoadTLS names the file and describes the problem.
//
// # Rotating certificates
//
// The files are read again for each new link, so a renewed certificate or CA takes effect without a restart.
// Existing links stay open. New links fall back to the last valid contents if a file is missing or malformed, cert
// does not match key, or cert does not chain to a CA in ca. [CheckTLS] reports this condition.
//
// To replace a CA, append the new CA to ca on all nodes, give each node a new certificate, and then remove the old
// CA.
//
// # Other servers and clients
//
// You can use the configuration outside the gossip transports, for example in an application's gRPC server, with
// these limitations:
//
//   - A client does not reload ca.
//   - A server ignores changes made to a clone of the configuration, such as VerifyConnection, unless you also set
//     the clone's GetConfigForClient to nil. The server then no longer reloads ca. The gossip transports do not
//     have this limitation and honor every field of a clone.
//   - To serve HTTP/2, an http.Server needs a configuration from its own call to LoadTLS, not a clone.
func LoadTLS(ca, cert, key string) (*tls.Config, error) {
	if ca == "" || cert == "" || key == "" {
		return nil, fmt.Errorf("load TLS: missing file name (ca %q, cert %q, key %q)", ca, cert, key)
	}
	l := &tlsFiles{
		cas:  content[*x509.CertPool]{paths: []string{ca}, parse: parseCAs},
		node: content[*tls.Certificate]{paths: []string{cert, key}, parse: parsePair},
	}
	if err := errors.Join(l.cas.load(), l.node.load()); err != nil {
		return nil, fmt.Errorf("load TLS: %w", err)
	}
	// Call keyPair for its side effect: if the certificate passes verification, keyPair saves it as the fallback for a
	// later certificate that does not.
	l.keyPair()
	return l.tlsConfig(), nil
}

// A content caches the parsed contents of a set of files. It is safe for concurrent use.
type content[T any] struct {
	paths []string
	parse func([]file) (T, error)
	good  atomic.Pointer[version[T]] // the most recent contents that parsed successfully
}

type version[T any] struct {
	files []file
	value T
}

type file struct {
	path string
	data []byte
}

// load reads the files, and parses them if they have changed.
func (c *content[T]) load() error {
	var files []file
	for _, path := range c.paths {
		data, err := readFile(path)
		if err != nil {
			return err
		}
		files = append(files, file{path, data})
	}
	same := func(a, b file) bool { return bytes.Equal(a.data, b.data) }
	if last := c.good.Load(); last != nil && slices.EqualFunc(files, last.files, same) {
		return nil
	}
	value, err := c.parse(files)
	if err != nil {
		return err
	}
	c.good.Store(&version[T]{files, value})
	return nil
}

// latest reloads the files and returns their parsed value. If that fails, it returns the last good value together
// with the error. It skips the reload if any path is not a regular file. Such a path may be a pipe, which the first
// load has drained, so reading it again could block.
func (c *content[T]) latest() (T, error) {
	for _, path := range c.paths {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return c.good.Load().value, nil
		}
	}
	err := c.load()
	return c.good.Load().value, err
}

// maxFileSize is the maximum size of a PEM file in bytes. A typical certificate takes about 2,000 bytes.
const maxFileSize = 1 << 20

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFileSize+1))
	if err == nil && len(data) > maxFileSize {
		err = fmt.Errorf("%s exceeds the limit of %d bytes for a PEM file", path, maxFileSize)
	}
	return data, err
}

func parseCAs(files []file) (*x509.CertPool, error) {
	certs, err := files[0].certificates()
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, cert := range certs {
		pool.AddCert(cert)
	}
	return pool, nil
}

// parsePair builds the node's certificate chain from the certificate file and the key file. TLS requires the leaf
// certificate to come first, but some files list it last, so parsePair finds the leaf by its public key.
func parsePair(files []file) (*tls.Certificate, error) {
	certs, err := files[0].certificates()
	if err != nil {
		return nil, err
	}
	key, err := files[1].privateKey()
	if err != nil {
		return nil, err
	}
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	own := -1
	// Find the certificate that matches the private key. If several match, pick the one that expires last, because
	// a renewed certificate may have been appended after the old ones.
	for i, c := range certs {
		if ok && public.Equal(c.PublicKey) && (own < 0 || c.NotAfter.After(certs[own].NotAfter)) {
			own = i
		}
	}
	if own < 0 {
		return nil, fmt.Errorf("%s has no certificate for the private key in %s", files[0].path, files[1].path)
	}
	pair := &tls.Certificate{PrivateKey: key, Leaf: certs[own], Certificate: [][]byte{certs[own].Raw}}
	for _, cert := range slices.Delete(certs, own, own+1) {
		pair.Certificate = append(pair.Certificate, cert.Raw)
	}
	return pair, nil
}

// certificates returns the certificates in f. It returns an error if f contains no certificate.
func (f file) certificates() ([]*x509.Certificate, error) {
	blocks, err := f.blocks()
	if err != nil {
		return nil, err
	}
	var certs []*x509.Certificate
	for i, b := range blocks {
		if b.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: PEM block %d: %w", f.path, i+1, err)
		}
		certs = append(certs, cert)
	}
	if len(certs) == 0 {
		return nil, f.missingErr("certificate", blocks)
	}
	return certs, nil
}

// privateKey returns the first private key in f.
func (f file) privateKey() (crypto.Signer, error) {
	blocks, err := f.blocks()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(blocks, func(b *pem.Block) bool { return strings.HasSuffix(b.Type, "PRIVATE KEY") })
	if i < 0 {
		return nil, f.missingErr("private key", blocks)
	}
	b := blocks[i]
	if b.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED") {
		return nil, fmt.Errorf("the private key in %s has a passphrase: save it without one, for example with openssl pkey", f.path)
	}
	var key any
	switch b.Type {
	case "PRIVATE KEY":
		key, err = x509.ParsePKCS8PrivateKey(b.Bytes)
	case "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(b.Bytes)
	case "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(b.Bytes)
	default:
		err = errors.New("unknown format")
	}
	signer, ok := key.(crypto.Signer)
	if err == nil && !ok {
		err = errors.New("it cannot sign")
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use the %s in %s: %w: TLS needs an ECDSA, Ed25519 or RSA key in PKCS #8", b.Type, f.path, err)
	}
	return signer, nil
}

// missingErr returns the error for a file that does not contain the expected kind of PEM block. The error describes
// what the file contains instead.
func (f file) missingErr(what string, blocks []*pem.Block) error {
	if len(blocks) > 0 {
		return fmt.Errorf("%s has no %s: its first PEM block is a %s", f.path, what, blocks[0].Type)
	}
	if len(f.data) > 0 && f.data[0] == 0x30 && !utf8.Valid(f.data) { // 0x30 is the tag of a DER sequence
		return fmt.Errorf("%s is a binary file: convert it from DER or PKCS #12 to PEM", f.path)
	}
	return fmt.Errorf("%s has no %s in PEM", f.path, what)
}

// blocks returns the PEM blocks in f. Unlike package pem, which silently skips a malformed block, it returns an
// error, so that a partly written file is not mistaken for a valid file with fewer certificates.
func (f file) blocks() ([]*pem.Block, error) {
	const begin = "\n-----BEGIN "
	var blocks []*pem.Block
	for i, text := range strings.Split("\n"+decodeText(f.data), begin) {
		if i == 0 { // skip any text before the first block
			continue
		}
		b, _ := pem.Decode([]byte(begin + text))
		if b == nil {
			return nil, fmt.Errorf("%s: PEM block %d is malformed or incomplete", f.path, i)
		}
		blocks = append(blocks, b)
	}
	return blocks, nil
}

// decodeText converts data to UTF-8 with "\n" line endings and trims the whitespace around each line. It handles
// byte-order marks and UTF-16, which editors and shells on Windows may produce.
func decodeText(data []byte) string {
	text, _, _ := transform.String(unicode.BOMOverride(transform.Nop), string(data)) // does not fail, but replaces invalid bytes
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.Join(lines, "\n")
}

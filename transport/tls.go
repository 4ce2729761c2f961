package transport

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"unicode/utf16"
	"unicode/utf8"
)

// LoadTLS returns the configuration of mutual TLS for the two ends of links, from PEM files:
//
//   - ca has the certificates of one or more authorities.
//   - cert has the certificate of this node. If an intermediate authority has issued it, cert also
//     has the certificate of that one.
//   - key has the private key of this node, without a passphrase. It may be the same file as cert.
//
// Both ends of a link need a certificate from an authority in ca. That of the dialled end must also
// be valid for the name or the IP address that was dialled. To have all nodes expect one name
// instead, set ServerName in the configuration. Change it before its first use only.
//
// Each new link reads the files again, so a renewed certificate or authority needs no restart. Links that are
// up stay up. While a file is missing or malformed, cert and key do not belong together, or ca does not vouch
// for cert, new links use the last good content: [CheckTLS] says so. To replace an authority, append the new
// one to ca on all nodes, give each node a new certificate, and then remove the old authority.
//
// Cert needs the usages serverAuth and clientAuth, or none that is named: a node is a server of some
// links and a client of others. With one for servers only, it can dial nobody: [CheckTLS] says so.
//
// Other servers and clients can use the configuration, too, such as the gRPC server of a program. Such
// clients do not read ca again. Such servers ignore what a program sets in a clone, VerifyConnection for
// example, unless it also sets GetConfigForClient to nil; they then do not read ca again. The option TLS of
// the transports obeys all fields of a clone. An http.Server needs a configuration of its own, not a clone,
// to speak HTTP/2.
//
// An error names the file and what is wrong with it.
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
	l.pair() // remember it, in case that peers refuse the next one
	return l.config(), nil
}

// content is what some files say. It is safe for concurrent use.
type content[T any] struct {
	paths []string
	parse func([]file) (T, error)
	good  atomic.Pointer[version[T]] // the last one that could be parsed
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

// latest returns the value of the files as they are now, or else the last good one and why it is not
// the latest. It does not read pipes again, since they are empty by now and may block.
func (c *content[T]) latest() (T, error) {
	for _, path := range c.paths {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return c.good.Load().value, nil
		}
	}
	err := c.load()
	return c.good.Load().value, err
}

// maxFileSize is the limit of a PEM file in bytes. A certificate has about 2,000.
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

// parsePair returns the certificate of a node, from the file of certificates and that of the key. Peers
// need the node's own certificate first, but people also save it last.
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
	for i, c := range certs { // a renewed one may stand behind those that it replaces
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

// certificates returns the certificates in a file, of which there is at least one.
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

// privateKey returns the first private key in a file.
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

// lacks returns an error that says what a file has in place of what it should have.
func (f file) missingErr(what string, blocks []*pem.Block) error {
	if len(blocks) > 0 {
		return fmt.Errorf("%s has no %s: its first PEM block is a %s", f.path, what, blocks[0].Type)
	}
	if len(f.data) > 0 && f.data[0] == 0x30 && !utf8.Valid(f.data) { // a sequence in DER
		return fmt.Errorf("%s is a binary file: convert it from DER or PKCS #12 to PEM", f.path)
	}
	return fmt.Errorf("%s has no %s in PEM", f.path, what)
}

// blocks returns the PEM blocks of a file. Package pem skips malformed blocks, which are an error
// here: half a file must not pass for a shorter one.
func (f file) blocks() ([]*pem.Block, error) {
	const begin = "\n-----BEGIN "
	var blocks []*pem.Block
	for i, text := range strings.Split("\n"+decodeText(f.data), begin) {
		if i == 0 { // before the first block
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

// decodeText returns a text with "\n" at the end of each line and no space around it. Editors and
// shells on Windows may save it with a byte-order mark, or as UTF-16.
func decodeText(data []byte) string {
	text := string(bytes.TrimPrefix(data, []byte("\ufeff")))
	var order binary.ByteOrder
	switch {
	case strings.HasPrefix(text, "\xff\xfe"):
		order = binary.LittleEndian
	case strings.HasPrefix(text, "\xfe\xff"):
		order = binary.BigEndian
	}
	if order != nil {
		units := make([]uint16, len(data)/2-1)
		for i := range units {
			units[i] = order.Uint16(data[2*i+2:])
		}
		text = string(utf16.Decode(units))
	}
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.Join(lines, "\n")
}

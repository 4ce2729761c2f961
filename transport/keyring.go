package transport

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"sync/atomic"
	"time"
)

// minKey is the least length of a key in a [Keyring], in bytes.
const minKeySize = 16

// Keyring has the secret keys that all nodes of a network share, such as those of memberlist. Its TLS
// lets nodes without a certificate authority accept only each other. Make one with [NewKeyring]. Its
// methods may be called by any number of goroutines at once.
//
// A node proves to its peers that it has the first key, and accepts peers that prove to have any of
// its keys. So a key can be replaced while all nodes run, in three steps. Finish each step on all nodes
// before the next one:
//
//  1. Add the new key behind the old one.
//  2. Move the new key to the front.
//  3. Remove the old key.
//
// Links that are up stay up, also those with a peer that only has the removed key.
type Keyring struct {
	certs atomic.Pointer[[]tls.Certificate] // one for each key, in the same order; not empty
}

// NewKeyring returns a Keyring with these keys: at least one, of 16 bytes or more. A key must be random,
// such as 32 bytes of package crypto/rand. It must not be a password: whoever can connect to a node can
// test guesses on a machine of their own.
func NewKeyring(keys ...[]byte) (*Keyring, error) {
	k := new(Keyring)
	if err := k.Set(keys...); err != nil {
		return nil, err
	}
	return k, nil
}

// Set replaces the keys, for all links that begin from now on. The rules are those of [NewKeyring]. If Set
// returns an error, the earlier keys remain.
func (k *Keyring) Set(keys ...[]byte) error {
	var errs []error
	if len(keys) == 0 {
		errs = append(errs, errors.New("no key"))
	}
	certs := make([]tls.Certificate, len(keys))
	for i, key := range keys {
		var err error
		if certs[i], err = deriveCertificate(key); err != nil {
			errs = append(errs, fmt.Errorf("key %d of %d: %w", i+1, len(keys), err))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("set shared keys: %w", err)
	}
	k.certs.Store(&certs)
	return nil
}

// TLS returns the configuration of mutual TLS for the two ends of links. It follows each [Keyring.Set],
// and so do its clones. Other servers and clients can use it, too.
//
// It does not look at names or at the time. Nodes may have any address, and a clock that is wrong. As
// a key does not say which node uses it, the Identity of a [Peer] is "". Leave VerifyConnection as it is:
// it checks the key of the peer.
func (k *Keyring) TLS() *tls.Config {
	first := func() (*tls.Certificate, error) { return &(*k.certs.Load())[0], nil }
	return &tls.Config{
		MinVersion:           tls.VersionTLS13, // which does not show certificates to those who listen
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return first() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return first() },

		// Package tls can only verify names and authorities. These two have it leave that out, and still
		// demand a certificate, which verify then checks.
		InsecureSkipVerify: true,
		ClientAuth:         tls.RequireAnyClientCert,
		VerifyConnection:   k.verify,

		SessionTicketsDisabled: true, // links last long, so sessions would save little
	}
}

// verify returns an error unless the certificate of the peer is for one of the keys. Package tls
// verifies that the peer has the private key of that certificate.
func (k *Keyring) verify(state tls.ConnectionState) error {
	var peer ed25519.PublicKey
	if len(state.PeerCertificates) > 0 {
		peer, _ = state.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	}
	known := func(c tls.Certificate) bool { return peer.Equal(c.Leaf.PublicKey) }
	if slices.ContainsFunc(*k.certs.Load(), known) {
		return nil
	}
	return &tls.CertificateVerificationError{
		UnverifiedCertificates: state.PeerCertificates,
		Err:                    errors.New("the peer's key is not in this node's keyring"),
	}
}

// certify returns a certificate whose key pair is made from a shared key. Nodes of all releases must
// make the same key pair. Nobody looks at the rest of the certificate.
func deriveCertificate(key []byte) (tls.Certificate, error) {
	if len(key) < minKeySize {
		return tls.Certificate{}, fmt.Errorf("it has %d bytes, want at least %d", len(key), minKeySize)
	}
	if !slices.ContainsFunc(key, func(b byte) bool { return b != 0 }) {
		return tls.Certificate{}, errors.New("all of its bytes are zero")
	}
	seed, err := hkdf.Key(sha256.New, key, nil, "grapevine shared key", ed25519.SeedSize)
	if err != nil {
		return tls.Certificate{}, err
	}
	private := ed25519.NewKeyFromSeed(seed)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: "grapevine shared key"},
		NotBefore:    time.Unix(0, 0),
		NotAfter:     time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), // RFC 5280: it does not expire
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := x509.ParseCertificate(der)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private, Leaf: leaf}, err
}
